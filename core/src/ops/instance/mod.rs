//! Operations on instances.

pub(super) mod add;
pub(super) mod bounds;
pub(super) mod failover;
pub(super) mod import;
pub(super) mod migrate;
pub(super) mod modify;
pub(super) mod r#move;
pub(super) mod reboot;
pub(super) mod reinstall;
pub(super) mod remove;
pub(super) mod rename;
pub(super) mod shutdown;
pub(super) mod start;
