//! Carries out a job's task on a remote.

use std::{collections::BTreeSet, fs::File};

use muster_core::{
    calls::{Output, RemoteTask},
    offsite::{Catalog, Kind, Label, RemoteAccess, SnapshotId, TakeOver, Upload},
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
) -> Result<Output> {
    let restic = Restic::new(&on.restic, remote, task.cancel)?.limited(task.bandwidth);
    let mut output = Output::default();
    match what {
        RemoteTask::Open { creates, uploads } => open(&restic, *creates, uploads)?,
        RemoteTask::TakeOver { request } => output.highest_sequence = take_over(&restic, request)?,
        RemoteTask::Upload { directory, name, label, verifies } => {
            let directory = Directory::own(&on.backup_path(*directory))?;
            let uploaded = upload(&restic, (&directory, name), label, *verifies, task.tell);
            uploaded.map_err(|error| directory.blame(name, error))?;
        }
        RemoteTask::SaveConfiguration { label } => save_configuration(&restic, remote, label)?,
        RemoteTask::Check { reads_data, uploads, accepts_loss } => {
            let catalog = restic.complete_catalog()?;
            restic.check(*reads_data)?;
            catalog.require_data(None).map_err(BackupError::Refused)?;
            if !accepts_loss {
                catalog
                    .require_uploads(uploads)
                    .map_err(|why| BackupError::Refused(format!("{why}; {LOSS_ADVICE}")))?;
            }
            output.dropped_uploads = catalog.lost(uploads).iter().map(|it| it.owner).collect();
        }
        RemoteTask::Prune { cluster, retention, forget, now_ms, claim, uploads } => {
            let catalog = restic.complete_catalog()?;
            catalog.require_writer(*cluster, *claim).map_err(BackupError::Refused)?;
            if !forget.is_empty() {
                delete(&restic, named(&catalog, forget)?)?;
                output.dropped_uploads = catalog.dropped_with(forget, uploads);
                return Ok(output);
            }
            // An expired backup may be the last one that is whole.
            catalog
                .require_uploads(uploads)
                .map_err(|why| BackupError::Refused(format!("{why}; {LOSS_ADVICE}")))?;
            let expired = catalog.expired(*cluster, *retention, uploads);
            if !expired.is_empty() {
                restic.check(false)?;
                catalog.require_data(Some(*cluster)).map_err(BackupError::Refused)?;
            }
            let [records, mut data] =
                catalog.snapshots(|it| it.cluster == *cluster && expired.contains(&it.id));
            data.extend(catalog.abandoned(*cluster, *now_ms));
            delete(&restic, [records, data])?;
        }
    }
    Ok(output)
}

const LOSS_ADVICE: &str = "upload them again, or run gnt-backup remote check --accept-loss";

fn open(restic: &Restic<'_>, creates: bool, uploads: &[Upload]) -> Result<()> {
    match restic.run(&["cat", "--no-lock", "config"]) {
        Err(BackupError::Restic { cause: Some(Cause::Absent), .. }) if creates => restic.run(&["init"])?,
        opened => opened?,
    };
    if uploads.is_empty() {
        return Ok(());
    }
    restic.complete_catalog()?.require_uploads(uploads).map_err(|why| {
        BackupError::Refused(format!("{why}; if this is another repository, add it as another remote"))
    })
}

/// Adds a claim, and returns the highest sequence number among the cluster's backups.
fn take_over(restic: &Restic<'_>, request: &TakeOver) -> Result<u64> {
    let catalog = restic.complete_catalog()?;
    if let Some(claim) = catalog.claim_for(request) {
        restic.save_text("take-over", &format!("{}\n", request.claim), &claim.tags())?;
    }
    // Another cluster may be doing the same.
    restic.writer_catalog(&Label {
        claim: Some(request.claim),
        ..Label::new(request.cluster, request.claim, request.claim, "")
    })?;
    Ok(catalog.highest_sequence(request.cluster))
}

fn save_configuration(restic: &Restic<'_>, remote: &RemoteAccess, label: &Label) -> Result<()> {
    let path = restic.workspace.staged(&remote.name);
    let archive = File::open(&path).map_err(failed("open", &path))?;
    remove_file(&path)?;
    let earlier = restic.writer_catalog(label)?.highest_sequence(label.cluster);
    let label = Label { sequence: Some(label.created_ms.max(earlier.saturating_add(1))), ..label.clone() };
    restic.save(CONFIGURATION_FILE, &archive, &[label.tags(&Kind::Configuration)])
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
