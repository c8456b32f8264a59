//! The loop that submits the jobs of tasks that are due.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{
    backup_health::{
        standbys,
        tasks::{self, BackupTask, Next},
    },
    engine::Job,
    model::{Cluster, backup::Requester},
    offsite::{Cohort, TaskKey, TaskKind},
    ops::Op,
};
use muster_host::{lock, wall_clock_ms};
use tokio::time::sleep;

use super::decide::{Decided, Observed, TaskJob, decide};
use crate::{
    driver::Request,
    leader::{
        backups::records,
        offsite,
        reconcile::{BusyInstances, Submitter, fresh_states, routine},
        state::LeaderState,
    },
};

const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_secs(30);
/// While no backup is due, 20,000 scheduled instances are examined every 20 s.
const IDLE_PERIOD_PER_BACKUP: Duration = Duration::from_millis(1);

/// The tasks of one loop. There are two, because a backup asks its node before it is submitted, and must hold up no upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Schedules,
    Offsite,
}

impl Scope {
    fn of(key: &TaskKey) -> Self {
        if key.kind == TaskKind::Backup { Scope::Schedules } else { Scope::Offsite }
    }

    /// Returns the pause after a pass. In a large cluster it keeps them to a twentieth or a hundredth of one core.
    fn period(self, pass: Duration, all: &[Decided]) -> Duration {
        if self == Scope::Offsite {
            return (pass * 99).clamp(PERIOD, PERIOD_MAX);
        }
        let next_ms = all.iter().filter_map(|it| it.task.due_ms).min().unwrap_or(0);
        let idle = IDLE_PERIOD_PER_BACKUP * u32::try_from(all.len()).unwrap_or(0);
        PERIOD.max(pass * 19).max(idle.min(Duration::from_millis(next_ms.saturating_sub(wall_clock_ms()))))
    }
}

fn unfinished(term: &LeaderState) -> Vec<Arc<Job>> {
    let jobs = term.handle.view.jobs().into_iter().map(|view| view.job);
    jobs.filter(|job| !job.is_unlocked() && !job.submission.dry_run).collect()
}

/// Returns the user whose earlier request an upload repeats.
fn requester<'a>(cluster: &'a Cluster, op: &Op) -> Option<&'a Requester> {
    op.pending_upload(cluster)?.upload_requester()
}

fn request(cluster: &Cluster, key: &TaskKey, next: &Next) -> Request {
    if let Some(Requester { caller, reason }) = requester(cluster, &next.op).cloned() {
        return Request { user: caller.job_user(), caller, ..routine(next.op.clone(), reason) };
    }
    let reason = match &key.schedule {
        Some(name) => format!("backup schedule {name}"),
        None => "it is due: see gnt-backup status".to_owned(),
    };
    routine(next.op.clone(), reason)
}

/// Finds the job of each task. A user's job that is held does not count, unless the task would only repeat it.
fn task_jobs(
    term: &LeaderState,
    cluster: &Cluster,
    scope: Scope,
    all: &[Arc<Job>],
) -> BTreeMap<TaskKey, TaskJob> {
    let rules = term.handle.view.queue_rules();
    let mut jobs = BTreeMap::new();
    for job in all {
        let Some(key) = TaskKey::of(cluster, &job.submission.op).filter(|key| Scope::of(key) == scope) else {
            continue;
        };
        let is_held = rules.is_held(job);
        if !is_held || job.submission.is_automatic() || requester(cluster, &job.submission.op).is_some() {
            jobs.insert(
                key,
                TaskJob { id: job.id(), is_held, batch: job.submission.op.batch().map(|it| it.id) },
            );
        }
    }
    jobs
}

/// Returns the cohorts that have a backup which is due, and likely to succeed soon.
fn awaited(term: &LeaderState, cluster: &Cluster, unfinished: &[Arc<Job>], now_ms: u64) -> BTreeSet<Cohort> {
    let jobs = task_jobs(term, cluster, Scope::Schedules, unfinished);
    let (reachable, rules) = (fresh_states(&term.handle.nodes, cluster), term.handle.view.queue_rules());
    let mut cohorts = BTreeSet::new();
    for task in tasks::scheduled(cluster, now_ms) {
        let (Some(next), None) = (task.next, task.fault) else { continue };
        let is_stuck = jobs.get(&task.key).is_some_and(|job| job.is_held)
            || next.primary.iter().any(|node| !reachable.contains_key(node))
            || rules.obstacle(request(cluster, &task.key, &next)).is_some();
        if !is_stuck {
            cohorts.extend(next.cohort);
        }
    }
    cohorts
}

/// Keeps uploads from waiting for a batch that nothing else will join.
fn limit_waits(all: &mut [BackupTask], awaited: &dyn Fn() -> BTreeSet<Cohort>) {
    let awaited = LazyCell::new(awaited);
    for next in all.iter_mut().filter_map(|task| task.next.as_mut()) {
        next.may_wait = next.may_wait && next.cohort.as_ref().is_some_and(|cohort| awaited.contains(cohort));
    }
}

fn decide_with(term: &LeaderState, cluster: &Cluster, scope: Scope, unfinished: &[Arc<Job>]) -> Vec<Decided> {
    let (handle, now_ms) = (&term.handle, wall_clock_ms());
    let jobs = task_jobs(term, cluster, scope, unfinished);
    let pausing = term.backup_pauses.pausing(cluster, Instant::now());
    let mut all = match scope {
        Scope::Schedules => tasks::scheduled(cluster, now_ms),
        Scope::Offsite => {
            let mut all = tasks::offsite(cluster, now_ms, &jobs.keys().collect());
            all.extend(standbys::tasks(cluster, &lock(&term.polls), now_ms));
            all
        }
    };
    if all.is_empty() {
        return Vec::new();
    }
    let hold = term
        .watcher
        .paused_for()
        .map(|_| "the watcher is paused".to_owned())
        .or_else(|| handle.why_no_jobs());
    let reachable = fresh_states(&handle.nodes, cluster);
    if scope == Scope::Offsite {
        limit_waits(&mut all, &|| awaited(term, cluster, unfinished, now_ms));
    }
    let busy = BusyInstances::observe(&handle.view, |job| job.stage().is_some());
    let rules = handle.view.queue_rules();
    let obstacle = |key: &TaskKey, next: &Next| {
        if hold.is_some() {
            return hold.clone();
        }
        if let Some(node) =
            next.primary.iter().chain([&next.node]).find(|node| !reachable.contains_key(*node))
        {
            return Some(format!("node {node} is offline or unreachable"));
        }
        let holder = busy.conflict(&next.op.locks());
        rules
            .obstacle(request(cluster, key, next))
            .or(holder.map(|job| format!("job {job} holds a lock that it needs")))
    };
    decide(cluster, all, &Observed { jobs: &jobs, pausing: &pausing, obstacle: &obstacle, now_ms })
}

/// Returns the state of every task in a scope.
pub(crate) fn survey(term: &LeaderState, cluster: &Cluster, scope: Scope) -> Vec<Decided> {
    let mut all = decide_with(term, cluster, scope, &unfinished(term));
    all.sort_by(|one, other| {
        (&one.task.instance, &one.task.key).cmp(&(&other.task.instance, &other.task.key))
    });
    all
}

/// Whether the records by which a backup is due are still true, by its node.
async fn is_confirmed(term: &LeaderState, cluster: &Cluster, task: &BackupTask, next: &Next) -> bool {
    if task.key.kind != TaskKind::Backup {
        return true;
    }
    let Some(instance) = task.instance.as_ref().and_then(|name| cluster.instances.get(name)) else {
        return false;
    };
    records::prepare(&term.handle, cluster, &next.node, instance.name.as_str(), None).await;
    term.handle
        .view
        .cluster()
        .is_some_and(|now| now.exports_of(instance, &next.node) == cluster.exports_of(instance, &next.node))
}

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>, scope: Scope) {
    let (mut submitter, mut period) = (Submitter::default(), PERIOD);
    loop {
        muster_host::tasks::pass();
        sleep(period).await;
        // Before the configuration: a job that ends in between has a commit which this pass must not miss.
        let (begun, jobs) = (Instant::now(), unfinished(&term));
        let Some(cluster) = term.handle.view.cluster() else { continue };
        let all = decide_with(&term, &cluster, scope, &jobs);
        period = scope.period(begun.elapsed(), &all);
        if scope == Scope::Offsite {
            offsite::drop_unused_secrets(&term, &cluster, &jobs).await;
        }
        for Decided { task, .. } in all.iter().filter(|it| it.starts) {
            if let Some(next) = &task.next
                && submitter.refusal(Instant::now()).is_none()
                && is_confirmed(&term, &cluster, task, next).await
            {
                submitter.submit(&term.handle, request(&cluster, &task.key, next)).await;
            }
        }
    }
}
