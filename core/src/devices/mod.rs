//! Disks and NICs: their identifiers and addresses, and the settings and changes that users request.

mod change;
mod name;
mod settings;
mod slot;
#[cfg(test)]
mod tests;

pub use crate::mac::Mac;
pub use crate::storage::{PoolName, VolumeRef};
pub use change::{DeviceChange, parse_indexed};
pub use name::{Device, DeviceName, DeviceRef};
pub use settings::{DeviceSettings, DiskSettings, MacRequest, NicSettings};
pub use slot::{BUS_SLOT_FIRST, PORTS_MAX, Slot};

/// Most disks of an instance, as in Ganeti.
pub const DISKS_MAX: usize = 16;
/// Most volumes of an instance: its disks, its UEFI variable store and the state of its TPM.
pub const VOLUMES_MAX: usize = DISKS_MAX + 2;
/// Most NICs of an instance, as in Ganeti.
pub const NICS_MAX: usize = 8;
