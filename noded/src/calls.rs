//! The calls of the node service: parsed from the wire and executed by the backends.
//!
//! Every call may arrive twice and is executed again after a crash in the middle of it, so each must reach the same
//! state from whatever a failed attempt left (the traits in `hypervisor` and `storage` describe how).

mod migration;
mod trash;

use std::{error::Error, sync::Arc, time::Duration};

use muster_core::{
    calls::{MirrorCall, NodeCall, OsContext, Output},
    devices::PoolName,
    model::backup::manifest,
    names::InstanceName,
    os_image::OsImage,
    spec::{DiskSpec, GuestSpec},
    storage::VolumeRef,
};
use muster_host::{error_chain, wall_clock_ms};
use muster_proto::v1;
use tokio::runtime::Handle;
use tonic::Status;
use uuid::Uuid;

use crate::{
    backup,
    cancel::Cancel,
    ganeti,
    hypervisor::{GuestEnd, HypervisorKind, MirrorTarget, Mirrors, StartRequest, Stopped},
    network::add_deferred_routes,
    node::{Node, volume_calls},
    os::OsError,
    share::{ShareProbe, wait_for_locks},
    storage::{PoolSet, Task},
};

fn invalid(text: impl Into<String>) -> Status {
    Status::invalid_argument(text)
}

/// Parses a uuid, in the one spelling that also names files.
pub(crate) fn uuid(what: &str, text: &str) -> Result<Uuid, Status> {
    crate::storage::file_uuid(text).ok_or_else(|| invalid(format!("{what} {text:?} is not a uuid")))
}

/// Checks a call from the wire.
pub(crate) fn parse(wire: Option<v1::NodeCall>) -> Result<NodeCall, Status> {
    let call = NodeCall::try_from(wire.ok_or_else(|| invalid("the call is missing"))?)?;
    if let NodeCall::ExportPublish { manifest, .. } = &call {
        check_manifest(manifest)?;
    }
    Ok(call)
}

/// Carries a call out; gives its output, or why it failed in words. Blocks; what may take long tells how far it is, and ends
/// soon after it was cancelled.
pub(crate) fn perform(
    call: &NodeCall,
    on: &Arc<Node>,
    job: u64,
    pools: &PoolSet,
    task: Task<'_>,
) -> Result<Output, String> {
    volume_calls::with_volumes(call, on, pools, || dispatch(call, on, job, pools, task))
}

fn capture_image(
    on: &Node,
    instance: Uuid,
    disk: &VolumeRef,
    image: &OsImage,
    task: Task<'_>,
) -> Result<Output, String> {
    if on.hypervisors.is_up(instance) {
        return Err(
            "its guest is running although the instance is marked down: shut it down again".to_owned()
        );
    }
    let volume = on.disks.of_volume(disk).map_err(|error| error_chain(&error))?;
    let content = on.oses.images.capture(&volume, image, task).map_err(|error| error_chain(&error))?;
    Ok(Output { captured: Some(Box::new(content)), ..Output::default() })
}

#[expect(clippy::too_many_lines, reason = "an arm for each call")]
fn dispatch(
    call: &NodeCall,
    on: &Arc<Node>,
    job: u64,
    pools: &PoolSet,
    task: Task<'_>,
) -> Result<Output, String> {
    let Task { tell, cancel, .. } = task;
    match call {
        NodeCall::DiskCreate { size_mib, .. } => create(on, &call.volumes()[0], *size_mib, task),
        NodeCall::DiskRemove { disk } => remove(on, disk),
        NodeCall::Volume(call) => {
            volume_calls::perform(call, on, pools, task).map_err(|error| error_chain(&*error))
        }
        // A guest that is gone has no devices to change. Its next start follows the configuration.
        NodeCall::DiskOpen { instance, disk, .. } => {
            let Some(hypervisor) = on.hypervisors.of_guest(*instance) else { return Ok(Output::default()) };
            done(hypervisor.open_disk(*instance, disk))
                .map_err(|error| explain_share(on, [&disk.volume.pool], error))?;
            done(volume_calls::record_clients(on, *instance, [&disk.volume]))
        }
        NodeCall::DiskClose { instance, disk, .. } => match on.hypervisors.of_guest(*instance) {
            Some(hypervisor) => done(hypervisor.close_disk(*instance, *disk)),
            None => Ok(Output::default()),
        },
        NodeCall::Hotplug { instance, change, .. } => match on.hypervisors.of_guest(*instance) {
            Some(hypervisor) => done(hypervisor.hotplug(*instance, change, cancel)),
            None => Ok(Output::default()),
        },
        NodeCall::GuestStart { guest, force, paused, lock_wait_ms } => {
            // A guest that is up here holds the locks itself.
            if !on.hypervisors.is_up(guest.uuid) {
                wait_for_locks(&on.disks, guest, Duration::from_millis(*lock_wait_ms), tell, cancel)?;
            }
            start(on, guest, *force, *paused, cancel)
        }
        NodeCall::GuestResume { instance, .. } => resume(on, *instance, cancel),
        NodeCall::GuestStop { instance, name, timeout_ms, never_forces } => {
            if *never_forces {
                shut_down(on, *instance, *timeout_ms, cancel)?;
            }
            stop(on, *instance, name, *timeout_ms, cancel)
        }
        NodeCall::GuestReboot { instance, name, timeout_ms } => {
            reboot(on, *instance, name, *timeout_ms, cancel)
        }
        NodeCall::OsCreate { guest, reinstall, context } => install(on, guest, context, *reinstall, task),
        NodeCall::OsRename { guest, old_name, context } => {
            prepare_writes(on, guest)?;
            let renamed = on.oses.rename(guest, context, old_name, &on.disks, cancel);
            renamed.map(warned).map_err(|error| error_chain(&error))
        }
        NodeCall::OsVerify { os, params, context } => {
            let verified = on.oses.definitions.verify(os, params, context, cancel);
            verified.map(warned).map_err(|error| error_chain(&error))
        }
        NodeCall::ImagePublish { upload, image } => done(on.oses.images.publish(*upload, image, cancel)),
        NodeCall::ImageCapture { instance, disk, image } => capture_image(on, *instance, disk, image, task),
        NodeCall::ImageRemove { image } => done(on.oses.images.remove(*image)),
        NodeCall::DiskAbsent { disk } => done(on.disks.of_volume(disk).and_then(|it| it.check_absent())),
        NodeCall::DiskPresent { disk, expected } => {
            done(on.disks.of_volume(disk).and_then(|it| it.check_holds(expected.map_or(0, |it| it.size_mib))))
        }
        NodeCall::DiskResize { disk, size_mib } => {
            done(on.serving.release(&[disk.name]))?;
            done(on.disks.resize(disk, *size_mib, task))
        }
        NodeCall::ExportStage { export } => done(on.exports.stage(*export)),
        NodeCall::ExportPublish { export, manifest } => publish_export(on, *export, manifest, task),
        NodeCall::ExportRemove { export } => done(on.exports.remove(*export)),
        NodeCall::ExportCheck { export } => done(on.exports.check(*export, task.bandwidth, tell, cancel)),
        NodeCall::DisksSnapshot { instance, disks, .. } => {
            done(backup::copy_for_export(on, job, *instance, disks, task))
        }
        NodeCall::Backup(call) => backup::calls::perform(call, on, job, task).map_err(|it| error_chain(&it)),
        NodeCall::Ganeti(call) => ganeti::perform(call, on, task).map(warned).map_err(|it| error_chain(&*it)),
        NodeCall::Trash(call) => {
            trash::perform(call, on, pools).map(|()| Output::default()).map_err(|it| error_chain(&*it))
        }
        NodeCall::Mirror(call) => mirror(on, call, task),
        NodeCall::Migration(call) => migration::perform(call, on, task),
    }
}

fn publish_export(on: &Node, export: Uuid, manifest: &str, task: Task<'_>) -> Result<Output, String> {
    let path =
        on.exports.publish(export, manifest, task.tell, task.cancel).map_err(|error| error_chain(&error))?;
    let empty_disks = backup::empty_images(&path).map_err(|error| error_chain(&error))?;
    Ok(Output { path: Some(path.display().to_string()), empty_disks, ..Output::default() })
}

fn reboot(
    on: &Node,
    instance: Uuid,
    name: &InstanceName,
    timeout_ms: u64,
    cancel: &Cancel,
) -> Result<Output, String> {
    may_resume(on, instance)?;
    let hypervisor = on.hypervisors.require_guest(instance).map_err(|error| error_chain(&error))?;
    let rebooted = hypervisor.reboot(instance, Duration::from_millis(timeout_ms), cancel);
    let was_clean = rebooted.map_err(|error| error_chain(&error))?;
    if was_clean || timeout_ms == 0 {
        return Ok(Output::default());
    }
    Ok(warned(vec![format!("{name} did not shut down, and was reset")]))
}

fn shut_down(on: &Node, instance: Uuid, timeout_ms: u64, cancel: &Cancel) -> Result<(), String> {
    let Some(hypervisor) = on.hypervisors.of_guest(instance) else { return Ok(()) };
    hypervisor
        .shut_down(instance, Duration::from_millis(timeout_ms), cancel)
        .map_err(|error| error_chain(&error))
}

/// Stops a guest. One that is gone counts as stopped, because undos and repeats rely on that.
fn stop(
    on: &Node,
    instance: Uuid,
    name: &InstanceName,
    timeout_ms: u64,
    cancel: &Cancel,
) -> Result<Output, String> {
    let Some(hypervisor) = on.hypervisors.of_guest(instance) else { return Ok(Output::default()) };
    let stopped = hypervisor.stop(instance, Duration::from_millis(timeout_ms), cancel);
    let Stopped { end, mut warnings } = stopped.map_err(|error| error_chain(&error))?;
    // Without a timeout, the plan has asked for force.
    if end == GuestEnd::Forced && timeout_ms > 0 {
        warnings.push(format!("{name} did not shut down, and was forced off"));
    }
    let is_clean_stop = (end != GuestEnd::Absent).then_some(end == GuestEnd::ShutDown);
    Ok(Output { is_clean_stop, ..warned(warnings) })
}

/// Fills a guest's disks with a new system, or from the dumps of a Ganeti export.
fn install(
    on: &Node,
    guest: &GuestSpec,
    context: &OsContext,
    reinstall: bool,
    task: Task<'_>,
) -> Result<Output, String> {
    prepare_writes(on, guest)?;
    let Some(dumps) = &context.dumps else {
        return on.oses.create(guest, context, reinstall, &on.disks, task).map(warned);
    };
    let files = backup::external::open_dumps(dumps).map_err(|error| error_chain(&error))?;
    let imported = on.oses.definitions.import(guest, context, &files, &on.disks, task.cancel);
    imported.map(warned).map_err(|error| error_chain(&error))
}

fn create(on: &Node, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<Output, String> {
    let created = on.disks.exactly(volume).and_then(|volume| volume.create(size_mib, task));
    created.map(warned).map_err(|error| explain_share(on, [&volume.pool], error_chain(&error)))
}

fn mirror(
    on: &Node,
    call: &MirrorCall,
    Task { tell, cancel, bandwidth }: Task<'_>,
) -> Result<Output, String> {
    match call {
        MirrorCall::Serve { copies, peer, listen, write_back, guard, resync, .. } => {
            let disks: Vec<Uuid> = copies.iter().map(|(copy, _)| *copy).collect();
            mirroring(on)?.forget_copies_of(&disks).map_err(|error| error_chain(&error))?;
            let ports = on
                .serving
                .serve(copies, write_back, peer.as_str(), *listen, *guard)
                .map_err(|error| error_chain(&error))?;
            let checksums = resync.then_some((peer.as_str(), *listen));
            let offers = disks
                .into_iter()
                .filter_map(|copy| Some((copy, on.serving.offer(copy, checksums)?)))
                .collect();
            Ok(Output { ports, offers, ..Output::default() })
        }
        MirrorCall::Revoke { copies, peer } => {
            let mirrors = on.serving.revoke(copies, peer.as_str()).map_err(|error| error_chain(&error))?;
            Ok(Output { mirrors, ..Output::default() })
        }
        MirrorCall::Release { copies } => done(on.serving.release(copies)),
        MirrorCall::Clean { instance, copies } => {
            let same = mirroring(on)?.clean(*instance, copies).map_err(|error| error_chain(&error))?;
            Ok(Output { same: same.into_keys().collect(), ..Output::default() })
        }
        MirrorCall::Trust { instance, copies, disks } => done(mirroring(on)?.trust(*instance, copies, disks)),
        MirrorCall::Start { instance, peer, address, mirrors, sync, wait, guard, .. } => {
            // The guest is this node's for good: that its disks once had all of another one's writes says nothing any more.
            let disks: Vec<Uuid> = mirrors.iter().map(|link| link.disk).collect();
            on.serving.release(&disks).map_err(|error| error_chain(&error))?;
            let target = MirrorTarget {
                peer: peer.to_string(),
                address: *address,
                links: mirrors.clone(),
                sync: *sync,
                wait: *wait,
                guard: *guard,
                bandwidth,
            };
            done(mirroring(on)?.mirror(*instance, &target, tell, cancel))
        }
        MirrorCall::Stop { instance, copies } => done(mirroring(on)?.end_mirrors(*instance, copies)),
        MirrorCall::Await { instance, peer, copies } => {
            done(mirroring(on)?.await_sync(*instance, (peer.as_str(), copies), tell, cancel))
        }
        MirrorCall::Check { instance, copies } => {
            let mirrors = mirroring(on)?.mirrors_of(*instance, copies);
            Ok(Output { mirrors, ..Output::default() })
        }
        MirrorCall::Served { copies, peer } => {
            let mirrors = on.serving.serves(copies, peer.as_str()).map_err(|error| error_chain(&error))?;
            Ok(Output { mirrors, ..Output::default() })
        }
    }
}

fn remove(on: &Node, volume: &VolumeRef) -> Result<Output, String> {
    // Unlinking a file does not disturb its user, but taking away a device does.
    if volume.info.is_some() && on.hypervisors.has_open(volume.name) == Some(true) {
        return Err(format!("a guest still has volume {} open", volume.id()));
    }
    done(on.take_out_of_use(volume.name))?;
    on.disks
        .of_volume(volume)
        .and_then(|volume| volume.remove())
        .map(warned)
        .map_err(|error| error_chain(&error))
}

fn warned(warnings: Vec<String>) -> Output {
    Output { warnings, ..Output::default() }
}

fn done(result: Result<(), impl Error>) -> Result<Output, String> {
    result.map(|()| Output::default()).map_err(|error| error_chain(&error))
}

/// Starts a guest; what it boots is looked up here, in this node's own OS definitions.
fn start(on: &Node, guest: &GuestSpec, force: bool, paused: bool, cancel: &Cancel) -> Result<Output, String> {
    let boot = match guest.hypervisor.boots() {
        true => on.oses.boot(guest, force).map_err(|error| error_chain(&error))?,
        false => None,
    };
    // What were copies for another node's guest are this one's disks now.
    let disks: Vec<Uuid> = guest.disks.iter().map(|disk| disk.volume.name).collect();
    on.serving.hand_over(&disks).map_err(|error| error_chain(&error))?;
    if !paused {
        mark_copies_stale(on, guest.uuid)?;
    }
    let (hypervisor, was_up) = (on.hypervisors.of_kind(guest.hypervisor), on.hypervisors.is_up(guest.uuid));
    let fences = guest.disks.iter().any(|disk| disk.volume.kind().fences);
    let request = StartRequest { guest: guest.clone(), boot, paused: paused || fences };
    done(hypervisor.start(&request, cancel))
        .map_err(|error| explain_share(on, pools(&guest.disks), error))?;
    let recorded = volume_calls::record_clients(on, guest.uuid, guest.disks.iter().map(|disk| &disk.volume));
    if recorded.is_err() && !was_up {
        done(hypervisor.stop(guest.uuid, Duration::ZERO, cancel).map(drop))?;
    }
    done(recorded)?;
    if fences && !paused { resume(on, guest.uuid, cancel) } else { Ok(Output::default()) }
}

fn pools(disks: &[DiskSpec]) -> impl Iterator<Item = &PoolName> {
    disks.iter().map(|disk| &disk.volume.pool)
}

/// Extends the error of a call that used these pools, if one is the shared directory and guests cannot use that.
fn explain_share<'a>(on: &Node, pools: impl IntoIterator<Item = &'a PoolName>, error: String) -> String {
    let is_shared = pools.into_iter().any(|pool| *pool == PoolName::SHARED_FILE);
    match on.share.as_ref().filter(|_| is_shared).and_then(ShareProbe::access_problem) {
        Some(problem) => format!("{error}; {problem}"),
        None => error,
    }
}

/// Resumes a guest, and routes its addresses to it if it has arrived by migration.
fn resume(on: &Node, instance: Uuid, cancel: &Cancel) -> Result<Output, String> {
    // Replicas that are being mirrored by now stay in sync.
    mark_copies_stale(on, instance)?;
    let hypervisor = on.hypervisors.require_guest(instance).map_err(|error| error_chain(&error))?;
    let arrived_at_ms = hypervisor.moves().ok().and_then(|moves| moves.arrived_at_ms(instance));
    hypervisor.resume(instance, cancel).map_err(|error| error_chain(&error))?;
    let paused_ms = arrived_at_ms.and_then(|since| wall_clock_ms().checked_sub(since));
    let guests = match hypervisor.kind() {
        HypervisorKind::Fake => Vec::new(),
        HypervisorKind::Qemu => hypervisor.states().unwrap_or_default(),
    };
    let spec = guests.into_iter().find(|guest| guest.instance == instance).and_then(|guest| guest.spec);
    // These are only warnings: the guest runs here now, and the migration cannot be undone.
    let failures =
        spec.map(|spec| Handle::current().block_on(add_deferred_routes(&spec))).unwrap_or_default();
    Ok(Output {
        warnings: failures.iter().map(|error| error_chain(error)).collect(),
        paused_ms,
        ..Output::default()
    })
}

/// A guest's disks are about to be written to: they are not the same as their copies any more.
fn mark_copies_stale(on: &Node, instance: Uuid) -> Result<(), String> {
    mirroring(on)?.mark_copies_stale(instance).map_err(|error| error_chain(&error))
}

/// Prepares for a call that resumes a guest if it is paused.
fn may_resume(on: &Node, instance: Uuid) -> Result<(), String> {
    if on.hypervisors.is_up(instance) { mark_copies_stale(on, instance) } else { Ok(()) }
}

fn mirroring(on: &Node) -> Result<&dyn Mirrors, String> {
    on.hypervisors.mirrors().map_err(|error| error_chain(&error))
}

/// Prepares for an installer's writes to the disks of a guest, which must be down.
fn prepare_writes(on: &Node, guest: &GuestSpec) -> Result<(), String> {
    if on.hypervisors.is_up(guest.uuid) {
        return Err(OsError::Runs(guest.name.to_string()).to_string());
    }
    let disks = Vec::from_iter(guest.disks.iter().map(|disk| disk.volume.name));
    done(disks.iter().try_for_each(|disk| on.serving.discard(*disk)))?;
    done(mirroring(on)?.forget_bitmaps_of(&disks))?;
    mark_copies_stale(on, guest.uuid)
}

fn check_manifest(text: &str) -> Result<(), Status> {
    if text.len() > manifest::BYTES_MAX {
        return Err(invalid("the manifest is longer than 1 MiB"));
    }
    let checked: Result<serde_json::Value, _> = serde_json::from_str(text);
    checked.map(drop).map_err(|error| invalid(format!("the manifest is not JSON: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_call_is_refused() {
        use v1::node_call::Call;
        let call = |call| parse(Some(v1::NodeCall { call: Some(call) }));
        let some = "00000000-0000-0000-0000-000000000001".to_owned();
        assert!(call(Call::DiskRemove(v1::DiskRemove { disk_uuid: some.clone(), volume: None })).is_ok());
        for wrong in [
            Call::DiskRemove(v1::DiskRemove { disk_uuid: String::new(), volume: None }),
            Call::DiskRemove(v1::DiskRemove { disk_uuid: "../x".to_owned(), volume: None }),
            Call::GuestStart(v1::GuestStart::default()),
            Call::GuestStart(v1::GuestStart {
                guest: Some(v1::Guest { instance_uuid: some.clone(), ..v1::Guest::default() }),
                force: true,
                ..v1::GuestStart::default()
            }),
            Call::GuestStart(v1::GuestStart {
                guest: Some(v1::Guest {
                    instance_uuid: some.clone(),
                    name: "web1".to_owned(),
                    os: "../none".to_owned(),
                    hypervisor: "fake".to_owned(),
                    ..v1::Guest::default()
                }),
                force: true,
                ..v1::GuestStart::default()
            }),
            Call::ExportPublish(v1::ExportPublish { export_uuid: some, manifest: "{".to_owned() }),
        ] {
            let status = call(wrong.clone()).unwrap_err();
            assert_eq!(status.code(), tonic::Code::InvalidArgument, "{wrong:?}");
        }
        assert!(parse(None).is_err());
    }
}
