//! Reads from a remote outside a job.

use muster_core::{
    model::backup::Record,
    offsite::{Catalog, RemoteAccess, SnapshotId},
};
use muster_host::lock;

use super::restic::Restic;
use crate::{backup::Result, cancel::Cancel, restic::Workspace};

const RECORDS_MAX: usize = 32;

pub(crate) fn catalog(
    workspace: &Workspace,
    remote: &RemoteAccess,
    tags: &[String],
    cancel: &Cancel,
) -> Result<Catalog> {
    Restic::new(workspace, remote, cancel)?.catalog(tags)
}

pub(crate) fn record(
    workspace: &Workspace,
    remote: &RemoteAccess,
    snapshot: SnapshotId,
    cancel: &Cancel,
) -> Result<String> {
    if let Some((_, known)) = lock(&workspace.records).iter().find(|(id, _)| *id == snapshot) {
        return Ok(known.clone());
    }
    let text = Restic::new(workspace, remote, cancel)?.run(&[
        "dump",
        "--no-lock",
        snapshot.as_str(),
        Record::FILE,
    ])?;
    let mut records = lock(&workspace.records);
    records.push_front((snapshot, text.clone()));
    records.truncate(RECORDS_MAX);
    Ok(text)
}
