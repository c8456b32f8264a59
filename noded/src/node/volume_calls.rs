//! Attaches the volumes of every node call and detaches them afterwards, and carries out the calls about volumes.

use std::{error::Error, sync::Weak, time::Duration};

use muster_core::{
    calls::{DiskMove, MigrationCall, MirrorCall, NodeCall, Output, VolumeCall, disk_path_key},
    storage::VolumeRef,
};
use muster_host::{error_chain, tasks};
use tokio::{runtime::Handle, task::spawn_blocking, time::sleep};
use uuid::Uuid;

use super::{burnin_calls, trim_calls};
use crate::{
    disk_data::pattern::Pattern,
    hypervisor::{HypervisorError, MoveEnd},
    node::Node,
    storage::{Access, DiskAddress, PoolQuery, PoolSet, StorageError, Task, Volume},
};

/// The longest that the volumes of a crashed guest stay attached.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);

/// Detaches unused volumes for as long as the node exists.
pub(crate) async fn sweep(node: Weak<Node>) {
    loop {
        tasks::pass();
        sleep(SWEEP_PERIOD).await;
        let Some(node) = node.upgrade() else { return };
        let _failures_are_logged =
            spawn_blocking(move || node.disks.sweep(&|volume| node.uses(volume))).await;
    }
}

/// Runs a call with a lease on its volumes. Only these are detached afterwards, so no other pool can delay it.
pub(crate) fn with_volumes(
    call: &NodeCall,
    on: &Node,
    pools: &PoolSet,
    run: impl FnOnce() -> Result<Output, String>,
) -> Result<Output, String> {
    refuse_during_move(call, on)?;
    let lease = on.disks.lease(pools, &call.volumes()).map_err(|error| error_chain(&error))?;
    let mut used = Vec::from_iter(lease.volumes().iter().map(|volume| volume.reference.name));
    if let NodeCall::GuestStop { instance, .. } = call
        && on.disks.has_attachments()
    {
        let guest = on.hypervisors.states().0.into_iter().find(|guest| guest.instance == *instance);
        used.extend(
            guest
                .iter()
                .flat_map(|guest| &guest.spec)
                .flat_map(|spec| &spec.disks)
                .map(|disk| disk.volume.name),
        );
    }
    let attached = lease.volumes().iter().try_for_each(|volume| attach_early(call, on, volume));
    let mut result = attached.map_err(|error| error_chain(&error)).and_then(|()| run());
    drop(lease);
    let warnings = on.disks.release(&used, &|volume| on.uses(volume));
    if let Ok(output) = &mut result {
        output.warnings.extend(warnings);
    }
    result
}

/// Attaches a volume of the calls that must not do so on demand.
fn attach_early(call: &NodeCall, on: &Node, volume: &Volume) -> Result<(), StorageError> {
    if let NodeCall::Mirror(MirrorCall::Serve { .. }) = call {
        // All replicas of the node would wait for a pool that hangs.
        volume.attach(None)?;
    } else if matches!(call, NodeCall::Migration(MigrationCall::Receive { .. }))
        && !on.serving.is_served(volume.reference.name)
    {
        volume.attach(Some(Access::Shared))?;
    }
    Ok(())
}

/// Refuses to resume or change a guest until the master has said which volumes are its disks.
fn refuse_during_move(call: &NodeCall, on: &Node) -> Result<(), String> {
    let is_safe = matches!(
        call,
        NodeCall::GuestStop { .. } | NodeCall::Mirror(MirrorCall::Stop { .. } | MirrorCall::Check { .. })
    );
    match call.object().filter(|_| !is_safe) {
        Some(guest) if !on.hypervisors.move_targets(guest).is_empty() => {
            Err("a move of its disks has not ended: gnt-cluster verify names the pending step or the job to repair".to_owned())
        }
        Some(_) | None => Ok(()),
    }
}

/// Records the clients through which a guest has just opened volumes, in the pools that fence.
pub(crate) fn record_clients<'a>(
    on: &Node,
    guest: Uuid,
    volumes: impl IntoIterator<Item = &'a VolumeRef>,
) -> Result<(), StorageError> {
    let has_clients = || {
        on.hypervisors.of_guest(guest).is_some_and(|it| it.kind().writes_to_disks())
            && on.hypervisors.is_up(guest)
    };
    volumes
        .into_iter()
        .filter(|it| it.kind().fences && has_clients())
        .try_for_each(|it| on.disks.exactly(it)?.record_clients(&on.name))
}

pub(crate) fn perform(
    call: &VolumeCall,
    on: &Node,
    pools: &PoolSet,
    task: Task<'_>,
) -> Result<Output, Box<dyn Error>> {
    let each = |volumes: &[VolumeRef], action: &dyn Fn(&Volume) -> Result<(), StorageError>| {
        volumes.iter().try_for_each(|volume| action(&on.disks.exactly(volume)?))
    };
    match call {
        VolumeCall::CheckPool { pool } => {
            let query = PoolQuery {
                set: pools.clone(),
                pool: pool.clone(),
                list: false,
                identify: None,
                inspect: Vec::new(),
                limit: Duration::MAX,
            };
            let report = Handle::current().block_on(on.disks.query(query, |_| true))?;
            report.space.and_then(|space| space.full).map_or(Ok(()), Err)?;
        }
        VolumeCall::Adopt { volumes } => each(volumes, &Volume::adopt)?,
        VolumeCall::Disown { volumes } => each(volumes, &Volume::disown)?,
        VolumeCall::Activate { volumes } => {
            refuse_open(on, volumes)?;
            on.hypervisors.mirrors()?.forget_copies_of(&Vec::from_iter(volumes.iter().map(|it| it.name)))?;
            volumes.iter().try_for_each(|volume| on.serving.discard(volume.name))?;
            let output = paths(on, volumes, Volume::activate)?;
            each(volumes, &|volume| volume.record_clients(&on.name))?;
            return Ok(output);
        }
        VolumeCall::Locate { volumes } => return Ok(paths(on, volumes, Volume::address)?),
        VolumeCall::Deactivate { volumes } => {
            refuse_open(on, volumes)?;
            each(volumes, &Volume::deactivate)?;
        }
        VolumeCall::Share { volumes } => each(volumes, &|it| it.attach(Some(Access::Shared)).map(drop))?,
        VolumeCall::Unshare { volumes } => each(volumes, &|it| it.attach(Some(Access::Exclusive)).map(drop))?,
        VolumeCall::Fence { node, volumes } => each(volumes, &|it| it.fence(node.as_str()))?,
        VolumeCall::MoveStart(disks) => match start_move(on, disks, task) {
            Err(error @ HypervisorError::NotRunning(_)) => {
                return Err(format!("{error}: start the instance or shut it down first").into());
            }
            started => started?,
        },
        VolumeCall::Trim { instance, check_only, .. } => {
            return trim_calls::trim(on, *instance, *check_only, task.cancel);
        }
        VolumeCall::VerifyPattern { instance, volume, size_mib, rounds_mib } => {
            burnin_calls::verify(on, volume, *size_mib, &Pattern { instance: *instance, rounds_mib }, task)?;
        }
        VolumeCall::WritePattern { instance, disk, rounds_mib } => {
            return burnin_calls::write(on, *disk, &Pattern { instance: *instance, rounds_mib }, task);
        }
        VolumeCall::MoveCommit(disks) => end_move(on, disks, MoveEnd::Commit)?,
        VolumeCall::MoveAbort(disks) => end_move(on, disks, MoveEnd::Abort)?,
    }
    Ok(Output::default())
}

/// Has a guest copy its disks. Without the guest nothing is copied, and a success would replace them with empty volumes.
fn start_move(on: &Node, disks: &DiskMove, task: Task<'_>) -> Result<(), HypervisorError> {
    let opened = || record_clients(on, disks.instance, disks.volumes.iter().map(|(_, new)| new));
    let moves = on.hypervisors.require_guest(disks.instance)?.disk_moves();
    moves.start_move(disks, &opened, task.bandwidth, task.tell, task.cancel)
}

/// Ends a move. A guest that is gone has closed both the old and the new volumes.
fn end_move(on: &Node, disks: &DiskMove, end: MoveEnd) -> Result<(), HypervisorError> {
    match on.hypervisors.of_guest(disks.instance) {
        Some(hypervisor) => hypervisor.disk_moves().end_move(disks, end),
        None => Ok(()),
    }
}

fn refuse_open(on: &Node, volumes: &[VolumeRef]) -> Result<(), String> {
    let open = volumes.iter().find(|volume| on.hypervisors.has_open(volume.name) == Some(true));
    open.map_or(Ok(()), |volume| {
        Err(format!("a guest has volume {} open: shut the instance down", volume.id()))
    })
}

fn paths(
    on: &Node,
    volumes: &[VolumeRef],
    address: fn(&Volume) -> Result<DiskAddress, StorageError>,
) -> Result<Output, StorageError> {
    let path = |(index, volume)| Ok((disk_path_key(index), address(&on.disks.exactly(volume)?)?.text()));
    Ok(Output {
        result: volumes.iter().enumerate().map(path).collect::<Result<_, StorageError>>()?,
        ..Output::default()
    })
}
