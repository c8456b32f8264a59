//! Checks of `shared_storage_dir`, which is usually on NFS: whether this node can use it, and whether another host still
//! locks a disk or writes a heartbeat there.

mod heartbeat;
mod locks;
mod mount;
mod probe;

pub use self::mount::{NfsMount, parse_nfs_mount};
pub(crate) use self::{heartbeat::Heartbeats, locks::wait_for_locks, probe::ShareProbe};
