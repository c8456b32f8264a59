//! A disk store wrapper that ensures that no disk is served while something else modifies it.

use std::{fs::File, sync::Arc};

use uuid::Uuid;

use super::Serving;
use crate::storage::{DiskAddress, DiskReport, DiskStore, Listing, Space, StorageError};

/// A wrapper around a disk store that stops serving a disk when it is removed, resized or written to.
pub(crate) struct UnservedDisks {
    disks: Arc<dyn DiskStore>,
    serving: Arc<Serving>,
}

impl UnservedDisks {
    pub(crate) fn new(disks: Arc<dyn DiskStore>, serving: Arc<Serving>) -> Self {
        UnservedDisks { disks, serving }
    }

    fn release(&self, disk: Uuid) -> Result<(), StorageError> {
        let failed = |error| StorageError::Served { disk, source: Box::new(error) };
        self.serving.release(&[disk]).map_err(failed)
    }

    /// Releases a disk whose content is about to be lost.
    fn discard(&self, disk: Uuid) -> Result<(), StorageError> {
        self.release(disk)?;
        self.serving.end_lineage(disk).map_err(|error| StorageError::Served { disk, source: Box::new(error) })
    }
}

impl DiskStore for UnservedDisks {
    fn create(&self, disk: Uuid, size_mib: u64) -> Result<(), StorageError> {
        self.disks.create(disk, size_mib)
    }

    fn resize(&self, disk: Uuid, size_mib: u64) -> Result<(), StorageError> {
        self.release(disk)?;
        self.disks.resize(disk, size_mib)
    }

    fn remove(&self, disk: Uuid) -> Result<(), StorageError> {
        self.discard(disk)?;
        self.disks.remove(disk)
    }

    fn absent(&self, disk: Uuid) -> Result<(), StorageError> {
        self.disks.absent(disk)
    }

    fn list(&self) -> Result<Listing<DiskReport>, StorageError> {
        self.disks.list()
    }

    fn open_read(&self, disk: Uuid) -> Result<File, StorageError> {
        self.disks.open_read(disk)
    }

    fn open_write(&self, disk: Uuid) -> Result<File, StorageError> {
        self.discard(disk)?;
        self.disks.open_write(disk)
    }

    fn size(&self, disk: Uuid) -> Result<u64, StorageError> {
        self.disks.size(disk)
    }

    fn address(&self, disk: Uuid) -> Result<DiskAddress, StorageError> {
        self.disks.address(disk)
    }

    fn space(&self) -> Result<Space, StorageError> {
        self.disks.space()
    }
}
