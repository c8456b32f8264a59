//! Operations on instances.

pub(super) mod add;
pub(super) mod apply;
pub(super) mod failover;
pub(super) mod migrate;
pub(super) mod modify;
pub(super) mod r#move;
pub(super) mod multi_alloc;
pub(crate) mod parts;
pub(super) mod reboot;
pub(super) mod rebuild;
pub(super) mod reinstall;
pub(super) mod remove;
pub(super) mod rename;
pub(super) mod restore;
pub(super) mod shutdown;
pub(super) mod start;
#[cfg(test)]
mod tests;
pub(super) mod while_stopped;
