//! Operations on the cluster as a whole.

pub(super) mod balance;
pub(super) mod defaults;
pub(super) mod destroy;
pub(super) mod hook_limits;
pub(super) mod hook_modes;
pub(super) mod init;
pub(super) mod master_failover;
pub(super) mod modify;
pub(super) mod reconcile;
pub(super) mod rename;
pub(super) mod roll;
pub(super) mod verify;
