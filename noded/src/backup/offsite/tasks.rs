//! Carries out a job's task on a remote.

use std::{collections::BTreeSet, fs::File};

use muster_core::{
    calls::RemoteTask,
    offsite::{Catalog, Kind, RemoteAccess, SnapshotId},
};
use muster_host::{failed, remove_file};
use uuid::Uuid;

use super::{restic::Restic, upload::upload};
use crate::{
    backup::{BackupError, Result, directory::Directory},
    node::Node,
    restic::Cause,
    storage::Task,
};

const CONFIGURATION_FILE: &str = "configuration.tar";
/// The snapshots on one command line.
const FORGET_BATCH: usize = 1000;

pub(in crate::backup) fn perform(
    on: &Node,
    remote: &RemoteAccess,
    what: &RemoteTask,
    task: Task<'_>,
) -> Result<()> {
    let restic = Restic::new(&on.restic, remote, task.cancel)?.limited(task.bandwidth);
    match what {
        RemoteTask::Open { creates } => match restic.run(&["cat", "--no-lock", "config"]) {
            Err(BackupError::Restic { cause: Some(Cause::Absent), .. }) if *creates => {
                restic.run(&["init"]).map(drop)
            }
            opened => opened.map(drop),
        },
        RemoteTask::Upload { directory, name, label } => {
            upload(&restic, (&Directory::own(&on.backup_path(*directory))?, name), label, task.tell)
        }
        RemoteTask::SaveConfiguration { label } => {
            let path = on.restic.staged(&remote.name);
            let archive = File::open(&path).map_err(failed("open", &path))?;
            remove_file(&path)?;
            restic.save(CONFIGURATION_FILE, &archive, &label.tags(&Kind::Configuration))
        }
        RemoteTask::Check { reads_data } => check(&restic, &restic.complete_catalog()?, *reads_data),
        RemoteTask::Prune { forget, .. } if !forget.is_empty() => {
            delete(&restic, named(&restic.complete_catalog()?, forget)?)
        }
        RemoteTask::Prune { cluster, retention, now_ms, .. } => {
            let catalog = restic.complete_catalog()?.of_cluster(*cluster);
            let expired = catalog.expired(*cluster, *retention);
            if !expired.is_empty() {
                // An expired backup may be the last one that is whole.
                check(&restic, &catalog, false)?;
            }
            let [records, mut data] = catalog.snapshots(|it| expired.contains(&it.id));
            data.extend(catalog.abandoned(*cluster, *now_ms));
            delete(&restic, [records, data])
        }
    }
}

/// Checks the repository without a lock, so that uploads go on and a reader can do it too.
fn check(restic: &Restic<'_>, catalog: &Catalog, reads_data: bool) -> Result<()> {
    restic.run(&["check", "--no-lock", &format!("--read-data={reads_data}")])?;
    let mut lost =
        catalog.broken.iter().filter(|(_, label)| catalog.backups.iter().all(|it| it.label.id != label.id));
    lost.next().map_or(Ok(()), |(_, it)| {
        Err(BackupError::Refused(format!(
            "the disks of generation {} of {} are gone: upload it again, or run gnt-backup remote prune --forget {}",
            it.generation, it.name, it.id
        )))
    })
}

fn named<'a>(catalog: &'a Catalog, ids: &[Uuid]) -> Result<[BTreeSet<&'a SnapshotId>; 2]> {
    match ids.iter().find(|id| catalog.snapshots(|it| it.id == **id).iter().all(BTreeSet::is_empty)) {
        Some(id) => Err(BackupError::Refused(format!("it has no backup {id}"))),
        None => Ok(catalog.snapshots(|it| ids.contains(&it.id))),
    }
}

/// Deletes groups of snapshots in order, and then the data that no snapshot uses.
fn delete(restic: &Restic<'_>, groups: [BTreeSet<&SnapshotId>; 2]) -> Result<()> {
    for group in &groups {
        for batch in Vec::from_iter(group.iter().map(|id| id.as_str())).chunks(FORGET_BATCH) {
            restic.run(&[&["forget"], batch].concat())?;
        }
        // Release 0.18 exits with status 0 if the remote refuses a deletion.
        let left = if group.is_empty() { BTreeSet::new() } else { restic.snapshot_files()? };
        if let Some(id) = left.iter().find(|id| group.contains(id)) {
            return Err(BackupError::Refused(format!(
                "the remote denies the deletion of snapshot {}: if that is intended, set --append-only yes",
                id.as_str()
            )));
        }
    }
    // Repacking writes before it deletes, so a full remote first needs the room of the packs that are wholly unused.
    restic.run(&["prune", "--max-repack-size=0"])?;
    restic.run(&["prune", "--cleanup-cache"]).map(drop)
}
