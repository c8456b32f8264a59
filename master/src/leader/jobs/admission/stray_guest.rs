//! Refuses to work on an instance whose guest runs on another node than its primary. A shutdown would leave that guest
//! running, and a backup would read the wrong disks.

use muster_core::{
    calls::{Call, NodeCall},
    names::InstanceName,
    ops::{ObjectKind, Plan},
    refusal::Refusal,
};
use muster_proto::{transport::unmet, v1::RunState};
use tonic::Status;

use super::subject::Subject;
use crate::leader::{cluster_handle::ClusterHandle, guests::stray_guests, reconcile::BusyInstances};

pub(super) async fn check(handle: &ClusterHandle, subject: &Subject<'_>) -> Result<(), Status> {
    let (cluster, op) = (subject.cluster, subject.op);
    let name = InstanceName::parse(&op.target()).ok().filter(|_| op.row().object == ObjectKind::Instance);
    let Some(instance) = name.and_then(|name| cluster.instances.get(&name)) else { return Ok(()) };
    let found = stray_guests::find(
        handle,
        (instance.uuid, instance.generation),
        &instance.primary,
        &[RunState::Running],
        subject.patience,
    );
    let Some(node) = found.await else { return Ok(()) };
    // A job may be moving it there, or have left it there for the next start or repair to stop.
    let is_stop = |call: &Call| matches!(call, Call::Node(on, NodeCall::GuestStop { instance: of, .. }) if *on == node && *of == instance.uuid);
    let is_left = handle
        .view
        .jobs()
        .iter()
        .flat_map(|it| &it.job.failed_undos)
        .any(|it| !it.repaired && is_stop(&it.call));
    let is_moving = BusyInstances::observe(&handle.view, |job| job.stage().is_some())
        .contains(&instance.name)
        || handle.cluster()?.instances.get(&instance.name).is_none_or(|now| now.serial != instance.serial);
    if is_moving || subject.preview.is_err() {
        return Ok(());
    }
    let settles = |call: &Call| {
        is_stop(call) || matches!(call, Call::Node(on, NodeCall::GuestStart { .. }) if *on == node || is_left)
    };
    let is_safe = |plan: &Plan| {
        let mut calls =
            plan.steps.iter().map(|it| &it.call).chain(plan.cleanups.iter().map(|(call, _)| call));
        plan.steps.is_empty() || calls.any(settles)
    };
    if subject.plan().map_or(is_left, is_safe) {
        return Ok(());
    }
    let why = stray_guests::refusal(&node);
    Err(unmet(Refusal::wrong_state(format!(
        "the primary node of {} is {}, but {why}",
        instance.name, instance.primary
    ))))
}
