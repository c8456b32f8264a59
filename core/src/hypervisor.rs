//! The cluster's hypervisor parameters, which are sent to a node with each guest start.

use serde::{Deserialize, Serialize};

/// Longest name of a network interface (Linux' IFNAMSIZ without its NUL).
const BRIDGE_BYTES_MAX: usize = 15;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HypervisorKind {
    /// Guests are files that say "running": for tests and demonstrations.
    #[default]
    Fake,
    Qemu,
}

impl HypervisorKind {
    /// All there are.
    pub const ALL: [HypervisorKind; 2] = [HypervisorKind::Fake, HypervisorKind::Qemu];

    /// `fake` or `qemu`.
    pub fn as_str(self) -> &'static str {
        match self {
            HypervisorKind::Fake => "fake",
            HypervisorKind::Qemu => "qemu",
        }
    }

    /// Parses a hypervisor's name.
    pub fn parse(text: &str) -> Option<Self> {
        HypervisorKind::ALL.into_iter().find(|kind| kind.as_str() == text)
    }

    /// The name under which Ganeti's scripts know it.
    pub fn ganeti_name(self) -> &'static str {
        match self {
            HypervisorKind::Fake => "fake",
            HypervisorKind::Qemu => "kvm",
        }
    }

    /// Whether its guests write to their disks: then copies must follow, and two guests on one disk destroy it.
    pub fn writes_to_disks(self) -> bool {
        match self {
            HypervisorKind::Fake => false,
            HypervisorKind::Qemu => true,
        }
    }

    /// Whether its guests can go to another node while they run.
    pub fn migrates_live(self) -> bool {
        match self {
            HypervisorKind::Fake => false,
            HypervisorKind::Qemu => true,
        }
    }

    /// Whether its guests boot what an OS definition says.
    pub fn boots(self) -> bool {
        match self {
            HypervisorKind::Fake => false,
            HypervisorKind::Qemu => true,
        }
    }

    /// Whether a node needs QEMU's programs to run its guests.
    pub fn needs_qemu(self) -> bool {
        match self {
            HypervisorKind::Fake => false,
            HypervisorKind::Qemu => true,
        }
    }
}

/// The QEMU accelerator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Accel {
    /// KVM where the node's processor and device allow it, else QEMU's translator.
    #[default]
    Auto,
    /// KVM; a guest does not start without it.
    Kvm,
    Tcg,
}

impl Accel {
    /// `auto`, `kvm` or `tcg`.
    pub fn as_str(self) -> &'static str {
        match self {
            Accel::Auto => "auto",
            Accel::Kvm => "kvm",
            Accel::Tcg => "tcg",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        [Accel::Auto, Accel::Kvm, Accel::Tcg].into_iter().find(|accel| accel.as_str() == text)
    }
}

/// The way in which guests' NICs are connected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NicMode {
    /// Guests have none.
    None,
    /// A network of the guest's own behind the node's address: it reaches others, and nobody reaches it.
    #[default]
    User,
    /// A port of this bridge, on each node.
    Bridge(String),
}

impl NicMode {
    /// `none`, `user` or `bridge:NAME`.
    pub fn to_text(&self) -> String {
        match self {
            NicMode::None => "none".to_owned(),
            NicMode::User => "user".to_owned(),
            NicMode::Bridge(name) => format!("bridge:{name}"),
        }
    }

    /// Parses that; a bridge has a name that an interface can have.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            None if text == "none" => Some(NicMode::None),
            None if text == "user" => Some(NicMode::User),
            Some(("bridge", name)) if is_interface(name) => Some(NicMode::Bridge(name.to_owned())),
            None | Some(_) => None,
        }
    }
}

/// Whether a network interface can have this name.
pub fn is_interface(name: &str) -> bool {
    let fine = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    (1..=BRIDGE_BYTES_MAX).contains(&name.len()) && name.bytes().all(fine) && !name.starts_with(['-', '.'])
}

/// The hypervisor settings of all nodes; a change takes effect at each guest's next start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HypervisorParams {
    /// Chosen at init.
    pub kind: HypervisorKind,
    pub accel: Accel,
    pub nic: NicMode,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_read_as_they_are_written() {
        for mode in [NicMode::None, NicMode::User, NicMode::Bridge("br-0".to_owned())] {
            assert_eq!(NicMode::parse(&mode.to_text()), Some(mode));
        }
        for wrong in ["", "bridge", "bridge:", "bridge:a b", "bridge:0123456789abcdef", "bridge:-x", "user:x"]
        {
            assert_eq!(NicMode::parse(wrong), None, "{wrong}");
        }
        assert_eq!(Accel::parse("kvm"), Some(Accel::Kvm));
        assert_eq!(HypervisorKind::parse("qemu"), Some(HypervisorKind::Qemu));
        assert_eq!(HypervisorKind::parse("xen"), None);
    }
}
