//! The task that opens and closes problems. A problem's record changes in one commit with its event.

use std::{sync::Arc, time::Duration};

use muster_core::{
    engine::Now,
    model::Cluster,
    problems::{ProblemEvent, Tracker},
};
use muster_host::{tasks, wall_clock_ms};
use tokio::{
    task::block_in_place,
    time::{Instant, sleep},
};
use tonic::Status;

use super::snapshot::{Inputs, snapshot};
use crate::{
    leader::{
        events::{event_log, problems::Snapshot},
        reconcile::millis,
        state::LeaderState,
    },
    store::{Batch, audit::Ring, encode, event::Event, keys},
};

const TICK: Duration = Duration::from_secs(1);
/// The pause after a pass, as a multiple of its time and at most: for an outage or a due event, after another
/// change, and when idle.
const URGENT: (u32, Duration) = (4, Duration::from_secs(3));
const CHANGED: (u32, Duration) = (30, Duration::from_secs(15));
const IDLE: (u32, Duration) = (1_000, Duration::from_secs(30));

pub(crate) async fn run_problems(term: Arc<LeaderState>) {
    let started = Instant::now();
    let now = || Now { wall_ms: wall_clock_ms(), mono_ms: millis(started.elapsed()) };
    let (mut seen, mut passed, mut cost) = (Inputs::default(), started, Duration::ZERO);
    loop {
        tasks::pass();
        sleep(TICK).await;
        let Some(cluster) = term.handle.view.cluster() else { continue };
        if let Err(error) = term.problems.token_use.save(&term.handle, &cluster).await {
            tracing::debug!(%error, "could not record the use of tokens");
        }
        let inputs = Inputs::of(&term.handle, &cluster);
        let (factor, longest) = if inputs.away != seen.away || term.problems.tracker.load().is_due(now()) {
            URGENT
        } else if inputs != seen {
            CHANGED
        } else {
            IDLE
        };
        if passed.elapsed() < longest.min(cost * factor) {
            continue;
        }
        let snapshot = block_in_place(|| snapshot(&term, &cluster));
        (seen, passed, cost) = (inputs, Instant::now(), snapshot.taken.elapsed());
        if let Err(error) = advance(&term, &cluster, snapshot, now()).await {
            tracing::debug!(%error, "could not record problems");
        }
    }
}

async fn advance(term: &LeaderState, cluster: &Cluster, snapshot: Snapshot, now: Now) -> Result<(), Status> {
    let problems = &term.problems;
    let mut tracker = Tracker::clone(&problems.tracker.load());
    let (mut batch, mut events) = (Batch::default(), Vec::new());
    for (event, open) in tracker.advance(&snapshot.survey, &problems.silences.get().all, now) {
        let (key, found) = (format!("{}{}", keys::PROBLEM, open.key), &open.problem.finding);
        if event == ProblemEvent::Closed {
            tracing::info!(code = found.code.as_str(), object = found.object, "a problem has closed");
            batch.delete(key);
        } else {
            tracing::warn!(
                code = found.code.as_str(),
                object = found.object,
                text = found.text,
                "a problem is open"
            );
            batch.put(key, encode(&open));
        }
        events.push((Ring::Problems, Event::Problem(event, Box::new(open.problem))));
    }
    if !events.is_empty() {
        event_log::record(&term.handle, cluster.uuid, batch, events).await?;
    }
    problems.tracker.store(Arc::new(tracker));
    problems.latest.store(Some(Arc::new(snapshot)));
    Ok(())
}
