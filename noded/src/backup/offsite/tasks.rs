//! Carries out a job's task on a remote.

use std::fs::File;

use muster_core::{
    calls::{Output, RemoteTask},
    offsite::{Kind, Label, RemoteAccess, TakeOver, Upload},
};
use muster_host::{failed, remove_file};

use super::{
    batch, prune,
    restic::Restic,
    upload::{Request, upload},
};
use crate::{
    backup::{BackupError, Result, directory::Directory},
    node::Node,
    restic::Cause,
    storage::Task,
};

const CONFIGURATION_FILE: &str = "configuration.tar";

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
        RemoteTask::Upload { directory, name, label, verifies, batch } => {
            let directory = Directory::own(&on.backup_path(*directory))?;
            let request =
                Request { directory, name: name.clone(), label: label.clone(), cancel: task.cancel.clone() };
            match batch {
                Some(batch) if !verifies => batch::join(&on.restic, remote, *batch, request, task)?,
                Some(_) | None => upload_alone(&restic, request, *verifies, task)?,
            }
        }
        RemoteTask::SaveConfiguration { label } => save_configuration(&restic, remote, label)?,
        RemoteTask::Check { reads_data, uploads, accepts_loss } => {
            let catalog = restic.complete_catalog()?;
            restic.check(*reads_data, restic.limit_kib(task.bandwidth))?;
            catalog.require_data(None).map_err(BackupError::Refused)?;
            if !accepts_loss {
                catalog
                    .require_uploads(uploads)
                    .map_err(|why| BackupError::Refused(format!("{why}; {LOSS_ADVICE}")))?;
            }
            output.dropped_uploads = catalog.lost(uploads).iter().map(|it| it.owner).collect();
        }
        RemoteTask::Prune { cluster, retention, forget, only, now_ms, claim, uploads } => {
            let catalog = restic.complete_catalog()?;
            catalog.require_writer(*cluster, *claim).map_err(BackupError::Refused)?;
            if !forget.is_empty() {
                if let Some(id) = forget.iter().find(|id| !catalog.knows(**id)) {
                    return Err(BackupError::Refused(format!("it has no backup {id}")));
                }
                output.warnings =
                    prune::delete(&restic, (&catalog, *cluster), |it| forget.contains(&it.id), Vec::new())?;
                output.dropped_uploads = catalog.dropped_with(forget, uploads);
                return Ok(output);
            }
            // An expired backup may be the last one that is whole.
            catalog
                .require_uploads(uploads)
                .map_err(|why| BackupError::Refused(format!("{why}; {LOSS_ADVICE}")))?;
            let mut expired = catalog.expired(*cluster, *retention, uploads);
            if let Some(only) = only {
                expired.retain(|id| only.contains(id));
            }
            if !expired.is_empty() {
                // It has no limit, because restores wait for a prune.
                restic.check(false, 0)?;
                catalog.require_data(Some(*cluster)).map_err(BackupError::Refused)?;
            }
            let is_expired = |it: &Label| it.cluster == *cluster && expired.contains(&it.id);
            let abandoned = catalog.abandoned(*cluster, *now_ms);
            output.warnings = prune::delete(&restic, (&catalog, *cluster), is_expired, abandoned)?;
        }
    }
    Ok(output)
}

const LOSS_ADVICE: &str = "upload them again, or run gnt-backup remote check --accept-loss";

fn upload_alone(restic: &Restic<'_>, request: Request, verifies: bool, task: Task<'_>) -> Result<()> {
    let mut outcome = None;
    upload(restic, &[request], verifies, task.tell, &mut |_, result| outcome = Some(result));
    outcome.expect("an upload reports on each request")
}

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
    restic.writer_catalog(&[&Label {
        claim: Some(request.claim),
        ..Label::new(request.cluster, request.claim, request.claim, "")
    }])?;
    Ok(catalog.highest_sequence(request.cluster))
}

fn save_configuration(restic: &Restic<'_>, remote: &RemoteAccess, label: &Label) -> Result<()> {
    let path = restic.workspace.staged(&remote.name);
    let archive = File::open(&path).map_err(failed("open", &path))?;
    remove_file(&path)?;
    let earlier = restic.writer_catalog(&[label])?.highest_sequence(label.cluster);
    let label = Label { sequence: Some(label.created_ms.max(earlier.saturating_add(1))), ..label.clone() };
    restic.save(CONFIGURATION_FILE, &archive, &[label.tags(&Kind::Configuration)])
}
