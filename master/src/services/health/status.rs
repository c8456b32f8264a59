//! The cluster's health, capacity and problems, as one caller may see them.

use std::{
    cmp::Reverse,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::{
    access::Rights,
    certificates::ClientRole,
    model::Cluster,
    problems::{Silence, State},
};
use muster_host::{lock, wall_clock_ms};
use muster_proto::v1::{self, ProblemState};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::silences;
use crate::{
    leader::{
        events::event_log::visible_problem,
        guests::running_guests::RunningGuests,
        health::{checks, monitor::snapshot},
        reconcile::millis,
        state::LeaderState,
    },
    services::{access::ClientRequest, permits::in_turn},
};

/// Up to this many nodes and instances, each request runs the checks itself.
const SMALL_OBJECTS_MAX: usize = 1_000;
/// Advice needs the specification of every guest, which is slow in a larger cluster.
const ADVICE_AGE_MAX: Duration = Duration::from_secs(300);
static REQUESTS: Semaphore = Semaphore::const_new(2);

pub(super) type AdviceCache = Mutex<Option<(Instant, Vec<String>)>>;

fn is_large(cluster: &Cluster) -> bool {
    cluster.nodes.len() + cluster.instances.len() > SMALL_OBJECTS_MAX
}

pub(super) async fn get(
    term: Arc<LeaderState>,
    cache: Arc<AdviceCache>,
    call: Arc<ClientRequest>,
) -> Result<v1::ClusterStatus, Status> {
    let build = move || {
        let cluster = term.handle.cluster()?;
        let advice = if call.is_confined() { Vec::new() } else { advice(&term, &cluster, &cache) };
        Ok(v1::ClusterStatus { advice, ..status(&term, &cluster, &call.who.rights) })
    };
    let built = in_turn(&REQUESTS, async move { spawn_blocking(build).await }).await?;
    built.map_err(|error| Status::internal(error.to_string()))?
}

fn advice(term: &LeaderState, cluster: &Cluster, cache: &AdviceCache) -> Vec<String> {
    let mut cached = lock(cache);
    cached.take_if(|(made, _)| !is_large(cluster) || made.elapsed() > ADVICE_AGE_MAX);
    let make = || (Instant::now(), checks::advice(term, cluster, &RunningGuests::new(&term.handle, cluster)));
    cached.get_or_insert_with(make).1.clone()
}

fn status(term: &LeaderState, cluster: &Cluster, rights: &Rights) -> v1::ClusterStatus {
    // Without a quorum, the monitor waits for its commit and its last snapshot looks healthy.
    let recent =
        term.problems.recent().filter(|_| is_large(cluster) && (term.handle.no_majority)().is_none());
    let snapshot = recent.unwrap_or_else(|| Arc::new(snapshot(term, cluster)));
    let (now_ms, silences) = (wall_clock_ms(), term.problems.silences.get());
    let mut status = v1::ClusterStatus {
        cluster: cluster.name.to_string(),
        master: cluster.master.to_string(),
        age_ms: millis(snapshot.taken.elapsed()),
        ..v1::ClusterStatus::default()
    };
    for (state, problem) in term.problems.tracker.load().list(&snapshot.survey, now_ms) {
        let (state, list) = match state {
            State::Pending => (ProblemState::Pending, &mut status.problems),
            State::Open => (ProblemState::Open, &mut status.problems),
            State::Clearing => (ProblemState::Clearing, &mut status.problems),
            State::Planned => (ProblemState::Planned, &mut status.planned),
        };
        let silenced_until_ms = Silence::until_ms(&silences.all, &problem.finding, now_ms);
        list.extend(
            visible_problem(rights, &problem, state).map(|it| v1::Problem { silenced_until_ms, ..it }),
        );
    }
    let is_quiet = |it: &v1::Problem| it.state() == ProblemState::Clearing || it.silenced_until_ms.is_some();
    status.problems.sort_by_cached_key(|it| {
        let found = it.finding.clone().unwrap_or_default();
        (
            is_quiet(it),
            !found.error,
            Reverse(it.consequences.len()),
            found.object_type == "instance",
            found.object,
        )
    });
    let worst = status.problems.first().filter(|it| !is_quiet(it)).and_then(|it| it.finding.as_ref());
    status.health = worst.map_or("ok", v1::VerifyFinding::severity).to_owned();
    for ((project, name), count) in &snapshot.instances {
        if rights.allow(Some(*project), ClientRole::Reader) {
            *status.instances.entry((*name).to_owned()).or_default() += count;
        }
    }
    if !rights.is_confined() {
        status.capacity = Some(snapshot.capacity);
        let active = silences.all.iter().filter(|it| it.until_ms > now_ms);
        status.silences = active.map(|it| silences::to_wire(cluster, it)).collect();
    }
    status
}
