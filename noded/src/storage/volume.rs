//! A volume on this node, and its attachment.
//!
//! A volume is attached when something first needs it, and detached once no call, guest or replica server uses it. A record
//! is written before the driver attaches anything, so that a later daemon can detach it.

use std::{
    fs::{File, OpenOptions},
    os::unix::fs::{MetadataExt, chown},
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use muster_core::storage::{Pool, VolumeRef};
use muster_host::{JsonFormat, error_chain, lock, remove_file};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    FileDisks, MIB, StorageError, device,
    driver::{Access, Context, DiskAddress, PoolDriver, Task},
    failed, fuse,
};
use crate::disk_data::sparse::{self, SparseFile};

pub(super) const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// The extension of the runtime file by which a driver says that it has zeroed a whole device. Attaching removes it.
pub(super) const BLANK: &str = "blank";

/// The stored form of an attachment.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) cluster: Uuid,
    pub(super) pool: Pool,
    pub(super) volume: VolumeRef,
    pub(super) state: State,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// Whether the driver may have attached the volume.
    pub(super) is_recorded: bool,
    access: Access,
    /// Whether it has been opened, so that a failure to detach it is retried.
    was_open: bool,
    /// Whether it stays attached for an admin (`gnt-instance activate-disks`).
    is_pinned: bool,
    /// A block device with its group, to be taken back from the guest's user.
    device: Option<(PathBuf, u32)>,
    /// The result of the last `attach`. A later daemon asks again, because devices may have other numbers by then.
    #[serde(skip)]
    attached: Option<(DiskAddress, u64)>,
}

/// The part of a volume that all its handles share.
#[derive(Default)]
pub(super) struct Attachment {
    /// Held during each call to the driver.
    pub(super) state: Mutex<State>,
    /// The number of calls that use the volume.
    pub(super) leases: AtomicUsize,
    /// Shared with each open file, which a resync keeps after its call has ended.
    pub(super) open_files: Arc<()>,
    /// Whether the present call is the first to have attached it since it was zeroed.
    pub(super) is_blank: AtomicBool,
}

/// A handle of a volume, which may not exist. Its methods block.
#[derive(Clone)]
pub(crate) struct Volume {
    pub(crate) reference: VolumeRef,
    pub(super) context: Arc<Context>,
    pub(super) driver: Arc<dyn PoolDriver>,
    pub(super) attachment: Arc<Attachment>,
}

impl Volume {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.attachment.state)
    }

    /// Returns the size that its disk uses. A file of a built-in pool has none, and is used whole.
    fn configured_bytes(&self) -> Option<u64> {
        self.reference.info.as_ref().map(|info| info.size_mib.saturating_mul(MIB))
    }

    fn record(&self, state: &mut State) -> Result<(), StorageError> {
        if self.reference.info.is_none() {
            return Ok(());
        }
        state.is_recorded = true;
        let record = Record {
            cluster: self.context.cluster,
            pool: self.context.pool.clone(),
            volume: self.reference.clone(),
            state: state.clone(),
        };
        Ok(FORMAT.write(&self.context.file(&self.reference, "json"), &record)?)
    }

    pub(super) fn update_record(&self) -> Result<(), StorageError> {
        let mut state = self.state();
        if state.is_recorded { self.record(&mut state) } else { Ok(()) }
    }

    fn forget(&self, state: &mut State) -> Result<(), StorageError> {
        if std::mem::take(state).is_recorded {
            remove_file(&self.context.file(&self.reference, "json"))?;
        }
        Ok(())
    }

    pub(crate) fn create(&self, size_mib: u64, task: Task<'_>) -> Result<Vec<String>, StorageError> {
        let mut state = self.state();
        self.record(&mut state)?;
        self.driver.create(&self.reference, size_mib, task)
    }

    pub(super) fn resize(&self, size_mib: u64, task: Task<'_>) -> Result<(), StorageError> {
        let mut state = self.state();
        self.record(&mut state)?;
        state.attached = None;
        self.driver.resize(&self.reference, size_mib, task)
    }

    pub(crate) fn remove(&self) -> Result<Vec<String>, StorageError> {
        let mut state = self.state();
        self.close(&mut state)?;
        self.record(&mut state)?;
        let warnings = self.driver.remove(&self.reference)?;
        self.forget(&mut state).map(|()| warnings)
    }

    /// Returns its whole size in bytes, or `None` if the pool confirms that it is absent.
    pub(crate) fn inspect(&self) -> Result<Option<u64>, StorageError> {
        let mut state = self.state();
        // A pool without a listing must attach a volume to find it.
        if !self.reference.kind().lists {
            self.record(&mut state)?;
        }
        self.driver.size(&self.reference)
    }

    /// Fails unless it exists and holds its disk.
    pub(crate) fn check_present(&self) -> Result<(), StorageError> {
        self.check_holds(0)
    }

    /// Also fails if it is smaller than this. The reference to a file of a built-in pool has no size.
    pub(crate) fn check_holds(&self, size_mib: u64) -> Result<(), StorageError> {
        let bytes = self.inspect()?.ok_or_else(|| StorageError::missing(&self.reference))?;
        self.check_size(bytes, size_mib.saturating_mul(MIB))
    }

    /// Fails unless it is known to be absent.
    pub(crate) fn check_absent(&self) -> Result<(), StorageError> {
        if self.inspect()?.is_none() {
            return Ok(());
        }
        Err(match self.directory() {
            Some(files) => StorageError::Exists {
                what: "file",
                place: files.file(&self.reference).display().to_string(),
            },
            None => StorageError::Exists { what: "volume", place: self.reference.id().to_string() },
        })
    }

    fn check_size(&self, bytes: u64, bytes_min: u64) -> Result<(), StorageError> {
        match self.configured_bytes().max(Some(bytes_min)).filter(|needed| bytes < *needed) {
            Some(needed) => Err(StorageError::Refused(format!(
                "volume {} has {bytes} bytes, but its disk needs {needed}",
                self.reference.id()
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn adopt(&self) -> Result<(), StorageError> {
        self.check_present()?;
        let _state = self.state();
        self.driver.adopt(&self.reference)
    }

    pub(crate) fn adopt_open(&self) -> Result<(), StorageError> {
        self.check_present()?;
        let _state = self.state();
        self.driver.adopt_open(&self.reference)
    }

    pub(crate) fn remove_foreign(&self) -> Result<Vec<String>, StorageError> {
        let _state = self.state();
        self.driver.remove_foreign(&self.reference)
    }

    pub(crate) fn disown(&self) -> Result<(), StorageError> {
        let mut state = self.state();
        // First, so that a logical volume stays active for its previous owner.
        self.driver.disown(&self.reference)?;
        self.detach(&mut state)
    }

    fn take_blank_marker(&self) -> Result<(), StorageError> {
        let marker = self.context.file(&self.reference, BLANK);
        if self.reference.info.is_some() && marker.exists() {
            remove_file(&marker)?;
            // The end of the lease resets it.
            self.attachment
                .is_blank
                .store(self.attachment.leases.load(Ordering::SeqCst) > 0, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Attaches it if it is not, and changes the access. Without one, a closed volume is opened exclusively.
    pub(crate) fn attach(&self, access: Option<Access>) -> Result<(DiskAddress, u64), StorageError> {
        let mut state = self.state();
        let (address, bytes) = match state.attached.clone() {
            Some(attached) => attached,
            None => {
                self.record(&mut state)?;
                self.take_blank_marker()?;
                self.driver.attach(&self.reference)?
            }
        };
        self.check_size(bytes, 0)?;
        let access =
            access.unwrap_or(if state.access == Access::Closed { Access::Exclusive } else { state.access });
        if access != state.access {
            self.driver.set_access(&self.reference, access)?;
            if let (DiskAddress::Device(path), Access::Closed) = (&address, state.access) {
                let group = path.metadata().ok().filter(|it| it.uid() == 0).map_or(0, |it| it.gid());
                state.device = Some((path.clone(), group));
            }
            state.access = access;
            self.record(&mut state)?;
        }
        state.attached = state.is_recorded.then(|| (address.clone(), bytes));
        Ok((address, bytes))
    }

    pub(crate) fn address(&self) -> Result<DiskAddress, StorageError> {
        Ok(self.attach(None)?.0)
    }

    /// Returns the size of its disk in bytes.
    pub(crate) fn size(&self) -> Result<u64, StorageError> {
        self.configured_bytes().map_or_else(|| Ok(self.attach(None)?.1), Ok)
    }

    /// Returns a file or a block device with its content. It is valid while the caller has a lease.
    pub(crate) fn local_address(&self) -> Result<DiskAddress, StorageError> {
        let address = self.address()?;
        let DiskAddress::Network { host_options, .. } = &address else { return Ok(address) };
        let (bytes, _state) = (self.size()?, self.state());
        fuse::start(&self.context, &self.reference, host_options, bytes).map(DiskAddress::File)
    }

    pub(crate) fn open_read(&self) -> Result<File, StorageError> {
        let address = self.local_address()?;
        File::open(address.path()).map_err(failed("open", address.path()))
    }

    /// Opens it for reading, with what is known of its holes.
    pub(crate) fn open_sparse(&self) -> Result<SparseFile, StorageError> {
        self.open_with_holes(File::options().read(true))
    }

    /// Opens it for writing too. The caller must keep its length.
    pub(crate) fn open_write(&self) -> Result<SparseFile, StorageError> {
        self.open_with_holes(File::options().read(true).write(true))
    }

    fn open_with_holes(&self, options: &OpenOptions) -> Result<SparseFile, StorageError> {
        // First, or a sweep could stop the FUSE server between its start and the opening.
        let reference = Arc::clone(&self.attachment.open_files);
        let address = self.local_address()?;
        let file = options.open(address.path()).map_err(failed("open", address.path()))?;
        let is_blank = self.attachment.is_blank.swap(false, Ordering::SeqCst);
        let data = if is_blank { Some(Vec::new()) } else { self.driver.data_ranges(&self.reference, &file) };
        Ok(match data {
            Some(data) => SparseFile::with_data(file, data).holding(reference),
            None => SparseFile::new(file).holding(reference),
        })
    }

    /// Returns a text that changes with its content. There is none where another host may write unnoticed.
    pub(crate) fn stamp(&self, opened: &File) -> Option<String> {
        sparse::stamp(opened).filter(|_| self.directory().is_some() || !self.reference.is_shared())
    }

    /// Keeps its local address valid until [`Volume::deactivate`].
    pub(crate) fn activate(&self) -> Result<DiskAddress, StorageError> {
        let (address, mut state) = (self.local_address()?, self.state());
        state.is_pinned = true;
        self.record(&mut state).map(|()| address)
    }

    /// Detaches it, unless it is mounted on the host. No guest uses it.
    pub(crate) fn deactivate(&self) -> Result<(), StorageError> {
        let mut state = self.state();
        let file = self.directory().map(|files| files.file(&self.reference));
        let device = state.device.as_ref().filter(|_| state.is_pinned).map(|(path, _)| path.clone());
        device::check_unused(&file.or(device).unwrap_or_else(|| fuse::path(&self.context, &self.reference)))?;
        self.detach(&mut state)
    }

    /// Detaches it if nothing needs it. `is_used` is asked last, so it sees the guest that a finished call has started.
    pub(super) fn release(&self, is_used: &dyn Fn(Uuid) -> bool) -> Result<(), StorageError> {
        let is_leased = || self.attachment.leases.load(Ordering::SeqCst) > 0;
        // A call may hold the lock for hours.
        if is_leased() {
            return Ok(());
        }
        let mut state = self.state();
        if is_leased() || state.is_pinned || !state.is_recorded {
            return Ok(());
        }
        if !is_used(self.reference.name) {
            self.detach(&mut state)
        } else if Arc::strong_count(&self.attachment.open_files) == 1 {
            fuse::stop(&self.context, &self.reference)
        } else {
            Ok(())
        }
    }

    fn close(&self, state: &mut State) -> Result<(), StorageError> {
        if !state.is_recorded {
            return Ok(());
        }
        fuse::stop(&self.context, &self.reference)?;
        state.attached = None;
        if let Some((path, group)) = state.device.take()
            && let Err(error) = chown(&path, Some(0), Some(group))
        {
            tracing::debug!(device = %path.display(), %error, "cannot restore the owner of a device");
        }
        if state.access != Access::Closed {
            self.driver.set_access(&self.reference, Access::Closed)?;
        }
        state.access = Access::Closed;
        Ok(())
    }

    fn detach(&self, state: &mut State) -> Result<(), StorageError> {
        if !state.is_recorded {
            return Ok(());
        }
        state.was_open |= state.access != Access::Closed;
        self.close(state)?;
        match self.driver.detach(&self.reference) {
            Err(error) if state.was_open => return Err(error),
            // The volume may not exist, and then no retry would succeed.
            Err(error) => {
                tracing::info!(volume = %self.reference.id(), error = error_chain(&error), "cannot detach a volume that was never opened")
            }
            Ok(()) => {}
        }
        self.forget(state)
    }

    /// Records the clients that this node has just connected, if the pool fences.
    pub(crate) fn record_clients(&self, node: &str) -> Result<(), StorageError> {
        self.driver.fencing().map_or(Ok(()), |fencing| fencing.record_clients(&self.reference, node))
    }

    pub(crate) fn fence(&self, node: &str) -> Result<(), StorageError> {
        let unable = || StorageError::Refused(format!("pool {} cannot fence a node", self.reference.pool));
        self.driver.fencing().ok_or_else(unable)?.fence(&self.reference, node)
    }

    /// Returns the file system that holds it, if it is a file.
    pub(crate) fn directory(&self) -> Option<&FileDisks> {
        self.driver.directory()
    }
}
