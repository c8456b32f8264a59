//! The numbers that a guest's devices keep while it runs.
//!
//! At a start they follow from the order of the disks and NICs. Hotplug changes that order, so the node saves them, and a
//! migration's target builds the same machine from them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::names::OsName;

/// The numbers of a running guest's devices. The node's hypervisor assigns them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// By the UUID of the disk or NIC. A device that was unplugged may still have one, so that an undo restores it.
    pub devices: BTreeMap<Uuid, Placement>,
    /// The root ports that have an I/O window.
    pub io_ports: BTreeSet<u8>,
    /// The tap device of each NIC that has one. The names belong to the node, and are not sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub taps: BTreeMap<Uuid, String>,
    /// The sizes of the memory modules that were added, in MiB and by slot. `maxmem` includes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dimms: Vec<u64>,
    /// The CD-ROM drives whose media have been changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub media: Vec<Medium>,
}

/// The numbers of one disk or NIC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Its rank in the boot order of the devices of its kind.
    pub boot_rank: u16,
    /// The SCSI ID or IDE position of a disk, or the number of a NIC's user-mode network.
    pub unit: u8,
    /// Whether a NIC uses vhost-net, which offers the guest fewer features than QEMU does.
    pub vhost: bool,
    /// The MTU that a NIC announces to the guest; `None` for Ethernet's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
}

/// The content of a CD-ROM drive that has changed since the guest's start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Medium {
    pub is_second_drive: bool,
    /// An uploaded image, or `None` for an empty drive.
    pub image: Option<(OsName, Uuid)>,
}

impl Medium {
    /// Returns the index of its drive.
    pub fn drive(&self) -> usize {
        usize::from(self.is_second_drive)
    }
}
