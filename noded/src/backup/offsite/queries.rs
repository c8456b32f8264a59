//! Reads from a remote outside a job.

use muster_core::{
    model::backup::Record,
    offsite::{Listing, RemoteAccess, Selection, SnapshotId},
};
use muster_host::lock;

use super::restic::Restic;
use crate::{backup::Result, cancel::Cancel, restic::Workspace};

const RECORDS_MAX: usize = 32;

pub(crate) fn list(
    workspace: &Workspace,
    remote: &RemoteAccess,
    selection: &Selection,
    cancel: &Cancel,
) -> Result<Listing> {
    let (catalog, unread) = Restic::new(workspace, remote, cancel)?.catalog()?;
    Ok(catalog.list(selection, unread.len()))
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
