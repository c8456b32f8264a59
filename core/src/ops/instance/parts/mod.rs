//! The parts that several operations on instances share. They change a [`draft`] of the instance.

pub(crate) mod disk_limits;
pub(crate) mod disks;
pub(crate) mod draft;
pub(crate) mod hotplug;
pub(super) mod install;
pub(crate) mod nics;
pub(super) mod stores;
