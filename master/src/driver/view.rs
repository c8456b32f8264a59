//! The state that clients read: jobs and configuration as committed to disk, never ahead of it.

use std::{
    collections::BTreeMap,
    ops::RangeBounds,
    sync::{Arc, RwLock, RwLockReadGuard},
    time::{Duration, Instant},
};

use muster_core::{
    calls::AliveJobs,
    engine::{Backlog, Job, JobBrief},
    hooks::HookPhase,
    model::Cluster,
    names::NodeName,
};
use muster_host::{lock_read, lock_write};
use muster_proto::v1;
use tokio::sync::{broadcast, watch};
use uuid::Uuid;

use super::{
    QueueRules,
    hook_progress::{HookProgress, HookUpdate},
};
use crate::store::audit::Counts;

/// Changes that a slow watcher may lag behind; then it is told that all may have changed.
const CHANGES_MAX: usize = 1024;
/// The rate and the time left of a copy that has not reported for so long are no longer shown.
const ESTIMATE_AGE_MAX: Duration = Duration::from_secs(5);

/// The progress of a job's current step; not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The step in words.
    pub step: String,
    pub node: Option<NodeName>,
    /// 0 to 100.
    pub percent: Option<u32>,
    /// With the estimates.
    pub copy: Option<v1::CopyProgress>,
    pub reported: Instant,
}

impl From<&Progress> for v1::StepProgress {
    fn from(progress: &Progress) -> Self {
        let node = progress.node.as_ref().map(ToString::to_string).unwrap_or_default();
        let mut copy = progress.copy;
        if let Some(copy) = copy.as_mut().filter(|_| progress.reported.elapsed() > ESTIMATE_AGE_MAX) {
            (copy.bytes_per_second, copy.seconds_left) = (None, None);
        }
        v1::StepProgress { step: progress.step.clone(), node, percent: progress.percent, copy }
    }
}

/// A job as it is on disk, with the progress of its current step.
#[derive(Debug, Clone)]
pub struct JobView {
    pub job: Arc<Job>,
    /// The present step.
    pub progress: Option<Progress>,
    /// The present phase of hooks, or the last one.
    pub hooks: Option<Arc<HookProgress>>,
}

/// A notification that something visible to clients has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changed {
    /// The configuration.
    Cluster,
    Job(u64),
}

#[derive(Debug)]
struct Changes(broadcast::Sender<Changed>);

impl Default for Changes {
    fn default() -> Self {
        Self(broadcast::Sender::new(CHANGES_MAX))
    }
}

impl Changes {
    /// Mostly nobody watches.
    fn tell(&self, changed: Changed) {
        drop(self.0.send(changed));
    }
}

/// The committed state, shared by all services. Only the driver's thread writes it, except for progress.
#[derive(Debug, Default)]
pub struct View {
    cluster: RwLock<Option<Arc<Cluster>>>,
    jobs: RwLock<Jobs>,
    backlog: RwLock<Backlog>,
    queue_rules: RwLock<QueueRules>,
    changes: Changes,
    log: watch::Sender<Counts>,
}

#[derive(Debug, Default)]
struct Jobs {
    /// Jobs that something can still happen to.
    present: BTreeMap<u64, watch::Sender<JobView>>,
    /// The others, until they are archived.
    finished: BTreeMap<u64, Arc<JobBrief>>,
}

impl View {
    /// Follows the length of the event log.
    pub fn log(&self) -> watch::Receiver<Counts> {
        self.log.subscribe()
    }

    pub fn publish_log(&self, counts: &Counts) {
        self.log.send_if_modified(|known| std::mem::replace(known, counts.clone()) != *counts);
    }

    /// What was loaded.
    pub fn new(
        cluster: Option<Cluster>,
        jobs: impl IntoIterator<Item = Job>,
        finished: &[Arc<JobBrief>],
    ) -> Self {
        let view = Self::default();
        view.publish_cluster(cluster);
        view.publish_jobs(jobs);
        lock_write(&view.jobs).finished = finished.iter().map(|job| (job.id, job.clone())).collect();
        view
    }

    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        lock_read(&self.cluster).clone()
    }

    /// A job and its changes; `None` for one that is finished, or that there is not.
    pub fn follow(&self, id: u64) -> Option<watch::Receiver<JobView>> {
        self.read_jobs().present.get(&id).map(watch::Sender::subscribe)
    }

    /// A job; `None` for one that is finished, or that there is not.
    pub fn job(&self, id: u64) -> Option<JobView> {
        self.read_jobs().present.get(&id).map(|job| job.borrow().clone())
    }

    /// All jobs that are not finished, by number.
    pub fn jobs(&self) -> Vec<JobView> {
        self.read_jobs().present.values().map(|job| job.borrow().clone()).collect()
    }

    /// A finished job that is not archived.
    pub fn finished_job(&self, id: u64) -> Option<Arc<JobBrief>> {
        self.read_jobs().finished.get(&id).cloned()
    }

    /// The finished jobs that are not archived, by number.
    pub fn finished_jobs(&self) -> Vec<Arc<JobBrief>> {
        self.read_jobs().finished.values().cloned().collect()
    }

    /// Returns the newest finished jobs in a range that are wanted and not archived, the newest first.
    pub fn find_finished(
        &self,
        ids: impl RangeBounds<u64>,
        limit: usize,
        is_wanted: impl Fn(&JobBrief) -> bool,
    ) -> Vec<Arc<JobBrief>> {
        let jobs = self.read_jobs();
        jobs.finished
            .range(ids)
            .rev()
            .map(|(_, job)| job)
            .filter(|job| is_wanted(job))
            .take(limit)
            .cloned()
            .collect()
    }

    /// The uuid of a job that is not archived.
    pub fn job_uuid(&self, id: u64) -> Option<Uuid> {
        let jobs = self.read_jobs();
        let present = jobs.present.get(&id).map(|job| job.borrow().job.submission.uuid);
        present.or_else(|| jobs.finished.get(&id).map(|job| job.uuid))
    }

    /// Returns the limit of a job's copies in MiB/s, or 0: the lower of its own and the cluster's.
    pub fn copy_bandwidth(&self, id: u64) -> u32 {
        let own = self.job(id).and_then(|view| view.job.submission.context.copy_bandwidth);
        let cluster = self.cluster().and_then(|cluster| cluster.defaults.copy_bandwidth);
        own.into_iter().chain(cluster).min().map_or(0, Into::into)
    }

    /// The jobs that have something to do: nodes end the runs of all others.
    pub fn alive(&self) -> AliveJobs {
        let mut alive = AliveJobs::default();
        for (id, job) in &self.read_jobs().present {
            let job = &job.borrow().job;
            if job.alive() {
                alive.all.insert(*id);
            }
            if job.is_ending() {
                alive.ending.insert(*id);
            }
        }
        alive
    }

    /// Returns the jobs whose runs a node keeps at a handshake.
    pub fn alive_on(&self, node: &NodeName) -> AliveJobs {
        // In this order: a run is in the backlog before its job has ended.
        let alive = self.alive();
        let backlog = lock_read(&self.backlog);
        let running = backlog.next_effect_run().map(|run| run.job);
        alive.with_backlog(backlog.jobs_of(node)).with_backlog(running.as_slice())
    }

    pub fn queue_rules(&self) -> QueueRules {
        QueueRules { cluster: self.cluster(), ..lock_read(&self.queue_rules).clone() }
    }

    /// Shows the queue's settings and filters as they were just made durable.
    pub fn publish_queue_rules(&self, queue_rules: QueueRules) {
        *lock_write(&self.queue_rules) = queue_rules;
    }

    pub fn backlog(&self) -> Backlog {
        lock_read(&self.backlog).clone()
    }

    /// Shows the backlog of post runs as it was just made durable.
    pub fn publish_backlog(&self, backlog: Backlog) {
        *lock_write(&self.backlog) = backlog;
    }

    /// The instances that have ever moved, with their generations. A guest of an earlier one is of the past: a node kills it when it is greeted, also where
    /// the instance has nothing on that node any more.
    pub fn generations(&self) -> Vec<(Uuid, u64)> {
        let Some(cluster) = self.cluster() else { return Vec::new() };
        let moved = cluster.instances.values().filter(|instance| instance.generation > 0);
        moved.map(|instance| (instance.uuid, instance.generation)).collect()
    }

    /// Shows jobs that were just made durable.
    pub fn publish_jobs(&self, changed: impl IntoIterator<Item = Job>) {
        let mut jobs = lock_write(&self.jobs);
        for job in changed {
            let id = job.id();
            let job = Arc::new(job);
            match jobs.present.get(&id) {
                Some(sender) => sender.send_modify(|view| {
                    // The next round of a deferred job starts afresh.
                    view.hooks.take_if(|_| job.is_deferred());
                    (view.job, view.progress) = (job, None);
                }),
                None => {
                    let view = JobView { job, progress: None, hooks: None };
                    jobs.present.insert(id, watch::Sender::new(view));
                }
            }
            self.changes.tell(Changed::Job(id));
        }
    }

    /// Keeps of these no more than lists show; who follows one still sees how it ended.
    pub fn finish_jobs(&self, finished: impl IntoIterator<Item = Arc<JobBrief>>) {
        let mut jobs = lock_write(&self.jobs);
        for job in finished {
            jobs.present.remove(&job.id);
            self.changes.tell(Changed::Job(job.id));
            jobs.finished.insert(job.id, job);
        }
    }

    /// Shows no more what was archived.
    pub fn forget_jobs(&self, archived: &[u64]) {
        let mut jobs = lock_write(&self.jobs);
        for id in archived {
            jobs.finished.remove(id);
            self.changes.tell(Changed::Job(*id));
        }
    }

    /// Shows the configuration as it was just made durable.
    pub fn publish_cluster(&self, cluster: Option<Cluster>) {
        *lock_write(&self.cluster) = cluster.map(Arc::new);
        self.changes.tell(Changed::Cluster);
    }

    /// Shows how far a job's step is.
    pub fn progress(&self, id: u64, progress: Progress) {
        if let Some(sender) = self.read_jobs().present.get(&id) {
            sender.send_modify(|view| view.progress = Some(progress));
            self.changes.tell(Changed::Job(id));
        }
    }

    /// Shows what is heard of a job's scripts. Who follows the job is told of them when their phase has ended.
    pub fn hooks(&self, id: u64, phase: HookPhase, node: &NodeName, news: HookUpdate<'_>) {
        let Some(sender) = self.read_jobs().present.get(&id).cloned() else { return };
        sender.send_if_modified(|view| {
            let new = || Arc::new(HookProgress::new(phase));
            let known = view.hooks.take().filter(|known| known.phase() == phase);
            Arc::make_mut(view.hooks.insert(known.unwrap_or_else(new))).hear(node, news);
            false
        });
        self.changes.tell(Changed::Job(id));
    }

    /// What changes from now on.
    pub fn changes(&self) -> broadcast::Receiver<Changed> {
        self.changes.0.subscribe()
    }

    fn read_jobs(&self) -> RwLockReadGuard<'_, Jobs> {
        lock_read(&self.jobs)
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{names::InstanceName, ops::examples};

    use super::*;

    /// Listing all instances would make the handshake too long to be read, from about 105,000 instances on.
    #[test]
    fn every_node_hears_of_the_instances_that_have_moved_and_of_no_others() {
        let view = View::default();
        assert_eq!(view.generations(), [], "before there is a cluster");
        let mut cluster = examples::cluster();
        let mail = cluster.instances.get_mut(&InstanceName::parse("mail1").unwrap()).unwrap();
        mail.generation = 4;
        let mail = (mail.uuid, 4);
        let view = View::new(Some(cluster.clone()), Vec::new(), &[]);
        assert_eq!(view.generations(), [mail]);
    }
}
