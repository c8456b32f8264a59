//! The staged changes to the volumes of a standby instance.
//!
//! Each volume's new segments are in one data file. The index is written last, and is renamed before the first write to a
//! volume. From then on only completing it makes the disks whole.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt,
    path::Path,
};

use muster_core::offsite::RemoteAccess;
use muster_host::{failed, remove_file, remove_file_durably, sync_dir};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Standby,
    content::{Content, FORMAT, read_if_sound},
};
use crate::{
    backup::{
        BackupError, Result,
        error::{check_cancel, read_failed},
        offsite::{
            download,
            segments::{self, SEGMENT, Segment, Stored},
        },
        sums::Checksum,
    },
    cancel::Cancel,
    disk_data::image::bytes_u64,
    progress::Meter,
    restic::Workspace,
    storage::{MIB, Space, StorageError, Task, image_writer::Patcher, names},
    system::page_cache::{self, WriteBehind},
};

const STAGED: &str = "staged.json";
const BEGUN: &str = "begun.json";
const DATA: &str = "data";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Journal {
    changes: BTreeMap<Uuid, Change>,
}

#[derive(Serialize, Deserialize)]
struct Change {
    from: Content,
    to: Content,
}

impl Change {
    /// Iterates over the segments in the data file, with their offsets there.
    fn downloaded(&self) -> impl Iterator<Item = ((u64, &Checksum), u64)> {
        let differing =
            self.to.names.iter().filter(|(number, digest)| self.from.names.get(number) != Some(digest));
        differing.map(|(number, digest)| (*number, digest)).zip((0..).map(|place| place * SEGMENT))
    }

    /// Passes on those segments, each after checking it.
    fn read(&self, path: &Path, each: &mut dyn FnMut(u64, &[u8]) -> Result<()>) -> Result<()> {
        let file = File::open(path).map_err(failed("open", path))?;
        for ((number, digest), offset) in self.downloaded() {
            let mut data = segments::zeros(number, self.to.bytes);
            file.read_exact_at(&mut data, offset).map_err(read_failed(path))?;
            page_cache::evict(&file, offset..offset + SEGMENT);
            let segment = Segment::new(number, data);
            if segment.digest().as_ref() != Some(digest) {
                return Err(BackupError::Refused(format!(
                    "segment {number} in {} is damaged",
                    path.display()
                )));
            }
            each(number * SEGMENT, segment.data())?;
        }
        Ok(())
    }

    /// Returns the space that the volume may need in addition.
    fn growth_bytes(&self) -> u64 {
        bytes_u64(self.to.names.keys().filter(|it| !self.from.names.contains_key(it)).count()) * SEGMENT
    }
}

impl Journal {
    pub(super) fn staged(standby: &Standby<'_>) -> Result<Option<Self>> {
        read_if_sound(&standby.directory.join(STAGED))
    }

    pub(super) fn begun(standby: &Standby<'_>) -> Result<Option<Self>> {
        Ok(FORMAT.read(&standby.directory.join(BEGUN)).map_err(StorageError::from)?)
    }

    /// Adds the segments in which a disk on a remote differs from a volume.
    pub(super) fn download(
        &mut self,
        standby: &Standby<'_>,
        (volume, from): (Uuid, &Content),
        (workspace, remote, stored): (&Workspace, &RemoteAccess, &Stored),
    ) -> Result<()> {
        if from.has(stored.bytes, &stored.segments) {
            return Ok(());
        }
        if stored.bytes < from.bytes {
            return Err(BackupError::Refused(format!(
                "volume {volume} is larger than its disk in the backup"
            )));
        }
        let path = standby.file(volume, DATA);
        let file = File::create(&path).map_err(failed("create", &path))?;
        let (mut meter, mut behind, mut end) =
            (Meter::new(standby.task, stored.bytes, None), WriteBehind::default(), 0);
        let names = download::changes(
            workspace,
            remote,
            (stored, &from.names),
            standby.task.cancel,
            &mut |offset, data| {
                Space::check_reserve(&standby.directory)?;
                let written =
                    file.write_all_at(data, end).and_then(|()| behind.wrote(&file, bytes_u64(data.len())));
                written.map_err(failed("write", &path))?;
                end += SEGMENT;
                Ok(meter.advance(offset, data.len())?)
            },
        )?;
        file.sync_all().map_err(failed("write", &path))?;
        meter.finish();
        self.changes
            .insert(volume, Change { from: from.clone(), to: Content { bytes: stored.bytes, names } });
        Ok(())
    }

    /// Refuses changes that may run out of space halfway. Only a directory tells how much it has.
    fn check_space(&self, standby: &Standby<'_>) -> Result<()> {
        let pool = |volume: &Uuid| &standby.disks[volume].0.volume.pool;
        for volume in self.changes.keys() {
            let Some(space) = standby.disks[volume].1.directory().map(|it| it.space()).transpose()? else {
                continue;
            };
            let in_pool = self.changes.iter().filter(|(other, _)| pool(other) == pool(volume));
            let needed: u64 = in_pool.map(|(_, change)| change.growth_bytes()).sum();
            if needed > 0 && space.free < needed + space.reserve() {
                return Err(BackupError::Refused(format!(
                    "not enough space in pool {}: {} MiB are free, the update needs {} MiB, and {} MiB are reserved for guests",
                    pool(volume),
                    space.free / MIB,
                    needed / MIB,
                    space.reserve().div_ceil(MIB)
                )));
            }
        }
        Ok(())
    }

    /// Writes the index. The master may then record the backup.
    pub(super) fn save(&self, standby: &Standby<'_>) -> Result<()> {
        self.check_space(standby)?;
        Ok(FORMAT.write(&standby.directory.join(STAGED), self)?)
    }

    pub(super) fn leads_to_record(&self, standby: &Standby<'_>) -> bool {
        let leads = |(volume, change): (&Uuid, &Change)| {
            standby.disks.get(volume).is_some_and(|(disk, _)| change.to.is(disk))
        };
        self.changes.iter().all(leads)
    }

    /// Makes sure that it can be applied, and records the start of that. One that is damaged is discarded.
    pub(super) fn begin(&self, standby: &Standby<'_>) -> Result<()> {
        for (volume, change) in &self.changes {
            // Growing a file changes its time, which would cost a read of all its data.
            if change.from.bytes == change.to.bytes && Content::of(standby, *volume)? != change.from {
                Journal::discard(standby)?;
                return Err(BackupError::Refused(format!("volume {volume} has changed since the download")));
            }
            standby.disks[volume].1.check_holds(change.to.bytes / MIB)?;
            let checked =
                change.read(&standby.file(*volume, DATA), &mut |_, _| check_cancel(standby.task.cancel));
            if checked.as_ref().is_err_and(|error| !matches!(error, BackupError::Cancelled)) {
                Journal::discard(standby)?;
            }
            checked?;
        }
        self.check_space(standby)?;
        let (staged, begun) = (standby.directory.join(STAGED), standby.directory.join(BEGUN));
        fs::rename(&staged, begun).map_err(failed("rename", &staged))?;
        Ok(sync_dir(&standby.directory)?)
    }

    /// Writes all changes. That cannot be canceled, because the disks are not whole before its end.
    pub(super) fn apply(&self, standby: &Standby<'_>) -> Result<()> {
        let never = Cancel::default();
        for (name, change) in &self.changes {
            let Some((_, volume)) =
                standby.disks.get(name).filter(|(disk, _)| disk.size_mib * MIB >= change.to.bytes)
            else {
                return Err(BackupError::Refused(format!(
                    "an interrupted update does not fit its disks: remove the standby instance, and create it again, since \
                     volume {name} is not whole"
                )));
            };
            let bytes = bytes_u64(change.downloaded().count()) * SEGMENT;
            let mut meter = Meter::new(Task::new(standby.task.tell, &never), change.to.bytes, Some(bytes));
            let mut disk = Patcher::new(volume.open_write()?);
            disk.clear(change.from.bytes..change.to.bytes)?;
            for number in change.from.names.keys().filter(|it| !change.to.names.contains_key(it)) {
                disk.clear(
                    number * SEGMENT..number * SEGMENT + segments::length(*number, change.from.bytes),
                )?;
            }
            change.read(&standby.file(*name, DATA), &mut |offset, data| {
                disk.replace(offset, data)?;
                Ok(meter.advance(offset, data.len())?)
            })?;
            disk.end()?;
            meter.finish();
            change.to.note(standby, *name)?;
        }
        Ok(remove_file_durably(&standby.directory.join(BEGUN))?)
    }

    /// Removes a staged journal, and the data files of any that has not been begun or is complete.
    pub(super) fn discard(standby: &Standby<'_>) -> Result<()> {
        let directory = &standby.directory;
        remove_file_durably(&directory.join(STAGED))?;
        let all = names(directory).map_err(failed("list", directory))?;
        Ok(all
            .iter()
            .filter(|name| name.ends_with(DATA))
            .try_for_each(|name| remove_file(&directory.join(name)))?)
    }
}
