//! Updates the volumes of a standby instance. `docs/internals/adr/0029-standby-instances.md` has the reasons.
//!
//! An update is first *staged*: the changed segments are downloaded to a `journal`, and no volume is touched. *Settling* writes
//! them to the volumes, and can be repeated after a crash. The `content` of each volume is noted, so that neither reads it.

mod content;
mod journal;

use std::{
    collections::BTreeMap,
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::{
    calls::{DiskUpdate, Output, StandbyCopy, StandbyDisk},
    offsite::{RemoteAccess, SnapshotId},
};
use muster_host::{FileLock, failed, make_private_dir, remove_dir, remove_file, sync_dir};
use uuid::Uuid;

use self::{content::Content, journal::Journal};
use super::{BackupError, Result, offsite::segments::Stored};
use crate::{
    node::Node,
    storage::{MIB, Task, Volume, file_uuid, names},
};

/// In the node's `storage_dir`.
pub(crate) const DIRECTORY: &str = "standby";
/// The call of an earlier job may still be writing, because that cannot be canceled.
const LOCK_LIMIT: Duration = Duration::from_secs(3600);
const LOCK_PERIOD: Duration = Duration::from_millis(100);

/// The locked directory of a standby instance, and its volumes.
struct Standby<'a> {
    directory: PathBuf,
    disks: BTreeMap<Uuid, (&'a StandbyDisk, Volume)>,
    task: Task<'a>,
    _lock: FileLock,
}

fn lock(directory: &Path, task: Task<'_>) -> Result<FileLock> {
    let begun = Instant::now();
    while begun.elapsed() < LOCK_LIMIT {
        let taken = File::open(directory).and_then(FileLock::exclusive).map_err(failed("lock", directory))?;
        if let Some(lock) = taken {
            return Ok(lock);
        }
        task.cancel.wait(LOCK_PERIOD)?;
    }
    Err(BackupError::Refused("an earlier update is still writing to its disks".to_owned()))
}

/// Removes the directories of an instance's generations below `end`.
fn remove_before(on: &Node, instance: Uuid, end: u64, task: Task<'_>) -> Result<()> {
    let (top, prefix) = (&on.config.storage_dir.join(DIRECTORY), format!("{instance}."));
    if !top.exists() {
        return Ok(());
    }
    for name in names(top).map_err(failed("list", top))? {
        if name.strip_prefix(&prefix).and_then(|it| it.parse().ok()).is_some_and(|it: u64| it < end) {
            let _lock = lock(&top.join(&name), task)?;
            remove_dir(&top.join(name))?;
        }
    }
    Ok(sync_dir(top)?)
}

impl<'a> Standby<'a> {
    fn open(on: &Node, copy: &'a StandbyCopy, task: Task<'a>) -> Result<Self> {
        let mut disks = BTreeMap::new();
        for disk in &copy.disks {
            if on.uses(disk.volume.name) {
                return Err(BackupError::Refused(format!("volume {} is in use", disk.volume.id())));
            }
            disks.insert(disk.volume.name, (disk, on.disks.of_volume(&disk.volume)?));
        }
        let directory =
            on.config.storage_dir.join(DIRECTORY).join(format!("{}.{}", copy.instance, copy.generation));
        make_private_dir(&directory)?;
        // Also makes the new directory durable.
        remove_before(on, copy.instance, copy.generation, task)?;
        Ok(Standby { _lock: lock(&directory, task)?, directory, disks, task })
    }

    fn file(&self, volume: Uuid, extension: &str) -> PathBuf {
        self.directory.join(format!("{volume}.{extension}"))
    }

    /// Applies a journal that has been begun or leads to the recorded backup, discards any other, and returns the result.
    fn settle(&self) -> Result<BTreeMap<Uuid, Content>> {
        if let Some(journal) = Journal::begun(self)? {
            journal.apply(self)?;
        }
        if let Some(journal) = Journal::staged(self)?.filter(|it| it.leads_to_record(self)) {
            journal.begin(self)?;
            journal.apply(self)?;
        }
        Journal::discard(self)?;
        self.disks.keys().map(|volume| Ok((*volume, Content::of(self, *volume)?))).collect()
    }

    /// Removes the notes about volumes that the instance no longer has.
    fn forget_others(&self) -> Result<()> {
        for name in names(&self.directory).map_err(failed("list", &self.directory))? {
            if name.split('.').next().and_then(file_uuid).is_some_and(|it| !self.disks.contains_key(&it)) {
                remove_file(&self.directory.join(name))?;
            }
        }
        Ok(())
    }
}

pub(super) fn stage(
    on: &Node,
    copy: &StandbyCopy,
    (remote, snapshot): (&RemoteAccess, &SnapshotId),
    updates: &[DiskUpdate],
    task: Task<'_>,
) -> Result<()> {
    let standby = Standby::open(on, copy, task)?;
    let (mut held, mut journal) = (standby.settle()?, Journal::default());
    let staged = updates.iter().try_for_each(|update| {
        let unknown = || BackupError::Refused(format!("the instance has no volume {}", update.volume));
        let stored = Stored {
            snapshot: snapshot.clone(),
            index: update.index,
            bytes: update.size_mib.saturating_mul(MIB),
            segments: update.segments.clone(),
        };
        let from = held.remove(&update.volume).ok_or_else(unknown)?;
        journal.download(&standby, (update.volume, &from), (&on.restic, remote, &stored))
    });
    staged.and_then(|()| journal.save(&standby)).inspect_err(|_| {
        let _the_next_call_repeats_it = Journal::discard(&standby);
    })
}

pub(super) fn settle(on: &Node, copy: &StandbyCopy, task: Task<'_>) -> Result<Output> {
    let standby = Standby::open(on, copy, task)?;
    for (volume, content) in standby.settle()? {
        let (disk, _) = standby.disks[&volume];
        if !content.is(disk) {
            return Err(BackupError::Refused(format!(
                "volume {} holds another backup than the recorded one: run gnt-backup standby update",
                disk.volume.id()
            )));
        }
    }
    standby.forget_others()?;
    Ok(Output { same: standby.disks.keys().copied().collect(), ..Output::default() })
}

pub(super) fn forget(on: &Node, instance: Uuid, generation: u64, task: Task<'_>) -> Result<()> {
    remove_before(on, instance, generation.saturating_add(1), task)
}
