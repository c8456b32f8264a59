//! Decides which tasks start now, and what the others wait for. Pure: the time is an input.

use std::{collections::BTreeMap, time::Instant};

use muster_core::{
    model::Cluster,
    names::{NodeName, RemoteName},
    ops::{TaskKey, TaskKind},
};

use super::tasks::{self, Next, Task};
use crate::leader::backups::{BackupStatus, Failure};

pub(super) struct Observed<'a> {
    /// The unfinished job of each task, and whether a hook or a filter holds it.
    pub(super) jobs: &'a BTreeMap<TaskKey, (u64, bool)>,
    pub(super) failures: &'a BTreeMap<TaskKey, Failure>,
    /// Returns the pause, node, filter or job that is in a job's way.
    pub(super) obstacle: &'a dyn Fn(&Next) -> Option<String>,
    pub(super) now: Instant,
    pub(super) now_ms: u64,
}

/// The tasks that share a limit: the uploads to one remote, and the drills on one node.
type Lane = (TaskKind, Option<RemoteName>, Option<NodeName>);

fn lane(task: &Task) -> Lane {
    let node = task.next.as_ref().filter(|_| task.key.kind == TaskKind::Drill).map(|it| it.node.clone());
    (task.key.kind, task.key.remote.clone(), node)
}

impl Observed<'_> {
    fn is_running(&self, key: &TaskKey) -> bool {
        self.jobs.get(key).is_some_and(|(_, is_held)| !is_held)
    }

    fn obstacle(&self, cluster: &Cluster, key: &TaskKey, next: &Next, running: u32) -> Option<String> {
        match key.remote.as_ref().map(|it| cluster.offsite.writable(it)).transpose() {
            Err(why) => Some(why.message),
            Ok(remote) if running >= remote.map_or(1, |it| it.parallel) => {
                Some(format!("other {}s are running", key.kind.as_str()))
            }
            Ok(_) => (self.obstacle)(next),
        }
    }

    fn decide(&self, cluster: &Cluster, task: &mut Task, running: u32) {
        let (key, due) = (&task.key, task.next.as_ref().filter(|it| it.due_ms <= self.now_ms));
        // A drill that a user has asked for says as much about the backups as one that was due.
        let failure = self.failures.get(key).filter(|_| due.is_some() || key.kind == TaskKind::Drill);
        let job = self.jobs.get(key).map(|(job, _)| format!("job {job} has not finished"));
        let obstacle = job.or_else(|| self.obstacle(cluster, key, due?, running));
        task.starts =
            due.is_some() && obstacle.is_none() && failure.is_none_or(|it| it.backoff.is_over(self.now));
        // A task that has just been turned on is overdue through nobody's fault.
        let is_catching_up =
            key.kind != TaskKind::Upload && task.last_ms.is_none() && (task.starts || self.is_running(key));
        task.status = match due {
            _ if failure.is_some() => BackupStatus::Failed,
            Some(it) if self.now_ms - it.due_ms > it.window_ms && !is_catching_up => BackupStatus::Missed,
            _ if self.is_running(key) => BackupStatus::Running,
            Some(_) => BackupStatus::Waiting,
            None => return,
        };
        task.detail = failure
            .map(|it| it.error.clone())
            .or(obstacle)
            .unwrap_or_else(|| "it is about to start".to_owned());
    }
}

/// Returns all tasks, in the order in which they should start.
pub(super) fn decide(cluster: &Cluster, observed: &Observed<'_>) -> Vec<Task> {
    let Observed { jobs, failures, .. } = observed;
    let mut all =
        tasks::all(cluster, observed.now_ms, |key| failures.contains_key(key) || jobs.contains_key(key));
    // Retries come last, so that they cannot starve the others. An instance's backlog waits for the others' newest.
    all.sort_by_key(|it| (it.key.kind, failures.contains_key(&it.key), it.last_ms));
    let mut running = BTreeMap::<Lane, u32>::new();
    all.iter()
        .filter(|it| observed.is_running(&it.key))
        .for_each(|it| *running.entry(lane(it)).or_default() += 1);
    for task in &mut all {
        let count = running.entry(lane(task)).or_default();
        observed.decide(cluster, task, *count);
        *count += u32::from(task.starts);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use muster_core::{
        model::backup::{DAY_MS, Drills},
        offsite::{BackupHistory, Proof},
        ops::examples,
    };

    use super::*;

    /// Returns the status of each task on a day, while its node is up or down.
    fn states(cluster: &Cluster, day: u64, is_up: bool) -> String {
        let (jobs, failures, now_ms) =
            (&BTreeMap::new(), &BTreeMap::new(), examples::context().now_ms + day * DAY_MS);
        let obstacle = &|_: &Next| (!is_up).then(String::new);
        let all = decide(cluster, &Observed { jobs, failures, obstacle, now: Instant::now(), now_ms });
        let word = |it: &Task| {
            format!("{}:{}", it.key.kind.as_str(), if it.starts { "start" } else { it.status.as_str() })
        };
        Vec::from_iter(all.iter().map(word)).join(" ")
    }

    #[test]
    fn uploads_keep_to_their_limit_and_nothing_writes_to_a_read_only_remote() {
        let mut cluster = examples::with_remote();
        let remote = cluster.offsite.remotes[&examples::remote_name()].uuid;
        cluster.exports.update(|export| {
            (export.owner, export.created_ms) = (Some(export.uuid), examples::context().now_ms);
            export.generation.iter_mut().for_each(|it| it.pending_upload = Some(remote));
        });
        assert_eq!(states(&cluster, 0, true), "prune:new save-config:start upload:start upload:waiting");
        assert_eq!(states(&cluster, 2, true), "prune:start save-config:start upload:start upload:missed");
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_append_only = true);
        assert_eq!(states(&cluster, 2, false), "save-config:missed upload:missed upload:missed");
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_read_only = true);
        assert_eq!(states(&cluster, 0, true), "upload:waiting upload:waiting");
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
