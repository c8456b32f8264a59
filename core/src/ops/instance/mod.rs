//! Operations on instances.

pub(super) mod add;
mod adjustments;
pub(super) mod apply;
pub(super) mod clone;
mod conversion;
pub(super) mod disk_limits;
pub(super) mod disks;
mod draft;
pub(super) mod drill;
pub(super) mod failover;
mod ganeti_export;
pub(super) mod hotplug;
pub(super) mod import;
mod install;
mod live;
pub(super) mod migrate;
pub(super) mod modify;
pub(super) mod r#move;
pub(super) mod multi_alloc;
pub(super) mod nics;
pub(super) mod reboot;
pub(super) mod rebuild;
mod recovery;
pub(super) mod reinstall;
pub(super) mod remove;
pub(super) mod rename;
pub(super) mod restore;
mod restore_disks;
pub(super) mod shutdown;
pub(super) mod start;
pub(super) mod stores;
#[cfg(test)]
mod tests;
