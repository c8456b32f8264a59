//! A set of the NIC modes that have a tap device.

use crate::params::NicMode;

/// The modes in which an instance needs a firewall, or in which a node has none. They need different parts of the kernel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TapModes {
    pub bridged: bool,
    pub routed: bool,
}

impl TapModes {
    pub const BOTH: Self = TapModes { bridged: true, routed: true };

    #[must_use]
    pub fn with(self, mode: NicMode) -> Self {
        TapModes {
            bridged: self.bridged || mode == NicMode::Bridged,
            routed: self.routed || mode == NicMode::Routed,
        }
    }

    #[inline]
    pub fn overlaps(self, other: Self) -> bool {
        (self.bridged && other.bridged) || (self.routed && other.routed)
    }

    pub fn iter(self) -> impl Iterator<Item = NicMode> {
        self.bridged.then_some(NicMode::Bridged).into_iter().chain(self.routed.then_some(NicMode::Routed))
    }
}
