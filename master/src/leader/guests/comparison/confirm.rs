//! Releases the parts of a restored configuration with which the nodes agree. This is not a job: it changes no instance.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use muster_core::{
    calls::{Call, NodeCall},
    comparison::Verdict,
    engine::{Input, ReplicaLoss, TrashNews},
    model::{Cluster, CopyState, Part, Unconfirmed},
};
use muster_host::tasks;
use tokio::time::sleep;
use tonic::Status;

use super::{Scope, Survey};
use crate::{
    driver::Command,
    leader::{cluster_handle::ClusterHandle, reconcile::fresh_states},
    store::Batch,
};

const PERIOD: Duration = Duration::from_secs(1);
/// The longest pause between two comparisons. They ask every node, and a difference may wait for an admin for days.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Compares until everything is confirmed. Only a new master can find something unconfirmed.
pub(crate) async fn run(handle: ClusterHandle) {
    let (mut compared, mut pause, mut due) = (None, PERIOD, Instant::now());
    while let Some(cluster) = handle.view.cluster().filter(|it| !it.unconfirmed.is_empty()) {
        tasks::pass();
        let reachable = BTreeSet::from_iter(fresh_states(&handle.nodes, &cluster).into_keys());
        let situation = Some((reachable, cluster.unconfirmed.clone()));
        if situation != compared || Instant::now() >= due {
            pause = if situation == compared { (pause * 2).min(PAUSE_MAX) } else { PERIOD };
            if let Err(error) = confirm_now(&handle).await {
                tracing::warn!(error = error.message(), "cannot compare the configuration with the nodes");
            }
            (compared, due) = (situation, Instant::now() + pause);
        }
        sleep(PERIOD).await;
    }
}

/// Compares what is unconfirmed, and returns once the agreeing parts are released.
pub(crate) async fn confirm_now(handle: &ClusterHandle) -> Result<(), Status> {
    if handle.cluster()?.unconfirmed.is_empty() {
        return Ok(());
    }
    let survey = Survey::take(handle, Scope::Unconfirmed).await?;
    let (parts, losses) = agreed(&survey);
    if parts.is_empty() {
        return Ok(());
    }
    tracing::info!(
        instances = parts.instances.len(),
        "the nodes confirm parts of the restored configuration"
    );
    handle.answer(Input::ReplicasLost(losses)).await;
    let mut reused = reused_trash(&survey);
    reused.extend(unrecorded_trash(handle, &survey.cluster, &parts).await);
    handle.answer(Input::Trash(TrashNews { reused, freed: Vec::new() })).await;
    handle.answer(Input::Confirmed(parts)).await;
    handle.ask(|reply| Command::Write(Batch::default(), Box::new(move || reply(())))).await
}

/// Lists the entries of the trash that a lost commit has restored. A volume in the trash has no label, so one that has is in use.
fn reused_trash(Survey { cluster, reports, .. }: &Survey) -> Vec<uuid::Uuid> {
    let mut reused = Vec::new();
    for entry in cluster.trash.values() {
        let is_unconfirmed =
            cluster.deletions_of(entry).any(|(id, _)| cluster.unconfirmed.cleanups.contains(id));
        let is_labelled = |volume: uuid::Uuid| {
            reports
                .answered
                .values()
                .any(|report| report.labels.get(&volume).is_some_and(|label| label.owner.is_some()))
        };
        if is_unconfirmed && entry.disks().any(|disk| is_labelled(disk.volume.name)) {
            reused.push(entry.uuid);
        }
    }
    reused
}

/// Lists the entries of backups and snapshots that their node no longer has in its trash. Their data has no labels, so a lost
/// commit may have restored them.
async fn unrecorded_trash(
    handle: &ClusterHandle,
    cluster: &Cluster,
    released: &Unconfirmed,
) -> Vec<uuid::Uuid> {
    let mut unrecorded = Vec::new();
    for entry in cluster.trash.values().filter(|entry| matches!(entry.part(), None | Some(Part::Snapshot))) {
        if !cluster.deletions_of(entry).any(|(id, _)| released.cleanups.contains(id)) {
            continue;
        }
        let listed = async { handle.nodes.node(&entry.node)?.sync_trash(Vec::new()).await }.await;
        let uuid = entry.uuid.to_string();
        if !listed.is_ok_and(|listed| listed.kept.contains(&uuid) || listed.freed.contains(&uuid)) {
            unrecorded.push(entry.uuid);
        }
    }
    unrecorded
}

fn agreed(survey: &Survey) -> (Unconfirmed, Vec<ReplicaLoss>) {
    let Survey { cluster, reports, backups, .. } = survey;
    let mut held = BTreeSet::from_iter(
        cluster.instances.values().filter(|it| cluster.is_unconfirmed(it)).map(|it| it.uuid),
    );
    let mut losses = Vec::new();
    for (instance, verdict) in survey.verdicts(&[]) {
        let Verdict::Agrees(found) = verdict else { continue };
        held.remove(&instance.uuid);
        let behind = found.instance.replicas().filter(|it| it.state != CopyState::Consistent);
        losses.extend(behind.map(|it| ReplicaLoss::new(instance, it.volume.name, it.state)));
    }
    let mut parts = Unconfirmed { jobs: false, ..Unconfirmed::clone(&cluster.unconfirmed) };
    parts.instances.retain(|it| !held.contains(it));
    parts.backups.retain(|node| {
        !cluster.nodes.contains_key(node)
            || matches!(backups.get(node), Some(Ok(it)) if it.missing.is_empty() && it.unlisted.is_empty())
    });
    parts.cleanups.retain(|id| {
        let Some(Call::Node(node, call)) = cluster.cleanups.get(id).map(|it| &it.call) else { return true };
        let Some(report) = reports.answered.get(node) else { return false };
        let NodeCall::DiskRemove { disk } = call else {
            return !cluster.unconfirmed.backups.contains(node) || parts.backups.contains(node);
        };
        // An instance that the configuration lacks may have adopted a volume of that name since.
        let mut owners = report.labels.values().filter_map(|it| it.owner.as_ref());
        !owners.any(|it| {
            it.volume.id() == disk.id() && (it.volume.name != disk.name || held.contains(&it.instance))
        })
    });
    (parts, losses)
}
