//! Derives from the configuration which uploads, drills and upkeep there are, and when each is due.

use std::collections::BTreeMap;

use muster_core::{
    model::{
        Cluster, Export, Instance,
        backup::{BackupSchedule, DAY_MS, Drills},
    },
    names::{InstanceName, NodeName, RemoteName},
    offsite::Remote,
    ops::{BackupChoice, BackupDrill, BackupUpload, Op, RemotePrune, RemoteSave, TaskKey, TaskKind},
};
use uuid::Uuid;

use crate::leader::backups::BackupStatus;

/// While backups are being uploaded, the configuration follows them this often. Otherwise it is saved daily.
const SAVE_PERIOD_MS: u64 = 3_600_000;

/// The next job of a task.
#[derive(Debug)]
pub(crate) struct Next {
    pub(super) op: Op,
    pub(crate) node: NodeName,
    pub(super) due_ms: u64,
    /// The task is missed once it has been due for so long.
    pub(super) window_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) key: TaskKey,
    pub(crate) instance: Option<InstanceName>,
    pub(crate) remote: Option<RemoteName>,
    pub(crate) last_ms: Option<u64>,
    pub(crate) next: Option<Box<Next>>,
    pub(crate) status: BackupStatus,
    pub(crate) detail: String,
    pub(super) starts: bool,
}

impl Task {
    fn new(key: TaskKey, instance: Option<&InstanceName>, last_ms: Option<u64>, next: Option<Next>) -> Self {
        let status = if last_ms.is_some() { BackupStatus::Ok } else { BackupStatus::New };
        let (remote, instance, next) = (key.remote.clone(), instance.cloned(), next.map(Box::new));
        Task { key, instance, remote, last_ms, next, status, detail: String::new(), starts: false }
    }
}

struct Survey<'a> {
    cluster: &'a Cluster,
    now_ms: u64,
    names: BTreeMap<Uuid, &'a InstanceName>,
    /// The generations of each owner that exist, from the oldest.
    generations: BTreeMap<Uuid, Vec<&'a Export>>,
}

/// Lists all tasks. An instance without a proof or a schedule has a drill only if `was_tried` says so.
pub(super) fn all(cluster: &Cluster, now_ms: u64, was_tried: impl Fn(&TaskKey) -> bool) -> Vec<Task> {
    let mut generations = BTreeMap::<_, Vec<&Export>>::new();
    let exports = cluster.exports.values().filter(|it| it.generation.is_some() && !it.is_missing);
    exports
        .filter_map(|it| Some((it.owner?, it)))
        .for_each(|(owner, it)| generations.entry(owner).or_default().push(it));
    generations.values_mut().for_each(|all| all.sort_by_key(|it| it.created_ms));
    let names = cluster.instances.values().map(|it| (it.uuid, &it.name)).collect();
    let survey = Survey { cluster, now_ms, names, generations };
    let of_remotes = cluster
        .offsite
        .remotes
        .values()
        .flat_map(|it| survey.upkeep(it).into_iter().chain(survey.uploads(it)));
    of_remotes.chain(survey.drills(was_tried)).collect()
}

impl Survey<'_> {
    fn uploaded_ms(&self, instance: Uuid, remote: &Remote) -> Option<u64> {
        self.cluster.offsite.histories.get(&instance)?.uploaded_ms.get(&remote.uuid).copied()
    }

    /// Adds a period to a time. A time from a clock that was far ahead must not suspend the task.
    fn after(&self, last_ms: u64, period_ms: u64) -> u64 {
        if last_ms > self.now_ms + DAY_MS { self.now_ms } else { last_ms + period_ms }
    }

    fn upkeep(&self, remote: &Remote) -> Vec<Task> {
        let task = |kind, last_ms, due_ms, op| {
            let next =
                Next { op, node: remote.node.clone(), due_ms, window_ms: remote.window_ms.max(DAY_MS) };
            Task::new(TaskKey::new(kind, &remote.name, None), None, last_ms, Some(next))
        };
        let (name, mut tasks) = (remote.name.clone(), Vec::new());
        if remote.is_read_only {
            return tasks;
        }
        let is_behind =
            self.cluster.offsite.histories.keys().any(|it| self.uploaded_ms(*it, remote) > remote.saved_ms);
        let period_ms = if is_behind { SAVE_PERIOD_MS } else { DAY_MS };
        let due_ms = remote.saved_ms.map_or(self.after(remote.added_ms, 0), |ms| self.after(ms, period_ms));
        tasks.push(task(TaskKind::Save, remote.saved_ms, due_ms, RemoteSave { name: name.clone() }.into()));
        if !remote.is_append_only {
            let due_ms = self.after(remote.pruned_ms.unwrap_or(remote.added_ms), DAY_MS);
            tasks.push(task(
                TaskKind::Prune,
                remote.pruned_ms,
                due_ms,
                RemotePrune { name, forget: Vec::new() }.into(),
            ));
        }
        tasks
    }

    /// Returns the upload of an owner's newest pending generation. The older ones follow.
    fn next_upload(&self, owner: Uuid, name: &InstanceName, remote: &Remote) -> Option<Next> {
        let mut pending =
            self.generations.get(&owner)?.iter().filter(|it| it.pending_upload() == Some(remote.uuid));
        let (oldest, newest) = (pending.clone().next()?, pending.next_back()?);
        // The oldest that was not uploaded may have been pruned since.
        let schedule = newest
            .generation
            .as_ref()?
            .schedule
            .as_ref()
            .and_then(|it| self.cluster.backup_schedules.get(it));
        let expected_ms =
            schedule.zip(self.uploaded_ms(owner, remote)).map(|(it, ms)| it.next_ms(ms.max(it.since_ms)));
        let op =
            BackupUpload { id: Some(newest.uuid), ..BackupUpload::new(name.clone(), remote.name.clone()) };
        let due_ms = oldest.created_ms.min(expected_ms.unwrap_or(u64::MAX)).min(self.now_ms);
        Some(Next { op: op.into(), node: newest.node.clone(), due_ms, window_ms: remote.window_ms })
    }

    fn uploads(&self, remote: &Remote) -> Vec<Task> {
        let removed = self.generations.iter().filter(|(owner, _)| !self.names.contains_key(owner));
        let owners = removed
            .map(|(owner, all)| (owner, &all[0].instance))
            .chain(self.names.iter().map(|(owner, name)| (owner, *name)));
        let tasks = owners.filter_map(|(owner, name)| {
            let (last_ms, next) = (self.uploaded_ms(*owner, remote), self.next_upload(*owner, name, remote));
            (last_ms.is_some() || next.is_some()).then(|| {
                Task::new(
                    TaskKey::new(TaskKind::Upload, &remote.name, Some(*owner)),
                    Some(name),
                    last_ms,
                    next,
                )
            })
        });
        tasks.collect()
    }

    /// Returns an instance's next drill, once there is a backup for it.
    fn next_drill(&self, instance: &Instance, schedule: &BackupSchedule, drills: &Drills) -> Option<Next> {
        let node = match &schedule.remote {
            Some(name) => {
                &self
                    .cluster
                    .offsite
                    .remotes
                    .get(name)
                    .filter(|it| self.uploaded_ms(instance.uuid, it).is_some())?
                    .node
            }
            None => &self.generations.get(&instance.uuid)?.iter().find(|it| it.node == schedule.node)?.node,
        };
        let due_ms = match self.cluster.offsite.proof(instance.uuid) {
            Some(proof) if schedule.remote.is_none() || proof.remote == schedule.remote => {
                self.after(proof.at_ms, drills.every_ms)
            }
            Some(elsewhere) => self.after(elsewhere.at_ms, 0),
            None => self.after(instance.created_ms, 0),
        };
        let op = BackupDrill {
            backup: BackupChoice {
                remote: schedule.remote.clone(),
                node: Some(node.clone()),
                ..BackupChoice::default()
            },
            node: drills.node.clone(),
            pool: drills.pool.clone(),
            timeout_ms: drills.timeout_ms,
            ..BackupDrill::new(instance.name.clone())
        };
        let (node, window_ms) =
            (drills.node.as_ref().unwrap_or(node).clone(), drills.every_ms.max(schedule.window_ms));
        Some(Next { op: op.into(), node, due_ms: due_ms.max(self.after(drills.since_ms, 0)), window_ms })
    }

    fn drills(&self, was_tried: impl Fn(&TaskKey) -> bool) -> Vec<Task> {
        let mut schedules = Vec::from_iter(
            self.cluster.backup_schedules.values().filter_map(|it| Some((it, it.drills.as_ref()?))),
        );
        // Of an instance's schedules the last counts: one with a remote, and then the most frequent.
        schedules.sort_by_key(|(it, drills)| (it.remote.is_some(), std::cmp::Reverse(drills.every_ms)));
        let scheduled = BTreeMap::from_iter(
            schedules.iter().flat_map(|of| of.0.selected(self.cluster).map(move |it| (it.uuid, of))),
        );
        let tasks = self.cluster.instances.values().filter_map(|instance| {
            let (key, proof, of) = (
                TaskKey::drill(instance),
                self.cluster.offsite.proof(instance.uuid),
                scheduled.get(&instance.uuid),
            );
            let next = of.and_then(|(schedule, drills)| self.next_drill(instance, schedule, drills));
            let remote = proof.map(|it| &it.remote).or(of.map(|it| &it.0.remote)).cloned().flatten();
            (proof.is_some() || of.is_some() || was_tried(&key)).then(|| Task {
                remote,
                ..Task::new(key, Some(&instance.name), proof.map(|it| it.at_ms), next)
            })
        });
        tasks.collect()
    }
}
