//! The task that records changes of the guests' status. The last status is stored with its event, so a new master
//! reports what changed while there was none.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use muster_core::{model::Cluster, status::InstanceStatus};
use muster_host::{lock, tasks};
use tokio::{
    task::block_in_place,
    time::{Instant, sleep, timeout},
};
use tonic::Status;
use uuid::Uuid;

use super::snapshot::Inputs;
use crate::{
    leader::{
        events::event_log, guests::running_guests::RunningGuests, health::checks::Busy, state::LeaderState,
    },
    store::{
        Batch,
        audit::Ring,
        encode,
        event::{Event, GuestStatus},
        keys,
    },
};

const TICK: Duration = Duration::from_secs(1);
const PAUSE_PER_PASS_TIME: u32 = 30;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A report can lag behind a commit, and a connection can be renewed. A bad status counts once it has lasted so long.
const CONFIRM: Duration = Duration::from_secs(2);
/// Bounds one commit.
const EVENTS_MAX: usize = 1_000;

pub(crate) async fn run_guest_events(term: Arc<LeaderState>) {
    let mut reports = term.handle.nodes.guest_changes();
    let (mut seen, mut unconfirmed) = (Inputs::default(), HashMap::new());
    loop {
        tasks::pass();
        drop(timeout(TICK, reports.changed()).await);
        let Some(cluster) = term.handle.view.cluster() else { continue };
        let (inputs, begun) = (Inputs::of(&term.handle, &cluster), Instant::now());
        if inputs == seen && unconfirmed.is_empty() {
            continue;
        }
        seen = inputs;
        let changes = block_in_place(|| changes(&term, &cluster, &mut unconfirmed));
        let pause = (begun.elapsed() * PAUSE_PER_PASS_TIME).clamp(PAUSE_MIN, PAUSE_MAX);
        for part in changes.chunks(EVENTS_MAX) {
            if let Err(error) = record(&term, cluster.uuid, part).await {
                tracing::debug!(%error, "could not record the status of guests");
            }
        }
        sleep(pause).await;
    }
}

fn changes(
    term: &LeaderState,
    cluster: &Cluster,
    unconfirmed: &mut HashMap<Uuid, Instant>,
) -> Vec<(Uuid, GuestStatus)> {
    let nodes = &term.handle.nodes;
    let (busy, running) = (Busy::begin(&term.handle.view), RunningGuests::new(&term.handle, cluster));
    let (known, before, now) = (lock(&term.problems.guests), std::mem::take(unconfirmed), Instant::now());
    let mut changes = Vec::new();
    for instance in cluster.instances.values() {
        let (status, name, node) =
            (running.status(cluster, instance), instance.name.as_str(), &instance.primary);
        let current = (status.as_str(), name, node.as_str(), instance.project);
        if known
            .get(&instance.uuid)
            .is_some_and(|it| (&*it.status, &*it.name, &*it.node, it.project) == current)
        {
            continue;
        }
        let (is_in_flux, wait) = match status {
            InstanceStatus::Running
            | InstanceStatus::AdminDown
            | InstanceStatus::AdminOffline
            | InstanceStatus::Crashed
            | InstanceStatus::NodeOffline => (false, Duration::ZERO),
            // A new master has not tried every node yet.
            InstanceStatus::NodeDown => (nodes.not_reached(node).is_none(), CONFIRM),
            InstanceStatus::Paused
            | InstanceStatus::UserDown
            | InstanceStatus::ErrorUp
            | InstanceStatus::ErrorDown
            | InstanceStatus::WrongNode => (busy.has_instance(instance), CONFIRM),
        };
        let since = before.get(&instance.uuid).copied().filter(|_| !is_in_flux).unwrap_or(now);
        if now - since < wait {
            unconfirmed.insert(instance.uuid, since);
        } else {
            let (name, node, status) = (name.to_owned(), node.to_string(), status.to_string());
            changes.push((instance.uuid, GuestStatus { name, project: instance.project, node, status }));
        }
    }
    let present: HashSet<Uuid> = cluster.instances.values().map(|it| it.uuid).collect();
    let removed = known.iter().filter(|(uuid, _)| !present.contains(uuid));
    // They come first, because a new instance can have the same name.
    removed
        .map(|(uuid, it)| (*uuid, GuestStatus { status: String::new(), ..it.clone() }))
        .chain(changes)
        .collect()
}

async fn record(term: &LeaderState, cluster: Uuid, changes: &[(Uuid, GuestStatus)]) -> Result<(), Status> {
    let (mut batch, mut events) = (Batch::default(), Vec::new());
    for change @ (uuid, now) in changes {
        let key = format!("{}{uuid}", keys::GUEST_STATUS);
        if now.status.is_empty() {
            batch.delete(key)
        } else {
            batch.put(key, encode(change))
        }
        let before = lock(&term.problems.guests).get(uuid).cloned().unwrap_or_default();
        let has_moved = !before.status.is_empty() && before.project != now.project;
        let left = has_moved.then(|| GuestStatus { status: String::new(), ..before.clone() });
        let (previous_node, previous_status) = (before.node, before.status);
        events.push((
            Ring::Guests,
            Event::Guest { uuid: *uuid, now: now.clone(), previous_node, previous_status, left },
        ));
    }
    event_log::record(&term.handle, cluster, batch, events).await?;
    let mut known = lock(&term.problems.guests);
    for (uuid, now) in changes {
        if now.status.is_empty() {
            known.remove(uuid)
        } else {
            known.insert(*uuid, now.clone())
        };
    }
    Ok(())
}
