//! The addresses of disks and NICs in a guest. A device keeps its address for life, because guests derive interface
//! names from it.

use serde::{Deserialize, Serialize};

/// Most root ports of a guest: one for each disk and NIC, and spare ones.
pub const PORTS_MAX: u8 = 32;
/// The first slot of the root bus after the four root ports that every guest has.
pub const BUS_SLOT_FIRST: u8 = 5;

/// The address of a disk or a NIC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Slot {
    /// A slot of the root bus, where releases before 0.2.0 put all devices. These cannot be unplugged.
    Bus(u8),
    /// A root port. On `pc` machine types, which have none, it is the slot `kvm_pci_reservations` plus this number.
    Port(u8),
    /// The flash chip that holds the UEFI variables: see [`crate::model::Instance::firmware_store`].
    Firmware,
    /// The TPM, whose state the volume holds.
    Tpm,
}

impl Slot {
    /// Chooses the port of a new device. Guests number their disks, and their NICs, in the order of the ports, so the
    /// port follows those of its `peers` of the same kind if it can. `None` if all ports are taken.
    pub fn free(peers: &[Slot], others: &[Slot]) -> Option<Slot> {
        let free =
            || (0..PORTS_MAX).map(Slot::Port).filter(|port| !peers.contains(port) && !others.contains(port));
        free().find(|port| peers.iter().all(|peer| peer < port)).or_else(|| free().next())
    }

    /// Whether its volume is a store of the machine, which the guest's operating system does not see as a disk.
    pub fn is_store(self) -> bool {
        matches!(self, Slot::Firmware | Slot::Tpm)
    }

    /// Returns the number of the root port, if it is one.
    pub fn port(self) -> Option<u8> {
        match self {
            Slot::Port(number) => Some(number),
            Slot::Bus(_) | Slot::Firmware | Slot::Tpm => None,
        }
    }
}

impl std::fmt::Display for Slot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Slot::Bus(number) => write!(f, "bus:{number}"),
            Slot::Port(number) => write!(f, "port:{number}"),
            Slot::Firmware => f.write_str("firmware"),
            Slot::Tpm => f.write_str("tpm"),
        }
    }
}

impl std::str::FromStr for Slot {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let slot = text.split_once(':').and_then(|(kind, number)| match (kind, number.parse().ok()?) {
            ("bus", number @ BUS_SLOT_FIRST..=8) => Some(Slot::Bus(number)),
            ("port", number @ ..PORTS_MAX) => Some(Slot::Port(number)),
            _ => None,
        });
        let slot =
            slot.or_else(|| [Slot::Firmware, Slot::Tpm].into_iter().find(|store| store.to_string() == text));
        slot.ok_or_else(|| "expected port:0 to port:31, or bus:5 to bus:8".to_owned())
    }
}
