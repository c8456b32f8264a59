//! The hypervisors and their capabilities.

use serde::{Deserialize, Serialize};

use crate::params::{Accel, Link, ParamValue};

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

    /// Returns the memory that a guest's process needs beyond the guest's own, in MiB.
    pub fn memory_overhead_mib(self) -> u64 {
        match self {
            HypervisorKind::Fake => 0,
            HypervisorKind::Qemu => 128,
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

/// The capabilities that a node needs to run the cluster's guests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HypervisorNeeds {
    pub kind: HypervisorKind,
    /// The cluster's default accelerator.
    pub accel: Accel,
}

/// Whether a network interface can have this name.
pub fn is_interface(name: &str) -> bool {
    Link::parse(name).is_some()
}
