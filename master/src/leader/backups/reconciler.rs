//! The loop that submits scheduled backups, and notes their failures.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::{
    engine::Job,
    model::Cluster,
    ops::{BackupExport, Op},
};
use muster_host::{lock, tasks, wall_clock_ms};
use tokio::time::sleep;

use super::{
    decide::{BackupStatus, Entry, Failure, Key, Observed, decide},
    records,
};
use crate::{
    driver::Request,
    leader::{
        cluster_handle::ClusterHandle,
        reconcile::{Backoff, BusyInstances, Schedule, Submitter, fresh_states, outcome, routine},
        watcher::Watcher,
    },
};

const PERIOD: Duration = Duration::from_secs(1);
/// In a large cluster, a longer period keeps the passes to a twentieth of one core.
const PERIOD_PER_PASS_TIME: u32 = 19;
/// While no backup is due, 20,000 scheduled instances are examined every 20 s.
const IDLE_PERIOD_PER_BACKUP: Duration = Duration::from_millis(1);
/// Every attempt may freeze the guest and read its disks.
const RETRIES: Schedule = Schedule { first: Duration::from_secs(300), max: Duration::from_secs(4 * 3600) };

#[derive(Debug, Default)]
struct Attempts {
    /// The jobs whose outcome has not been seen yet.
    jobs: BTreeMap<Key, u64>,
    failures: BTreeMap<Key, Failure>,
}

#[derive(Debug, Default)]
pub(crate) struct Scheduler(Mutex<Attempts>);

/// Lists the unfinished jobs of schedules, except for users' jobs that are held.
fn unfinished(handle: &ClusterHandle) -> BTreeMap<Key, (u64, bool)> {
    let jobs = handle
        .view
        .jobs()
        .into_iter()
        .map(|view| view.job)
        .filter(|job| !job.is_unlocked() && !job.submission.dry_run);
    let queue_rules = handle.view.queue_rules();
    let cluster = handle.view.cluster();
    let entry = |job: Arc<Job>| {
        let Op::BackupExport(op) = &job.submission.op else { return None };
        let is_held = queue_rules.is_held(&job);
        if is_held && !job.submission.is_automatic() {
            return None;
        }
        let instance = cluster.as_ref()?.instances.get(&op.instance)?;
        Some(((op.schedule.clone()?, instance.uuid), (job.id(), is_held)))
    };
    jobs.filter_map(entry).collect()
}

fn request(cluster: &Cluster, entry: &Entry<'_>) -> Request {
    let export =
        BackupExport::new(entry.instance.name.clone(), cluster.backup_schedules[entry.name].node.clone());
    let op = BackupExport { incremental: true, schedule: Some(entry.name.clone()), ..export };
    routine(op, format!("backup schedule {}", entry.name))
}

impl Scheduler {
    /// Returns the state of every scheduled backup.
    pub(crate) fn survey<'a>(
        &self,
        handle: &ClusterHandle,
        watcher: &Watcher,
        cluster: &'a Cluster,
    ) -> Vec<Entry<'a>> {
        let Attempts { jobs: followed, failures } = &mut *lock(&self.0);
        let (jobs, now) = (unfinished(handle), Instant::now());
        followed.extend(jobs.iter().map(|(key, (job, _))| (key.clone(), *job)));
        followed.retain(|key, job| {
            let ended = outcome(&handle.view, *job).filter(|_| !jobs.contains_key(key));
            if let Some(Err(error)) = &ended {
                let backoff = Backoff::after(RETRIES, failures.get(key).map(|it| it.backoff), now);
                failures.insert(key.clone(), Failure { error: format!("job {job}: {error}"), backoff });
            }
            ended.is_none()
        });
        let paused = watcher.paused_for().map(|_| "the watcher is paused".to_owned());
        let busy = BusyInstances::observe(&handle.view, |job| job.stage().is_some());
        let queue_rules = handle.view.queue_rules();
        let queue_obstacle = |entry: &Entry<'_>| {
            let request = request(cluster, entry);
            let holder = busy.conflict(&request.op.locks());
            queue_rules
                .obstacle(request)
                .or_else(|| holder.map(|job| format!("job {job} locks the instance or its backups")))
        };
        let observed = Observed {
            jobs,
            failures,
            queue_obstacle: &queue_obstacle,
            reachable: fresh_states(&handle.nodes, cluster).into_keys().collect(),
            hold: paused.or_else(|| handle.why_no_jobs()),
            now,
            now_ms: wall_clock_ms(),
        };
        decide(cluster, &observed)
    }
}

/// Returns the request for a backup that is due, unless the records by which it is due turn out to be outdated.
async fn checked_request(handle: &ClusterHandle, cluster: &Cluster, entry: &Entry<'_>) -> Option<Request> {
    let (instance, node) = (entry.instance, &cluster.backup_schedules[entry.name].node);
    records::prepare(handle, cluster, node, instance.name.as_str(), None).await;
    (handle.view.cluster()?.exports_of(instance, node) == cluster.exports_of(instance, node))
        .then(|| request(cluster, entry))
}

/// Runs until it is dropped.
pub(crate) async fn keep(scheduler: Arc<Scheduler>, watcher: Arc<Watcher>, handle: ClusterHandle) {
    let (mut submitter, mut period) = (Submitter::default(), PERIOD);
    loop {
        tasks::pass();
        sleep(period).await;
        // Before the configuration: a job that ends in between has a generation which this pass does not see.
        let (begun, running) = (Instant::now(), unfinished(&handle));
        let Some(cluster) = handle.view.cluster().filter(|cluster| !cluster.backup_schedules.is_empty())
        else {
            *lock(&scheduler.0) = Attempts::default();
            continue;
        };
        let entries = scheduler.survey(&handle, &watcher, &cluster);
        let settled = |entry: &&Entry<'_>| matches!(entry.status, BackupStatus::Ok | BackupStatus::New);
        let due = BTreeSet::from_iter(entries.iter().filter(|entry| !settled(entry)).map(Entry::key));
        lock(&scheduler.0).failures.retain(|key, _| due.contains(key));
        period = PERIOD.max(begun.elapsed() * PERIOD_PER_PASS_TIME);
        if let Some(next_ms) = entries.iter().map(|entry| entry.due_ms).min() {
            let idle = IDLE_PERIOD_PER_BACKUP * u32::try_from(entries.len()).unwrap_or(0);
            period = period.max(idle.min(Duration::from_millis(next_ms.saturating_sub(wall_clock_ms()))));
        }
        for entry in entries.iter().filter(|entry| entry.starts && !running.contains_key(&entry.key())) {
            if submitter.refusal(Instant::now()).is_none()
                && let Some(request) = checked_request(&handle, &cluster, entry).await
                && let Some(job) = submitter.submit(&handle, request).await
            {
                lock(&scheduler.0).jobs.insert(entry.key(), job);
            }
        }
    }
}
