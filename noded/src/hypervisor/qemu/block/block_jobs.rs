//! Lists, awaits, pauses and ends block jobs. [`wait`] is the only loop that waits for one.

use std::{future::ready, time::Duration};

use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::{
    hypervisor::{
        HypervisorError,
        qemu::guests::guest::{Guest, ask},
    },
    qmp::{
        Qmp,
        command::{self, Command},
        reply::{BlockJob, JobStatus},
    },
};

/// Between two looks at jobs.
pub(crate) const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// Between two looks at a job that is about to pause.
const PAUSE_PERIOD: Duration = Duration::from_millis(10);
/// The time for one request to a busy disk, for which a job waits before it ends.
const REQUEST_LIMIT: Duration = Duration::from_secs(30);
/// The most that one look counts toward a limit. A longer one has waited for a flush.
const LOOK_TIME_MAX: Duration = Duration::from_secs(1);

/// The timeout of a wait.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Limit {
    Total(Duration),
    /// Counts from the jobs' last progress.
    Stall(Duration),
}

/// Lists the jobs whose IDs have a prefix.
pub(crate) async fn list(
    guest: &Guest,
    client: &Qmp,
    prefix: &str,
) -> Result<Vec<BlockJob>, HypervisorError> {
    Ok(with_prefix(ask(guest, client, query()).await?, prefix))
}

fn query() -> Command<Vec<BlockJob>> {
    Command::query("query-block-jobs", Value::Null)
}

fn with_prefix(mut jobs: Vec<BlockJob>, prefix: &str) -> Vec<BlockJob> {
    jobs.retain(|job| job.id.starts_with(prefix));
    jobs
}

/// Returns the bytes that jobs have copied, and their total.
pub(crate) fn progress(jobs: &[BlockJob]) -> (u64, u64) {
    jobs.iter()
        .fold((0, 0), |(done, total), job| (job.offset.saturating_add(done), job.len.saturating_add(total)))
}

/// Passes the jobs whose IDs have a prefix to `check` once in each period, until that returns an outcome.
/// Returns `None` at the limit. When a job ends, QEMU's main loop flushes its disk, which has a limit of its own.
pub(crate) async fn wait<T, F: Future<Output = Option<T>>>(
    guest: &Guest,
    client: &Qmp,
    prefix: &str,
    period: Duration,
    limit: Limit,
    mut check: impl FnMut(Vec<BlockJob>) -> F,
) -> Result<Option<T>, HypervisorError> {
    let (mut since, mut done_before) = (Instant::now(), 0);
    loop {
        let asked = Instant::now();
        let jobs = with_prefix(ask(guest, client, query().awaiting_flush()).await?, prefix);
        since += asked.elapsed().saturating_sub(LOOK_TIME_MAX);
        let ((done, _), waited) = (progress(&jobs), since.elapsed());
        if let Some(outcome) = check(jobs).await {
            return Ok(Some(outcome));
        }
        match limit {
            Limit::Stall(_) if done != done_before => (since, done_before) = (Instant::now(), done),
            Limit::Total(limit) | Limit::Stall(limit) if waited > limit => return Ok(None),
            Limit::Total(_) | Limit::Stall(_) => {}
        }
        sleep(period).await;
    }
}

/// Pauses a job. Returns false if it has ended instead.
pub(crate) async fn pause(guest: &Guest, client: &Qmp, id: &str) -> Result<bool, HypervisorError> {
    let _refused_if_paused_or_ended = client.run(command::job_pause(id)).await;
    let check = |jobs: Vec<BlockJob>| {
        ready(match jobs.first().map(|job| job.status) {
            Some(JobStatus::Paused | JobStatus::Standby) => Some(true),
            Some(JobStatus::Concluded) | None => Some(false),
            Some(_) => None,
        })
    };
    let paused = wait(guest, client, id, PAUSE_PERIOD, Limit::Total(REQUEST_LIMIT), check).await?;
    paused.ok_or_else(|| does_not_stop(guest))
}

fn does_not_stop(guest: &Guest) -> HypervisorError {
    let words = format!("the copy did not stop within {} s", REQUEST_LIMIT.as_secs());
    HypervisorError::Control { instance: guest.instance, words }
}

/// Cancels and dismisses the jobs whose IDs have a prefix. Mirrors among them must have been detached.
pub(crate) async fn end(guest: &Guest, client: &Qmp, prefix: &str) -> Result<(), HypervisorError> {
    let end_each = |jobs: Vec<BlockJob>| async move {
        let mut are_gone = true;
        for job in jobs {
            let is_over = job.status == JobStatus::Concluded;
            let command = if is_over { command::job_dismiss(&job.id) } else { command::job_cancel(&job.id) };
            // One that ends at this moment is seen in the next round.
            are_gone &= client.run(command).await.is_ok() && is_over;
        }
        are_gone.then_some(())
    };
    let ended = wait(guest, client, prefix, LOOK_PERIOD, Limit::Total(REQUEST_LIMIT), end_each).await?;
    ended.ok_or_else(|| does_not_stop(guest))
}
