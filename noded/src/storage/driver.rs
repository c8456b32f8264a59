//! The interface that every kind of pool implements.

use std::{
    fs::File,
    ops::Range,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_core::storage::{Pool, VolumeRef};
use muster_proto::v1;
use rustix::fs::StatVfs;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{FileDisks, MIB, StorageError};
pub(crate) use crate::progress::Task;

/// The location of a volume's content, for programs that use it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DiskAddress {
    /// A raw file.
    File(PathBuf),
    /// A block device.
    Device(PathBuf),
    /// Storage that QEMU connects to itself.
    Network {
        uri: String,
        /// The block node's options for a guest.
        options: Value,
        /// The file with the guest's credentials, which those options name.
        credentials: PathBuf,
        /// The options for this daemon's own programs. They name no file that a guest can write.
        host_options: Value,
    },
}

impl DiskAddress {
    /// Returns the file that a guest's user must own to open the volume.
    pub(crate) fn path(&self) -> &Path {
        match self {
            DiskAddress::File(path)
            | DiskAddress::Device(path)
            | DiskAddress::Network { credentials: path, .. } => path,
        }
    }

    /// Describes it for people.
    pub(crate) fn text(&self) -> String {
        if let DiskAddress::Network { uri, .. } = self {
            uri.clone()
        } else {
            self.path().display().to_string()
        }
    }
}

/// The size of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) total: u64,
    /// Left for a user without privileges, as `df` counts.
    pub(crate) free: u64,
}

impl Space {
    pub(super) fn of(folder: &Path) -> Result<Space, StorageError> {
        let space = rustix::fs::statvfs(folder)
            .map_err(|errno| super::failed("query the free space in", folder)(errno.into()))?;
        Ok(Space::counted(&space))
    }

    fn counted(space: &StatVfs) -> Space {
        let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
        Space { total: bytes(space.f_blocks), free: bytes(space.f_bavail) }
    }

    /// Returns the free space with which guests can go on for a while. With less, a resumed guest would soon pause again.
    pub(crate) fn reserve(self) -> u64 {
        (256 * MIB).min(self.total / 10)
    }

    /// Fails if a directory has less, so that a snapshot or a backup never takes the last space.
    pub(crate) fn check_reserve(folder: &Path) -> Result<(), StorageError> {
        Space::of(folder)?.check(|| folder.to_owned())
    }

    /// Does the same for the file system of an open file. A device has none, and FUSE reports no size.
    pub(crate) fn check_reserve_for(file: &File) -> Result<(), StorageError> {
        let space = rustix::fs::fstatvfs(file).ok().filter(|_| file.metadata().is_ok_and(|it| it.is_file()));
        let folder = || {
            let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap_or_default();
            path.parent().unwrap_or(&path).to_owned()
        };
        space.map_or(Ok(()), |space| Space::counted(&space).check(folder))
    }

    fn check(self, folder: impl FnOnce() -> PathBuf) -> Result<(), StorageError> {
        if self.free >= self.reserve() {
            return Ok(());
        }
        let (folder, free, reserve) =
            (folder().display().to_string(), self.free / MIB, self.reserve().div_ceil(MIB));
        Err(StorageError::Refused(format!(
            "not enough space in {folder}: {free} MiB are free, and {reserve} MiB are reserved for guests"
        )))
    }

    /// Reports the space of a pool whose volumes take it only as they are written.
    pub(super) fn thin(self) -> v1::PoolSpace {
        let (total_mib, free_mib) = (self.total / MIB, self.free / MIB);
        let full = (free_mib == 0).then(|| "it has no free space".to_owned());
        v1::PoolSpace {
            total_mib,
            free_mib,
            capacity_mib: total_mib,
            thin: true,
            full,
            ..v1::PoolSpace::default()
        }
    }
}

/// A node's use of an attached volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Access {
    #[default]
    Closed,
    /// Together with another node, during a migration.
    Shared,
    Exclusive,
}

/// The inputs from which a driver is built.
#[derive(Debug, Clone)]
pub(super) struct Context {
    pub(super) pool: Pool,
    pub(super) cluster: Uuid,
    /// The directory for files that need not survive a reboot.
    pub(super) run: PathBuf,
    pub(super) provider_dirs: Vec<PathBuf>,
    /// The time limit of each call to a tool.
    pub(super) limit: Duration,
}

impl Context {
    /// Returns a parameter that is required or has a default.
    pub(super) fn param(&self, name: &str) -> &str {
        self.pool.param(name).unwrap_or_default()
    }

    /// Returns the path of a volume's runtime file.
    pub(super) fn file(&self, volume: &VolumeRef, extension: &str) -> PathBuf {
        self.run.join(format!("{}.{extension}", volume.name))
    }
}

/// The driver of one pool. Calls block, and never two run at once for one volume. Each may be repeated after it has
/// succeeded, failed, or been interrupted by the death of the daemon. Those that return texts return warnings.
pub(super) trait PoolDriver: Send + Sync {
    /// Reports the pool's space, and all its volumes if `list` is set. Fails if the pool cannot be used.
    fn report(&self, list: bool) -> Result<v1::PoolReport, StorageError>;

    /// Returns a volume's size in bytes. `None` means that the pool has confirmed its absence, and is never a guess.
    fn size(&self, volume: &VolumeRef) -> Result<Option<u64>, StorageError>;

    /// Creates a volume of at least this size. A repeat keeps its data. A failure leaves only what `remove` removes.
    fn create(&self, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<Vec<String>, StorageError>;

    /// Gives a volume at least this size, also while a guest uses it.
    fn resize(&self, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<(), StorageError>;

    /// Removes a volume, which may be attached, half created or gone.
    fn remove(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError>;

    /// Makes a volume usable on this node, and returns its address and its size in bytes.
    fn attach(&self, volume: &VolumeRef) -> Result<(DiskAddress, u64), StorageError>;

    /// Lists the ascending ranges outside which an attached block device reads as zeros, if the pool can tell.
    fn data_ranges(&self, _volume: &VolumeRef, _device: &File) -> Option<Vec<Range<u64>>> {
        None
    }

    /// Undoes `attach`, and keeps the data.
    fn detach(&self, _volume: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Announces how an attached volume is used.
    fn set_access(&self, _volume: &VolumeRef, _access: Access) -> Result<(), StorageError> {
        Ok(())
    }

    /// Marks an existing volume as the cluster's without writing to it. Refuses one that is known to be in use.
    fn adopt(&self, _volume: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Does the same for a volume that a guest of Ganeti has open.
    fn adopt_open(&self, _volume: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Removes a volume that is not in use, unless a cluster has marked it.
    fn remove_foreign(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        Ok(vec![format!("volume {} is kept: its pool does not record owners", volume.id())])
    }

    /// Undoes `adopt`, if that has marked the volume.
    fn disown(&self, _volume: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Whether io_uring is known to misbehave on its volumes.
    fn avoids_io_uring(&self) -> bool {
        false
    }

    /// Returns the directory of a pool whose volumes are files.
    fn directory(&self) -> Option<&FileDisks> {
        None
    }

    /// Returns the capability to create volumes without copying, if the pool may have it.
    fn cloning(&self) -> Option<&dyn Cloning> {
        None
    }

    /// Returns the capability of the kinds whose row says that they fence.
    fn fencing(&self) -> Option<&dyn Fencing> {
        None
    }
}

/// The capability to cut a node's programs off from a volume, without that node's help.
pub(super) trait Fencing {
    /// Records in the storage which clients have the volume open, before any of them writes.
    fn record_clients(&self, volume: &VolumeRef, node: &str) -> Result<(), StorageError>;

    /// Has the storage reject the clients that a node has recorded, and all others that have the volume open.
    fn fence(&self, volume: &VolumeRef, node: &str) -> Result<(), StorageError>;
}

/// The capability to create a volume from the storage's own snapshot of another. Either can be written, resized and removed
/// without an effect on the other.
pub(super) trait Cloning {
    /// Whether it works, if only a trial can tell.
    fn is_available(&self) -> bool {
        true
    }

    /// Fixes the content of `to`, which does not exist, atomically and quickly. A guest may be using `from`.
    fn start(&self, from: &VolumeRef, to: &VolumeRef, size_mib: u64) -> Result<(), StorageError>;

    /// Does the rest, for which the guest need not wait.
    fn finish(&self, _from: &VolumeRef, _to: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Removes what those two have left outside `to`. Neither volume need exist.
    fn abort(&self, _from: &VolumeRef, _to: &VolumeRef) -> Result<(), StorageError> {
        Ok(())
    }

    /// Makes a clone as fast as any other volume, before it becomes a disk.
    fn flatten(&self, _volume: &VolumeRef, _size_mib: u64, _task: Task<'_>) -> Result<(), StorageError> {
        Ok(())
    }
}
