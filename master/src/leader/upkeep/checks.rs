//! Submits the scheduled checks of backups, remotes and the site, one at a time on each node, and records how they end.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{engine::Job, model::Cluster, upkeep::Check};
use muster_host::{tasks, wall_clock_ms};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::submit::{is_held, is_reachable, submit};
use crate::leader::{reconcile::Submitter, state::LeaderState};

const PERIOD: Duration = Duration::from_secs(2);
const PERIOD_MAX: Duration = Duration::from_secs(60);

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    let (mut submitter, mut period, mut seen) = (Submitter::default(), PERIOD, Seen::default());
    loop {
        tasks::idle(sleep(period)).await;
        // First, so that a check which ends meanwhile is either among these or gets recorded.
        let next_job = term.handle.view.queue_rules().next_job;
        let unfinished = Vec::from_iter(term.handle.view.jobs().into_iter().map(|view| view.job));
        let Some(cluster) = term.handle.view.cluster() else { continue };
        if let Err(status) = seen.record(&term, &cluster, &unfinished, next_job).await {
            tracing::debug!(why = status.message(), "could not record the scheduled checks");
            continue;
        }
        let Some(began_ms) = term.upkeep.calendar.get().began_ms() else { continue };
        let begun = Instant::now();
        let due = term.upkeep.checks.get().due(&cluster, began_ms, wall_clock_ms());
        // In a large cluster this keeps the passes to a five-hundredth of one core.
        period = (begun.elapsed() * 500).clamp(PERIOD, PERIOD_MAX);
        if !due.is_empty() && !is_held(&term, &cluster) {
            start(&term, &cluster, &mut submitter, &unfinished, due).await;
        }
    }
}

/// The finished jobs that this master has looked at: all below a number, and some above.
#[derive(Default)]
struct Seen {
    below: u64,
    above: BTreeSet<u64>,
}

impl Seen {
    async fn record(
        &mut self,
        term: &LeaderState,
        cluster: &Cluster,
        unfinished: &[Arc<Job>],
        next_job: u64,
    ) -> Result<(), Status> {
        let (handle, mut log) = (&term.handle, Arc::unwrap_or_clone(term.upkeep.checks.get()));
        let first = self.below.max(log.next_job);
        let ended = handle.view.find_finished(first.., usize::MAX, |job| {
            Check::is_row(job.row) && !self.above.contains(&job.id)
        });
        let mut jobs = Vec::new();
        for brief in ended.iter().rev() {
            jobs.extend(handle.finished_job(brief.id).await?);
        }
        let open = unfinished.iter().filter(|job| Check::is_row(job.submission.op.row()));
        let below = open.map(|job| job.id()).fold(next_job, u64::min);
        if !jobs.is_empty() || !log.findings(cluster).is_empty() {
            log.record(cluster, jobs.iter().map(|job| &**job));
        }
        if log != *term.upkeep.checks.get() {
            log.next_job = below;
            let stored = term.upkeep.checks.update(handle, |stored| {
                *stored = log;
                Ok(())
            });
            stored.await?;
        }
        self.above.extend(ended.iter().map(|job| job.id));
        self.above.retain(|id| *id >= below);
        self.below = below;
        Ok(())
    }
}

async fn start(
    term: &LeaderState,
    cluster: &Cluster,
    submitter: &mut Submitter,
    unfinished: &[Arc<Job>],
    due: Vec<Check>,
) {
    let rules = term.handle.view.queue_rules();
    let (mut open, mut busy) = (BTreeSet::new(), BTreeSet::new());
    for job in unfinished {
        let Some(check) = Check::of(&job.submission.op) else { continue };
        if !rules.is_held(job) {
            busy.insert(check.node(cluster).cloned());
        }
        open.insert(check);
    }
    for check in due {
        let node = check.node(cluster).cloned();
        let can_start = !open.contains(&check)
            && !busy.contains(&node)
            && node.as_ref().is_none_or(|node| is_reachable(term, cluster, node));
        if can_start && submit(term, cluster, submitter, check.op(), check.parameter()).await {
            busy.insert(node);
        }
    }
}
