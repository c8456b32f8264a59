//! The loop that submits uploads, drills and upkeep, and notes their failures.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{
    engine::Job,
    model::Cluster,
    ops::{TaskKey, TaskKind},
};
use muster_host::{error_chain, lock, tasks, wall_clock_ms};
use tokio::time::sleep;

use super::{
    decide::{Observed, decide},
    tasks::{Next, Task},
};
use crate::{
    driver::Request,
    leader::{
        backups::{BackupStatus, Failure},
        offsite_attempts::Seen,
        reconcile::{Backoff, BusyInstances, Schedule, Submitter, fresh_states, outcome, routine},
        state::LeaderState,
    },
};

const PERIOD: Duration = Duration::from_secs(1);
/// In a large cluster, a longer period keeps the passes to a hundredth of one core.
const PERIOD_PER_PASS_TIME: u32 = 99;
const RETRIES: Schedule = Schedule { first: Duration::from_secs(15), max: Duration::from_secs(3600) };
/// Every attempt restores all disks.
const DRILL_RETRIES: Schedule =
    Schedule { first: Duration::from_secs(900), max: Duration::from_secs(24 * 3600) };

fn unfinished(term: &LeaderState) -> Vec<Arc<Job>> {
    let jobs = term.handle.view.jobs().into_iter().map(|view| view.job);
    jobs.filter(|job| !job.is_unlocked() && !job.submission.dry_run).collect()
}

fn request(next: &Next) -> Request {
    routine(next.op.clone(), "it is due: see gnt-backup status".to_owned())
}

/// Returns the state of every task.
pub(crate) fn survey(term: &LeaderState, cluster: &Cluster) -> Vec<Task> {
    let (handle, now) = (&term.handle, Instant::now());
    let Seen { jobs: followed, failures } = &mut *lock(&term.offsite.0);
    let has_drills = cluster.backup_schedules.values().any(|it| it.drills.is_some());
    if cluster.offsite.is_empty() && !has_drills && followed.is_empty() && failures.is_empty() {
        return Vec::new();
    }
    let rules = handle.view.queue_rules();
    let keyed = |job: Arc<Job>| {
        let is_held = rules.is_held(&job);
        let key =
            TaskKey::of(cluster, &job.submission.op).filter(|_| !is_held || job.submission.is_automatic());
        Some((key?, (job.id(), is_held)))
    };
    // Before the outcomes: a job that fails in between must not look as if it had never been tried.
    let jobs = &unfinished(term).into_iter().filter_map(keyed).collect();
    followed.retain(|job, key| {
        let Some(ended) = outcome(&handle.view, *job) else { return true };
        let retries = if key.kind == TaskKind::Drill { DRILL_RETRIES } else { RETRIES };
        let backoff = Backoff::after(retries, failures.remove(key).map(|it| it.backoff), now);
        failures.extend(
            ended.err().map(|error| (key.clone(), Failure { error: format!("job {job}: {error}"), backoff })),
        );
        false
    });
    let hold = term
        .watcher
        .paused_for()
        .map(|_| "the watcher is paused".to_owned())
        .or_else(|| handle.why_no_jobs());
    let reachable = fresh_states(&handle.nodes, cluster);
    let busy = BusyInstances::observe(&handle.view, |job| job.stage().is_some());
    let obstacle = &|next: &Next| {
        hold.clone()
            .or_else(|| {
                (!reachable.contains_key(&next.node))
                    .then(|| format!("node {} is offline or unreachable", next.node))
            })
            .or_else(|| rules.obstacle(request(next)))
            .or_else(|| {
                busy.conflict(&next.op.locks()).map(|job| format!("job {job} holds a lock that it needs"))
            })
    };
    let all = decide(cluster, &Observed { jobs, failures, obstacle, now, now_ms: wall_clock_ms() });
    let failed =
        BTreeSet::from_iter(all.iter().filter(|it| it.status == BackupStatus::Failed).map(|it| &it.key));
    failures.retain(|key, _| failed.contains(key));
    all
}

async fn drop_unused_secrets(term: &LeaderState, cluster: &Cluster, jobs: &[Arc<Job>]) {
    let named = jobs.iter().filter_map(|job| job.submission.op.properties().remote_secrets);
    let used = BTreeSet::from_iter(named.chain(cluster.offsite.remotes.values().map(|it| it.secrets_id)));
    if let Err(error) = term.authority.drop_remote_secrets(|id| used.contains(&id), wall_clock_ms()).await {
        tracing::debug!(error = error_chain(&error), "could not drop the unused secrets of remotes yet");
    }
}

/// Runs until it is dropped.
pub(crate) async fn keep(term: Arc<LeaderState>) {
    let (mut submitter, mut period) = (Submitter::default(), PERIOD);
    loop {
        tasks::pass();
        sleep(period).await;
        // Before the configuration: a job that ends in between has a commit which this pass does not see.
        let (begun, jobs) = (Instant::now(), unfinished(&term));
        let Some(cluster) = term.handle.view.cluster() else { continue };
        let running = BTreeSet::from_iter(
            jobs.iter()
                .filter(|it| it.stage().is_some())
                .filter_map(|it| TaskKey::of(&cluster, &it.submission.op)),
        );
        let all = survey(&term, &cluster);
        period = PERIOD.max(begun.elapsed() * PERIOD_PER_PASS_TIME).min(PERIOD * 30);
        drop_unused_secrets(&term, &cluster, &jobs).await;
        for task in all.into_iter().filter(|it| it.starts && !running.contains(&it.key)) {
            if let Some(next) = task.next.filter(|_| submitter.refusal(Instant::now()).is_none())
                && let Some(job) = submitter.submit(&term.handle, request(&next)).await
            {
                lock(&term.offsite.0).jobs.insert(job, task.key);
            }
        }
    }
}
