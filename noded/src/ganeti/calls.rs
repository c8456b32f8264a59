//! Carries out the calls of a move from Ganeti.

use muster_core::{calls::GanetiCall, hypervisor::HypervisorKind, spec::GuestSpec};

use super::{Done, commands::Commands, volumes};
use crate::{
    hypervisor::StartRequest,
    node::{Node, volume_calls::record_clients},
    storage::Task,
};

/// Returns warnings. Blocks.
pub(crate) fn perform(call: &GanetiCall, on: &Node, task: Task<'_>) -> Done<Vec<String>> {
    let commands = |record| Commands { host: &on.ganeti, record, cancel: task.cancel };
    let moves = || on.hypervisors.of_kind(HypervisorKind::Qemu).moves();
    match call {
        GanetiCall::Verify { record, asks_hooks } => commands(record).verify(*asks_hooks)?,
        GanetiCall::Retire { record, timeout_s } => commands(record).retire(*timeout_s)?,
        GanetiCall::Restore { record, start } => commands(record).restore(*start)?,
        GanetiCall::Resync { record } => commands(record).resync()?,
        GanetiCall::Probe { volumes } => volumes.iter().try_for_each(|it| volumes::probe(on, it))?,
        GanetiCall::Take { volumes, in_use } => {
            volumes.iter().try_for_each(|it| volumes::take(on, it, *in_use))?
        }
        GanetiCall::Return { volumes } => volumes.iter().try_for_each(|it| volumes::give_back(on, it))?,
        GanetiCall::Discard { volume } => return Ok(on.disks.exactly(volume)?.remove_foreign()?),
        GanetiCall::Unlink { path } => volumes::unlink(path)?,
        GanetiCall::Receive { guest } => {
            // Without its OS definition, it would not start again.
            let request = StartRequest {
                guest: GuestSpec::clone(guest),
                boot: on.oses.boot(guest, false)?,
                paused: true,
            };
            let warnings =
                moves()?.take_over(&request, &on.ganeti.monitor(&guest.name), task.tell, task.cancel)?;
            record_clients(on, guest.uuid, guest.disks.iter().map(|disk| &disk.volume))?;
            return Ok(warnings);
        }
        GanetiCall::Abort { instance, name } => {
            moves()?.abort_takeover(*instance, &on.ganeti.monitor(name))?
        }
    }
    Ok(Vec::new())
}
