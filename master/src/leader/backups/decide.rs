//! Decides which scheduled backups start now, and what the others wait for. Pure: the time is an input.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use muster_core::{
    model::{
        Cluster, Export, Instance,
        backup::{BackupSchedule, Generation, sort_by_age},
    },
    names::{NodeName, ScheduleName},
};
use uuid::Uuid;

use crate::leader::reconcile::Backoff;

/// A schedule, and the UUID of an instance.
pub(super) type Key = (ScheduleName, Uuid);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupStatus {
    Ok,
    /// Its first backup is not due yet.
    New,
    Waiting,
    Running,
    /// Due for longer than the schedule's window.
    Missed,
    /// The last attempt has failed. That lasts until one succeeds.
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

#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) error: String,
    pub(crate) backoff: Backoff,
}

pub(super) struct Observed<'a> {
    /// The unfinished job of each backup, and whether a hook or a filter holds it.
    pub(super) jobs: BTreeMap<Key, (u64, bool)>,
    pub(super) failures: &'a BTreeMap<Key, Failure>,
    /// Returns the filter or the job that is in a backup's way.
    pub(super) queue_obstacle: &'a dyn Fn(&Entry<'_>) -> Option<String>,
    pub(super) reachable: BTreeSet<NodeName>,
    /// The reason why no backup may start, if any.
    pub(super) hold: Option<String>,
    pub(super) now: Instant,
    pub(super) now_ms: u64,
}

/// One instance in one schedule.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) name: &'a ScheduleName,
    pub(crate) instance: &'a Instance,
    pub(crate) last_ms: Option<u64>,
    pub(crate) due_ms: u64,
    pub(crate) status: BackupStatus,
    /// The error, or what it waits for.
    pub(crate) detail: String,
    pub(super) starts: bool,
}

impl Entry<'_> {
    pub(super) fn key(&self) -> Key {
        (self.name.clone(), self.instance.uuid)
    }
}

/// Lists the generations of each schedule by node and owner, from the oldest.
fn generations(cluster: &Cluster) -> BTreeMap<(&ScheduleName, &NodeName, Uuid), Vec<&Export>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for export in cluster.exports.values() {
        if let (Some(Generation { schedule: Some(name), .. }), Some(owner)) =
            (&export.generation, export.owner)
        {
            all.entry((name, &export.node, owner)).or_default().push(export);
        }
    }
    all.values_mut().for_each(|exports| sort_by_age(exports));
    all
}

impl Observed<'_> {
    /// Returns why a backup that is due cannot start.
    fn obstacle(&self, schedule: &BackupSchedule, entry: &Entry<'_>, running: usize) -> Option<String> {
        let away =
            [&entry.instance.primary, &schedule.node].into_iter().find(|node| !self.reachable.contains(node));
        let job = self.jobs.get(&entry.key()).map(|(job, is_deferred)| {
            format!("job {job} {}", if *is_deferred { "is deferred or paused" } else { "has not finished" })
        });
        job.or_else(|| self.hold.clone())
            .or_else(|| away.map(|node| format!("node {node} is offline or unreachable")))
            .or_else(|| (self.queue_obstacle)(entry))
            .or_else(|| {
                u32::try_from(running)
                    .is_ok_and(|it| it >= schedule.parallel)
                    .then(|| "other backups of the schedule are running".to_owned())
            })
    }

    fn decide(&self, schedule: &BackupSchedule, entry: &mut Entry<'_>, running: usize) {
        let (obstacle, failure) = (self.obstacle(schedule, entry, running), self.failures.get(&entry.key()));
        let has_job = self.jobs.get(&entry.key()).is_some_and(|(_, is_deferred)| !is_deferred);
        entry.starts = obstacle.is_none() && failure.is_none_or(|it| it.backoff.is_over(self.now));
        entry.detail = failure
            .map(|it| it.error.clone())
            .or(obstacle)
            .unwrap_or_else(|| "it is about to start".to_owned());
        // An instance that has just been tagged is overdue through nobody's fault.
        let is_catching_up = entry.last_ms.is_none() && (has_job || entry.starts);
        entry.status = match failure {
            Some(_) => BackupStatus::Failed,
            None if self.now_ms - entry.due_ms > schedule.window_ms && !is_catching_up => {
                BackupStatus::Missed
            }
            None if has_job => BackupStatus::Running,
            None => BackupStatus::Waiting,
        };
    }
}

pub(super) fn decide<'a>(cluster: &'a Cluster, observed: &Observed<'_>) -> Vec<Entry<'a>> {
    let (generations, mut all) = (generations(cluster), Vec::new());
    for (name, schedule) in cluster.backup_schedules.iter() {
        let mut entries = Vec::from_iter(schedule.selected(cluster).map(|instance| {
            let own = generations.get(&(name, &schedule.node, instance.uuid)).map_or(&[][..], Vec::as_slice);
            let last_ms = own.iter().rfind(|it| !it.is_missing).map(|it| it.created_ms);
            // If the newest backup is lost, it is due again.
            let lost_ms = own.last().filter(|it| it.is_missing).map_or(u64::MAX, |it| it.created_ms);
            let status = if last_ms.is_some() { BackupStatus::Ok } else { BackupStatus::New };
            Entry {
                name,
                instance,
                last_ms,
                due_ms: schedule.due_ms(instance, last_ms, observed.now_ms).min(lost_ms),
                status,
                detail: String::new(),
                starts: false,
            }
        }));
        let mut running =
            observed.jobs.iter().filter(|((of, _), (_, is_deferred))| of == name && !is_deferred).count();
        let mut due = Vec::from_iter(entries.iter_mut().filter(|entry| entry.due_ms <= observed.now_ms));
        // Retries come last, so that they cannot starve the others.
        due.sort_by_cached_key(|entry| (observed.failures.contains_key(&entry.key()), entry.due_ms));
        for entry in due {
            observed.decide(schedule, entry, running);
            running += usize::from(entry.starts);
        }
        all.extend(entries);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use muster_core::{names::InstanceName, ops::examples};

    use super::*;
    use crate::leader::reconcile::Schedule;

    #[test]
    fn backups_start_a_few_at_a_time_and_retries_last() {
        let (mut cluster, name, now) = (examples::with_backups(), examples::schedule_name(), Instant::now());
        cluster.instances.update(|instance| instance.created_ms = 0);
        let all = cluster.instances.values().map(|it| (it.name.clone(), it.uuid)).collect();
        Arc::make_mut(&mut cluster.backup_schedules).get_mut(&name).unwrap().instances = all;
        let key = |instance| (name.clone(), cluster.instances[&InstanceName::parse(instance).unwrap()].uuid);
        let pause = Duration::from_secs(60);
        let failure = Failure {
            error: "full".to_owned(),
            backoff: Backoff::new(Schedule { first: pause, max: pause }, 1, now),
        };
        let (none, failed) = (BTreeMap::new(), [(key("db1"), failure)].into());
        let reachable = cluster.nodes.keys().cloned().collect();
        let mut observed = Observed {
            jobs: BTreeMap::new(),
            failures: &none,
            queue_obstacle: &|_| None,
            reachable,
            hold: None,
            now,
            now_ms: 0,
        };
        // In the order db1, mail1, null1, web1.
        let check = |observed: &Observed<'_>, expected: &str| {
            let words = decide(&cluster, observed)
                .into_iter()
                .map(|it| if it.starts { "start" } else { it.status.as_str() });
            assert_eq!(Vec::from_iter(words).join(" "), expected);
        };
        check(&observed, "new new new new");
        observed.now_ms = 2 * 3_600_000;
        check(&observed, "start start waiting waiting");
        observed.jobs.insert(key("web1"), (7, false));
        check(&observed, "start waiting waiting running");
        (observed.failures, observed.now) = (&failed, now + pause);
        check(&observed, "failed start waiting running");
        observed.jobs.extend([(key("mail1"), (8, true)), (key("null1"), (9, true))]);
        check(&observed, "start waiting waiting running");
        (observed.now, observed.now_ms) = (now, 9 * 3_600_000);
        check(&observed, "failed missed missed running");
    }
}
