//! Changes of a running guest's devices.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Adjustment;
use crate::{
    names::InstanceName,
    spec::{DiskSpec, GuestSpec, NicSpec},
    text::size,
};

/// A change of a running guest's devices. Each names the state that it reaches, so it can be repeated, and does nothing if
/// the guest is down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "change")]
pub enum HotplugChange {
    /// Gives the guest a device for a volume that it has open: see [`super::NodeCall::DiskOpen`].
    PlugDisk { disk: Box<DiskSpec> },
    /// Asks the guest to release the device of a volume, and waits until it has. The volume stays open.
    UnplugDisk { volume: Uuid },
    /// Tells the guest that a volume has grown.
    GrowDisk { volume: Uuid, size_mib: u64 },
    /// Gives the guest a NIC, or changes the one with the same UUID. `index` is its position in the configuration.
    PlugNic { index: usize, nic: Box<NicSpec> },
    /// Asks the guest to release a NIC, and waits until it has.
    UnplugNic { nic: Uuid },
    /// Changes the resources that the guest may use.
    Adjust { adjustment: Adjustment },
}

impl HotplugChange {
    pub(super) fn text(&self, name: &InstanceName) -> String {
        match self {
            HotplugChange::PlugDisk { disk } => format!("plug in disk {}", disk.volume.name),
            HotplugChange::UnplugDisk { volume } => format!("unplug disk {volume}"),
            HotplugChange::GrowDisk { volume, size_mib } => {
                format!("tell the guest that disk {volume} has {}", size(*size_mib))
            }
            HotplugChange::PlugNic { index, .. } => format!("plug NIC {index} into {name}"),
            HotplugChange::UnplugNic { .. } => format!("unplug a NIC from {name}"),
            HotplugChange::Adjust { adjustment } => adjustment.text(name),
        }
    }

    /// Records the change in the specification of the guest.
    pub fn apply(&self, guest: &mut GuestSpec) {
        let mut change_disk = |volume: Uuid, change: &dyn Fn(&mut DiskSpec)| {
            guest.disks.iter_mut().filter(|disk| disk.volume.name == volume).for_each(change);
        };
        match self {
            HotplugChange::PlugDisk { disk } => change_disk(disk.volume.name, &|open| {
                if open.slot.is_none() {
                    open.clone_from(disk);
                }
            }),
            HotplugChange::UnplugDisk { volume } => change_disk(*volume, &|open| open.slot = None),
            HotplugChange::GrowDisk { volume, size_mib } => {
                change_disk(*volume, &|open| open.size_mib = *size_mib);
            }
            HotplugChange::PlugNic { nic, .. } => match guest.nics.iter_mut().find(|own| own.id == nic.id) {
                Some(own) => own.clone_from(nic),
                None => guest.nics.push(NicSpec::clone(nic)),
            },
            HotplugChange::Adjust { adjustment } => adjustment.apply(guest),
            HotplugChange::UnplugNic { nic } => {
                let before = guest.nics.clone();
                guest.nics.retain(|own| own.id != *nic);
                guest.cloud_init.iter_mut().for_each(|seed| seed.interfaces.follow(&before, &guest.nics));
            }
        }
    }
}
