//! Installs an uploaded image as a clone of a base volume, in pools that can share blocks.
//!
//! A node makes its own base of an image in each such pool, so no two nodes write one. A record beside the image says where the
//! base is and whether it is complete. Clones do not depend on it, so it is removed with the image.

use std::{path::Path, time::Duration};

use muster_core::{
    os_image::OsImage,
    spec::GuestSpec,
    storage::{Pool, VolumeRef},
};
use muster_host::{JsonFormat, error_chain, remove_file_durably};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{error::ImageFileError, file::ImageFile, install, store::ImageStore};
use crate::storage::{MIB, PoolSet, StorageError, Task, Volume, base_uuid};

const FORMAT: JsonFormat = JsonFormat { version: 1 };
const RECORD: &str = ".base";
const TURN_PERIOD: Duration = Duration::from_millis(50);

#[derive(Serialize, Deserialize)]
struct Record {
    cluster: Uuid,
    pool: Pool,
    volume: VolumeRef,
    is_complete: bool,
}

impl ImageStore {
    /// Replaces the content of a guest's disk 0 with an image. A volume that `is_new` may itself be replaced.
    pub(crate) fn install(
        &self,
        image: &OsImage,
        guest: &GuestSpec,
        is_new: bool,
        task: Task<'_>,
    ) -> Result<(), ImageFileError> {
        let (file, volume) = install::open(&self.find(image.uuid)?, guest, &self.disks)?;
        let (base_mib, disk_mib) = (file.header.virtual_bytes.div_ceil(MIB), guest.disks[0].size_mib);
        if !is_new || base_mib > disk_mib || !volume.can_clone() {
            return install::write(&self.sandbox, guest.uuid, &file, &volume, task);
        }
        let (cluster, pool) = volume.pool();
        let mut reference =
            volume.reference.sibling(cluster, base_uuid(image.uuid, &pool.name, &self.node), 0);
        reference.set_size(base_mib);
        let path = self.directory.join(format!("{}.{}{RECORD}", image.uuid, pool.name));
        let record = Record { cluster, pool, volume: reference, is_complete: false };
        self.with_base(&record, |base| {
            self.make_base(&path, &record, base, (guest.uuid, &file), task)?;
            Ok(volume.replace_by_clone(base, base_mib, disk_mib, task)?)
        })
    }

    fn with_base<E: From<StorageError>>(
        &self,
        record: &Record,
        work: impl FnOnce(&Volume) -> Result<(), E>,
    ) -> Result<(), E> {
        let pools = PoolSet { cluster: record.cluster, pools: vec![record.pool.clone()] };
        let lease = self.disks.lease(&pools, std::slice::from_ref(&record.volume))?;
        let result = work(&self.disks.exactly(&record.volume)?);
        drop(lease);
        let _retried_in_the_background = self.disks.release(&[record.volume.name], &|_| false);
        result
    }

    /// Writes the image to its base, unless that is done already.
    fn make_base(
        &self,
        path: &Path,
        record: &Record,
        base: &Volume,
        (owner, file): (Uuid, &ImageFile),
        task: Task<'_>,
    ) -> Result<(), ImageFileError> {
        let is_ready = || {
            let known = FORMAT.read::<Record>(path).ok().flatten();
            Ok::<_, StorageError>(
                known.is_some_and(|it| it.is_complete && it.volume.name == record.volume.name)
                    && base.inspect()?.is_some(),
            )
        };
        if is_ready()? {
            return Ok(());
        }
        let _turn = loop {
            if let Ok(turn) = self.making_base.try_lock() {
                break turn;
            }
            task.cancel.wait(TURN_PERIOD).map_err(|_| ImageFileError::Cancelled)?;
        };
        if is_ready()? {
            return Ok(());
        }
        FORMAT.write(path, record)?;
        base.remove()?;
        base.create(file.header.virtual_bytes.div_ceil(MIB), task)?;
        if let Err(error) = install::write(&self.sandbox, owner, file, base, task) {
            let _else_removed_with_the_image = base.remove();
            return Err(error);
        }
        // Flushed and closed, before the storage takes a snapshot of it.
        base.deactivate()?;
        let Record { cluster, pool, volume, .. } = record;
        Ok(FORMAT.write(
            path,
            &Record { cluster: *cluster, pool: pool.clone(), volume: volume.clone(), is_complete: true },
        )?)
    }

    /// Removes this node's bases of an image.
    pub(super) fn remove_bases(&self, image: Uuid) -> Result<(), StorageError> {
        for name in
            self.names()?.iter().filter(|it| it.starts_with(&image.to_string()) && it.ends_with(RECORD))
        {
            let path = self.directory.join(name);
            let Some(record) = FORMAT.read::<Record>(&path)? else { continue };
            self.with_base(&record, |base| base.remove().map(drop)).map_err(|error| {
                StorageError::Refused(format!(
                    "cannot remove volume {} from pool {}: {}; if that pool is gone, delete {}",
                    record.volume.id(),
                    record.pool.name,
                    error_chain(&error),
                    path.display()
                ))
            })?;
            remove_file_durably(&path)?;
        }
        Ok(())
    }
}
