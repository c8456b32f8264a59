//! Carries out the calls about snapshots and backup generations.

use std::sync::Arc;

use muster_core::calls::{BackupCall, Output};

use super::{Result, capture, directory::Directory, error::check_cancel, generations, prune, snapshots};
use crate::{hypervisor::CaptureRequest, node::Node, storage::Task};

pub(crate) fn perform(call: &BackupCall, on: &Arc<Node>, job: u64, task: Task<'_>) -> Result<Output> {
    let done = |()| Output::default();
    match call {
        BackupCall::Snapshot { instance, snapshot, copies } => {
            snapshots::take(on, job, (*instance, *snapshot), copies, task)
        }
        BackupCall::Restore { copies, .. } => snapshots::restore(on, copies, task).map(done),
        BackupCall::Discard { copies, .. } => {
            Ok(Output { warnings: snapshots::discard(on, copies)?, ..Output::default() })
        }
        BackupCall::Capture { instance, export, volumes, since, tracked } => {
            let request = CaptureRequest {
                freezes: true,
                tracking: Some((*export, tracked)),
                since: *since,
                ..CaptureRequest::new(*instance, volumes)
            };
            Ok(capture::begin(on, job, &request)?.output(*export))
        }
        BackupCall::Release { instance } => capture::release(on, *instance).map(done),
        BackupCall::Stage { directory, name, parent } => {
            generations::stage(&on.backup_path(*directory), name, parent.as_ref(), task.cancel)
        }
        BackupCall::Publish { directory, name, manifest } => {
            generations::publish(&Directory::own(&on.backup_path(*directory))?, name, manifest, task.cancel)
        }
        BackupCall::Prune { directory, names } => {
            prune::prune(&on.backup_path(*directory), names, &|| check_cancel(task.cancel)).map(done)
        }
        BackupCall::Verify { directory, names } => {
            generations::verify(&Directory::own(&on.backup_path(*directory))?, names, task).map(done)
        }
    }
}
