//! Advances the calendar, archives finished jobs, and deletes the history that has expired.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{engine::JobBrief, model::Cluster};
use muster_host::{error_chain, tasks, wall_clock_ms};
use tokio::{task::spawn_blocking, time::sleep};
use tonic::Status;

use crate::{
    driver::{ArchiveWhich, Command},
    leader::state::LeaderState,
    store::expiry::{self, Limits},
};

/// Also the time that clients of a new master have to repeat their requests, whatever its clock says.
const PERIOD: Duration = Duration::from_secs(3);
/// The store is searched for expired history this often, and when the calendar, the settings or the archive have changed.
const SEARCH_PERIOD: Duration = Duration::from_secs(600);
/// The jobs that one commit archives.
const ARCHIVE_STEP: usize = 1_000;
/// The pause between two commits, in which other jobs have the store.
const STEP_PAUSE: Duration = Duration::from_millis(20);

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    let mut searched = None;
    loop {
        tasks::idle(sleep(PERIOD)).await;
        let Some(cluster) = term.handle.view.cluster() else { continue };
        if term.handle.why_no_jobs().is_some() {
            continue;
        }
        let has_archived = match step_and_archive(&term, &cluster).await {
            Ok(has_archived) => has_archived,
            Err(status) => {
                tracing::debug!(why = status.message(), "could not archive jobs");
                continue;
            }
        };
        let inputs = (term.upkeep.calendar.get().running_ms(), cluster.defaults.upkeep());
        let is_fresh = |(at, seen): &(Instant, _)| *seen == inputs && at.elapsed() < SEARCH_PERIOD;
        if has_archived || !searched.as_ref().is_some_and(is_fresh) {
            if let Err(status) = delete(&term).await {
                tracing::warn!(why = status.message(), "could not delete expired jobs");
            }
            searched = Some((Instant::now(), inputs));
        }
    }
}

/// Returns whether it has archived any job.
async fn step_and_archive(term: &LeaderState, cluster: &Cluster) -> Result<bool, Status> {
    let (handle, upkeep, now_ms) = (&term.handle, cluster.defaults.upkeep(), wall_clock_ms());
    if term.upkeep.calendar.get().is_step_due(now_ms) {
        let next_job = handle.view.queue_rules().next_job;
        let next_entry = handle.view.log().borrow().next_number();
        let stepped = term.upkeep.calendar.update(handle, |calendar| {
            calendar.step(now_ms, next_job, next_entry, upkeep.delete_jobs_after.0);
            Ok(())
        });
        stepped.await?;
    }
    let Some(age_ms) = upkeep.archive_jobs_after.0 else { return Ok(false) };
    // A job from a clock that was far ahead would otherwise stay until that date.
    let is_old = |job: &JobBrief| job.ended_ms.is_some_and(|ms| ms.abs_diff(now_ms) >= age_ms);
    let old =
        Vec::from_iter(handle.view.find_finished(.., usize::MAX, is_old).iter().rev().map(|job| job.id));
    let mut has_archived = false;
    for ids in old.chunks(ARCHIVE_STEP) {
        let answer = handle.ask(|reply| Command::Archive(ArchiveWhich::Ids(ids.to_vec()), reply)).await?;
        has_archived |= !answer.archived.is_empty();
        tasks::idle(sleep(STEP_PAUSE)).await;
    }
    Ok(has_archived)
}

async fn delete(term: &LeaderState) -> Result<(), Status> {
    let (mut next, mut deleted) = (Some(0), 0);
    while let Some(first) = next {
        // At each step, so that an admin can still stop a long deletion.
        let cluster = term.handle.cluster()?;
        let (upkeep, calendar) = (cluster.defaults.upkeep(), term.upkeep.calendar.get());
        let horizon = upkeep.delete_jobs_after.0.and_then(|ms| calendar.horizon(ms, wall_clock_ms()));
        let limits =
            Limits { horizon, bytes_max: upkeep.delete_jobs_above.0.map(|mib| mib.saturating_mul(1 << 20)) };
        if limits.horizon.is_none() && limits.bytes_max.is_none() {
            break;
        }
        term.handle.store_is_written().await?;
        let store = term.store.clone();
        let found = spawn_blocking(move || expiry::expired(&store, limits, first)).await;
        let found = found.map_err(|error| Status::internal(error.to_string()))?;
        let (expired, rest) = found.map_err(|error| Status::data_loss(error_chain(&error)))?;
        if !expired.is_empty() {
            deleted += expired.jobs.len();
            term.handle
                .ask(|reply| Command::Expire(cluster.uuid, expired, Box::new(move || reply(()))))
                .await?;
        }
        next = rest;
        tasks::idle(sleep(STEP_PAUSE)).await;
    }
    if deleted > 0 {
        tracing::info!(deleted, "deleted archived jobs: see the upkeep parameters");
    }
    Ok(())
}
