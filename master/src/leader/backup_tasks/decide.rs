//! Decides which tasks start now, and what the others wait for. Pure: the time is an input.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    backup_health::tasks::{BackupTask, Next},
    model::Cluster,
    names::NodeName,
    offsite::{TaskKey, TaskKind},
};
use uuid::Uuid;

use super::batches::{Admission, Batches};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupStatus {
    Ok,
    /// Its first job is not due yet.
    New,
    Waiting,
    Running,
    /// Due for longer than its window.
    Missed,
    /// There is evidence against it, which lasts until an attempt disproves it.
    Failed,
}

impl BackupStatus {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            BackupStatus::Ok => "ok",
            BackupStatus::New => "new",
            BackupStatus::Waiting => "waiting",
            BackupStatus::Running => "running",
            BackupStatus::Missed => "missed",
            BackupStatus::Failed => "failed",
        }
    }
}

/// The unfinished job of a task.
#[derive(Debug, Clone, Copy)]
pub(super) struct TaskJob {
    pub(super) id: u64,
    /// Whether a hook or a filter holds it. It then takes no other job's turn.
    pub(super) is_held: bool,
    pub(super) batch: Option<Uuid>,
}

pub(super) struct Observed<'a> {
    pub(super) jobs: &'a BTreeMap<TaskKey, TaskJob>,
    /// The tasks whose pause after a failure is not over.
    pub(super) pausing: &'a BTreeSet<TaskKey>,
    /// Returns the pause of the watcher, the node, the filter or the job that is in a task's way.
    pub(super) obstacle: &'a dyn Fn(&TaskKey, &Next) -> Option<String>,
    pub(super) now_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Decided {
    pub(crate) task: BackupTask,
    pub(crate) status: BackupStatus,
    /// The error, or what it waits for.
    pub(crate) detail: String,
    pub(super) starts: bool,
}

/// The tasks that share a limit: the backups of one schedule, the uploads to one remote, and the drills on one node.
type Lane = (TaskKey, Option<NodeName>);

fn lane(task: &BackupTask) -> Lane {
    let node = task.next.as_ref().filter(|_| task.key.kind == TaskKind::Drill).map(|it| it.node.clone());
    (TaskKey { instance: None, ..task.key.clone() }, node)
}

impl Observed<'_> {
    fn is_running(&self, key: &TaskKey) -> bool {
        self.jobs.get(key).is_some_and(|job| !job.is_held)
    }

    /// Returns why a task cannot start, given the number of jobs and batches in its lane.
    fn obstacle(
        &self,
        cluster: &Cluster,
        task: &BackupTask,
        running: u32,
        admission: Admission,
    ) -> Option<String> {
        if let Some(job) = self.jobs.get(&task.key) {
            return Some(format!(
                "job {} {}",
                job.id,
                if job.is_held { "is deferred or paused" } else { "has not finished" }
            ));
        }
        let next = task.next.as_ref()?;
        let written = task.key.remote.as_ref().filter(|_| task.key.kind != TaskKind::Standby);
        if let Some(Err(why)) = written.map(|it| cluster.offsite.writable(it)) {
            return Some(why.message);
        }
        if let Some(why) = (self.obstacle)(&task.key, next) {
            return Some(why);
        }
        let of_schedule = if task.key.schedule.is_some() { " of the schedule" } else { "" };
        let is_full = match admission {
            Admission::Gathers => return Some("other backups of its schedule are due".to_owned()),
            Admission::Joins => false,
            Admission::NodeIsFull => true,
            Admission::TakesTurn => running >= next.parallel,
        };
        let kind = if task.key.kind == TaskKind::Standby { "update" } else { task.key.kind.as_str() };
        is_full.then(|| format!("other {kind}s{of_schedule} are running"))
    }

    fn decide(&self, cluster: &Cluster, task: BackupTask, running: u32, admission: Admission) -> Decided {
        let obstacle = self.obstacle(cluster, &task, running, admission);
        let starts = task.next.is_some() && obstacle.is_none() && !self.pausing.contains(&task.key);
        let is_running = self.is_running(&task.key);
        // A task that has just been turned on is overdue through nobody's fault.
        let is_catching_up =
            task.key.kind != TaskKind::Upload && task.last_ms.is_none() && (starts || is_running);
        let is_overdue = task
            .next
            .as_ref()
            .zip(task.due_ms)
            .is_some_and(|(next, due_ms)| self.now_ms - due_ms > next.window_ms);
        let status = if task.fault.is_some() {
            BackupStatus::Failed
        } else if is_overdue && !is_catching_up {
            BackupStatus::Missed
        } else if is_running {
            BackupStatus::Running
        } else if task.next.is_some() {
            BackupStatus::Waiting
        } else if task.last_ms.is_some() {
            BackupStatus::Ok
        } else {
            BackupStatus::New
        };
        let detail = match status {
            BackupStatus::Ok | BackupStatus::New => String::new(),
            BackupStatus::Failed | BackupStatus::Missed | BackupStatus::Running | BackupStatus::Waiting => {
                task.fault.clone().or(obstacle).unwrap_or_else(|| "it is about to start".to_owned())
            }
        };
        Decided { task, status, detail, starts }
    }
}

/// Returns the tasks in the order in which they should start.
pub(super) fn decide(cluster: &Cluster, mut tasks: Vec<BackupTask>, observed: &Observed<'_>) -> Vec<Decided> {
    // Retries come last, so that they cannot starve the others. An instance's backlog of uploads waits for the others' newest.
    tasks.sort_by_key(|it| {
        let age = if it.key.kind == TaskKind::Backup { it.due_ms } else { it.last_ms };
        // The backups of a cohort follow each other, so that its batch need not wait long.
        let cohort =
            it.next.as_ref().filter(|_| it.key.kind == TaskKind::Backup).and_then(|it| it.cohort.as_ref());
        (it.key.kind, it.fault.is_some(), age, cohort.map(|it| it.number))
    });
    let mut running = BTreeMap::<Lane, u32>::new();
    let mut batches = Batches::new(
        tasks.iter().filter(|it| !observed.jobs.contains_key(&it.key) && !observed.pausing.contains(&it.key)),
    );
    for task in tasks.iter().filter(|it| observed.is_running(&it.key)) {
        let takes_turn = batches.count_running(task, observed.jobs[&task.key].batch);
        *running.entry(lane(task)).or_default() += u32::from(takes_turn);
    }
    let mut all = Vec::with_capacity(tasks.len());
    for task in tasks {
        let count = running.entry(lane(&task)).or_default();
        let admission = batches.admission(&task);
        let decided = observed.decide(cluster, task, *count, admission);
        if decided.starts {
            *count += u32::from(admission != Admission::Joins);
            batches.start(&decided.task);
        }
        all.push(decided);
    }
    for decided in all.iter_mut().filter(|it| it.starts) {
        batches.label(&mut decided.task);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use muster_core::{
        backup_health::tasks,
        model::backup::{DAY_MS, Drills},
        names::InstanceName,
        offsite::{BackupHistory, Failure, Proof},
        ops::examples,
    };

    use super::*;

    fn word(decided: &Decided) -> &'static str {
        if decided.starts { "start" } else { decided.status.as_str() }
    }

    /// Returns the status of each off-site task on a day, while its node is up or down.
    fn states(cluster: &Cluster, day: u64, is_up: bool) -> String {
        let now_ms = examples::context().now_ms + day * DAY_MS;
        let obstacle = &|_: &TaskKey, _: &Next| (!is_up).then(String::new);
        let observed = Observed { jobs: &BTreeMap::new(), pausing: &BTreeSet::new(), obstacle, now_ms };
        let all = decide(cluster, tasks::offsite(cluster, now_ms, &BTreeSet::new()), &observed);
        Vec::from_iter(all.iter().map(|it| format!("{}:{}", it.task.key.kind.as_str(), word(it)))).join(" ")
    }

    #[test]
    fn backups_start_a_few_at_a_time_and_retries_last() {
        let (mut cluster, name) = (examples::with_backups(), examples::schedule_name());
        cluster.instances.update(|instance| instance.created_ms = 0);
        let all = cluster.instances.values().map(|it| (it.name.clone(), it.uuid)).collect();
        Arc::make_mut(&mut cluster.backup_schedules).get_mut(&name).unwrap().instances = all;
        let key = |instance: &str| {
            TaskKey::backup(&name, cluster.instances[&InstanceName::parse(instance).unwrap()].uuid)
        };
        // In the order db1, mail1, null1, web1.
        let check = |cluster: &Cluster,
                     hour: u64,
                     jobs: &[(&str, bool)],
                     pausing: &[&str],
                     expected: &str| {
            let jobs = jobs
                .iter()
                .map(|(name, is_held)| (key(name), TaskJob { id: 7, is_held: *is_held, batch: None }))
                .collect();
            let pausing = pausing.iter().map(|name| key(name)).collect();
            let observed =
                Observed { jobs: &jobs, pausing: &pausing, obstacle: &|_, _| None, now_ms: hour * 3_600_000 };
            let mut all = decide(cluster, tasks::scheduled(cluster, observed.now_ms), &observed);
            all.sort_by_key(|it| it.task.instance.clone());
            assert_eq!(Vec::from_iter(all.iter().map(word)).join(" "), expected);
        };
        check(&cluster, 0, &[], &[], "new new new new");
        check(&cluster, 2, &[], &[], "start start waiting waiting");
        check(&cluster, 2, &[("web1", false)], &[], "start waiting waiting running");

        let (mut failed, task) = (cluster.clone(), key("db1"));
        let instance = task.instance.unwrap();
        let failures =
            vec![Failure { task, job: 1, error: "full".to_owned(), attempts: 1, sequence: 0, remote: None }];
        failed
            .offsite
            .histories
            .insert(instance, BackupHistory { instance, failures, ..BackupHistory::default() });
        check(&failed, 2, &[("web1", false)], &[], "failed start waiting running");
        let jobs = [("web1", false), ("mail1", true), ("null1", true)];
        check(&failed, 2, &jobs, &[], "start waiting waiting running");
        check(&failed, 9, &jobs, &["db1"], "failed missed missed running");
    }

    #[test]
    fn uploads_keep_to_their_limit_and_nothing_writes_to_a_read_only_remote() {
        let mut cluster = examples::with_remote();
        let remote = cluster.offsite.remotes[&examples::remote_name()].uuid;
        cluster.exports.update(|export| {
            (export.owner, export.created_ms) = (Some(export.uuid), examples::context().now_ms);
            export
                .generation
                .iter_mut()
                .for_each(|it| (it.pending_upload, it.schedule) = (Some(remote), None));
        });
        assert_eq!(states(&cluster, 0, true), "prune:new save-config:start upload:start upload:waiting");
        assert_eq!(states(&cluster, 2, true), "prune:start save-config:start upload:start upload:missed");
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_append_only = true);
        assert_eq!(states(&cluster, 2, false), "save-config:missed upload:missed upload:missed");
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_read_only = true);
        assert_eq!(states(&cluster, 0, true), "upload:waiting upload:waiting");
    }

    #[test]
    fn a_batch_takes_one_turn_after_its_cohort_has_gathered() {
        let (mut cluster, now_ms) = (examples::with_remote(), examples::context().now_ms);
        let remote = cluster.offsite.remotes[&examples::remote_name()].uuid;
        let mut export = cluster.exports.values().find(|it| it.generation.is_some()).unwrap().clone();
        let generation = export.generation.as_mut().unwrap();
        (generation.pending_upload, generation.schedule) = (Some(remote), Some(examples::schedule_name()));
        for uuid in (1000..1130).map(Uuid::from_u128) {
            (export.uuid, export.owner, export.created_ms) = (uuid, Some(uuid), now_ms);
            cluster.exports.insert(uuid, export.clone());
        }
        // Returns the batch of each upload that starts.
        let started = |cluster: &Cluster, hours: u64, jobs: &BTreeMap<TaskKey, TaskJob>| {
            let now_ms = now_ms + hours * 3_600_000;
            let observed = Observed { jobs, pausing: &BTreeSet::new(), obstacle: &|_, _| None, now_ms };
            let all = decide(cluster, tasks::offsite(cluster, now_ms, &BTreeSet::new()), &observed);
            let uploads = all.into_iter().filter(|it| it.starts && it.task.key.kind == TaskKind::Upload);
            BTreeMap::from_iter(uploads.map(|it| (it.task.key, it.task.next.unwrap().op.batch().unwrap())))
        };
        assert_eq!(started(&cluster, 1, &BTreeMap::new()).len(), 0);
        let first = started(&cluster, 3, &BTreeMap::new());
        assert!(first.len() == 128 && first.values().all(|it| it.size == 128));

        let job = |id| TaskJob { id: 1, is_held: false, batch: Some(id) };
        let mut jobs = BTreeMap::from_iter(first.into_iter().map(|(key, batch)| (key, job(batch.id))));
        jobs.pop_first();
        assert_eq!(started(&cluster, 3, &jobs).len(), 0);
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.parallel = 2);
        assert_eq!(started(&cluster, 3, &jobs).len(), 0, "the node is full");
        (0..9).for_each(|_| drop(jobs.pop_first()));
        assert_eq!(started(&cluster, 3, &jobs).len(), 0, "a cohort is not split to fill the node");
        let uploaded =
            Vec::from_iter(cluster.exports.keys().copied().filter(|it| (1000..1010).contains(&it.as_u128())));
        uploaded.iter().for_each(|uuid| drop(cluster.exports.remove(uuid)));
        assert_eq!(started(&cluster, 3, &jobs).len(), 2);
    }

    #[test]
    fn a_drill_is_due_after_one_interval_and_missed_after_two() {
        let (mut cluster, at_ms) = (examples::with_backups(), examples::context().now_ms);
        let drills =
            Drills { every_ms: 7 * DAY_MS, node: None, pool: None, timeout_ms: None, since_ms: at_ms };
        Arc::make_mut(&mut cluster.backup_schedules)
            .values_mut()
            .for_each(|it| it.drills = Some(drills.clone()));
        assert_eq!(states(&cluster, 0, true), "drill:start");
        let instance = cluster.instances.values().find(|it| it.name.as_str() == "web1").unwrap().uuid;
        let proof = Some(Proof { at_ms, generation: 2, remote: None });
        cluster
            .offsite
            .histories
            .insert(instance, BackupHistory { instance, proof, ..BackupHistory::default() });
        assert_eq!(
            [6, 8, 15].map(|day| states(&cluster, day, false)),
            ["drill:ok", "drill:waiting", "drill:missed"]
        );
    }
}
