//! Carries out the calls about snapshots, backup generations and standby instances.

use std::sync::Arc;

use muster_core::calls::{BackupCall, Output};
use muster_host::error_chain;

use super::{
    Result, capture, directory::Directory, drill, error::check_cancel, generations, inventory, offsite,
    prune, snapshots, standby,
};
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
        BackupCall::Publish { directory, name, manifest, kept } => {
            let directory = Directory::own(&on.backup_path(*directory))?;
            let mut output = generations::publish(&directory, name, manifest, task.cancel)?;
            if output.kept_is_damaged {
                output
                    .warnings
                    .push("nothing is pruned, because damage was found in its chain meanwhile".to_owned());
            } else if let Err(error) =
                inventory::confirm(&on.export_dir, (&directory, name), kept, task.cancel)
            {
                check_cancel(task.cancel)?;
                output.kept_is_damaged = true;
                output.warnings.push(format!(
                    "nothing is pruned, because a generation to keep is unusable: {}; run gnt-backup verify, and \
                     remove the damaged generations", error_chain(&error)));
            }
            Ok(output)
        }
        BackupCall::Prune { directory, names } => {
            prune::prune(&on.backup_path(*directory), names, &|| check_cancel(task.cancel)).map(done)
        }
        BackupCall::Remote { remote, task: what } => offsite::tasks::perform(on, remote, what, task),
        BackupCall::AwaitAgent { instance, timeout_ms } => {
            drill::await_agent(on, *instance, *timeout_ms, task.cancel)
        }
        BackupCall::DropLogs { instance } => Ok(on.hypervisors.remove_logs(*instance).map(done)?),
        BackupCall::StageUpdate { copy, remote, snapshot, updates } => {
            standby::stage(on, copy, (remote, snapshot), updates, task).map(done)
        }
        BackupCall::SettleStandby { copy } => standby::settle(on, copy, task),
        BackupCall::ForgetStandby { instance, generation } => {
            standby::forget(on, *instance, *generation, task).map(done)
        }
        BackupCall::Verify { directory, names } => {
            generations::verify(&Directory::own(&on.backup_path(*directory))?, names, task).map(done)
        }
    }
}
