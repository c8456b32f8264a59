//! Derives from the configuration which backups, uploads, drills and upkeep there are, when each is due, and what is known
//! against it.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::{
    backup_state::State,
    model::{
        Cluster, Export, Instance,
        backup::{BackupSchedule, DAY_MS, Drills, sort_by_age},
    },
    names::{InstanceName, NodeName, RemoteName, ScheduleName},
    offsite::{Cohort, Remote, TaskKey, TaskKind},
    ops::{BackupChoice, BackupDrill, BackupExport, BackupUpload, Op, RemotePrune, RemoteSave},
};

/// While backups are being uploaded, the configuration follows them this often. Otherwise it is saved daily.
const SAVE_PERIOD_MS: u64 = 3_600_000;
/// The longest that an upload waits for the other backups of its cohort, unless a quarter of the remote's window is less.
const GATHER_MS_MAX: u64 = 2 * 3_600_000;

/// The job of a task that is due.
#[derive(Debug)]
pub struct Next {
    pub op: Op,
    /// The node that stores or reads the backup, or runs the drill.
    pub node: NodeName,
    /// The node whose disks a backup reads.
    pub primary: Option<NodeName>,
    /// The task is missed once it has been due for so long.
    pub window_ms: u64,
    /// The most jobs at a time: of its schedule, to its remote, or drills on its node.
    pub parallel: u32,
    /// Set for a schedule's backup, and for an upload that may be part of a batch.
    pub cohort: Option<Cohort>,
    /// Whether an upload can afford to wait for the other backups of its cohort.
    pub may_wait: bool,
}

#[derive(Debug)]
pub struct BackupTask {
    pub key: TaskKey,
    pub instance: Option<InstanceName>,
    pub remote: Option<RemoteName>,
    /// The last success; for a backup or an upload, the time of its generation.
    pub last_ms: Option<u64>,
    /// `None` if nothing is to be done.
    pub due_ms: Option<u64>,
    /// Set while it is due.
    pub next: Option<Box<Next>>,
    /// The stored evidence against it.
    pub fault: Option<String>,
}

struct Survey<'a> {
    cluster: &'a Cluster,
    now_ms: u64,
    /// The generations of each owner, from the oldest.
    generations: BTreeMap<Uuid, Vec<&'a Export>>,
    /// The number of instances in each schedule.
    sizes: BTreeMap<&'a ScheduleName, usize>,
}

/// Lists the backups of all schedules.
pub fn scheduled(cluster: &Cluster, now_ms: u64) -> Vec<BackupTask> {
    if cluster.backup_schedules.is_empty() {
        return Vec::new();
    }
    let survey = Survey::new(cluster, now_ms);
    let mut tasks = Vec::new();
    for (name, schedule) in cluster.backup_schedules.iter() {
        tasks.extend(schedule.selected(cluster).map(|instance| survey.backup(name, schedule, instance)));
    }
    tasks
}

/// Lists the uploads, the drills and the upkeep of remotes. Checks and drills that users have started are among them.
pub fn offsite(cluster: &Cluster, now_ms: u64, started: &BTreeSet<&TaskKey>) -> Vec<BackupTask> {
    let has_drills = cluster.backup_schedules.values().any(|it| it.drills.is_some());
    if cluster.offsite.is_empty() && !has_drills && started.is_empty() {
        return Vec::new();
    }
    let survey = Survey::new(cluster, now_ms);
    let mut tasks = Vec::new();
    for remote in cluster.offsite.remotes.values() {
        tasks.extend(survey.check(remote, started));
        tasks.extend(survey.upkeep(remote));
        tasks.extend(survey.uploads(remote));
    }
    tasks.extend(survey.drills(started));
    tasks
}

pub(super) fn is_due(cluster: &Cluster, key: &TaskKey, now_ms: u64) -> bool {
    let all = if key.kind == TaskKind::Backup {
        scheduled(cluster, now_ms)
    } else {
        offsite(cluster, now_ms, &BTreeSet::new())
    };
    all.iter().any(|it| it.key == *key && it.next.is_some())
}

impl<'a> Survey<'a> {
    fn new(cluster: &'a Cluster, now_ms: u64) -> Self {
        let mut generations = BTreeMap::<_, Vec<&Export>>::new();
        for export in cluster.exports.values() {
            if let (Some(owner), Some(_)) = (export.owner, &export.generation) {
                generations.entry(owner).or_default().push(export);
            }
        }
        generations.values_mut().for_each(|all| sort_by_age(all));
        let sizes =
            cluster.backup_schedules.iter().map(|(name, it)| (name, it.selected(cluster).count())).collect();
        Survey { cluster, now_ms, generations, sizes }
    }

    fn cohort(&self, schedule: &ScheduleName, owner: Uuid) -> Cohort {
        Cohort::of(schedule, self.sizes.get(schedule).copied().unwrap_or(0), owner)
    }

    fn generations_of(&self, owner: Uuid) -> &[&'a Export] {
        self.generations.get(&owner).map_or(&[], Vec::as_slice)
    }

    /// Returns a task that is not due.
    fn task(&self, key: TaskKey, instance: Option<&InstanceName>, last_ms: Option<u64>) -> BackupTask {
        // The failure of any other kind only says why the task is still due.
        let is_evidence = matches!(key.kind, TaskKind::Check | TaskKind::Drill);
        let fault = if is_evidence { self.failure(&key) } else { None };
        BackupTask {
            remote: key.remote.clone(),
            key,
            instance: instance.cloned(),
            last_ms,
            due_ms: None,
            next: None,
            fault,
        }
    }

    fn failure(&self, key: &TaskKey) -> Option<String> {
        self.cluster.offsite.failure(key).map(|it| format!("job {}: {}", it.job, it.error))
    }

    fn due(&self, mut task: BackupTask, due_ms: u64, next: impl FnOnce() -> Next) -> BackupTask {
        task.due_ms = Some(due_ms);
        if due_ms <= self.now_ms {
            task.next = Some(Box::new(next()));
            task.fault = self.failure(&task.key).or(task.fault);
        }
        task
    }

    /// Adds a period to a time. A time from a clock that was far ahead must not suspend the task.
    fn after(&self, last_ms: u64, period_ms: u64) -> u64 {
        if last_ms > self.now_ms + DAY_MS { self.now_ms } else { last_ms + period_ms }
    }

    fn backup(&self, name: &ScheduleName, schedule: &BackupSchedule, instance: &Instance) -> BackupTask {
        let is_own = |export: &&Export| {
            export.node == schedule.node
                && export.generation.as_ref().is_some_and(|it| it.schedule.as_ref() == Some(name))
        };
        let own = Vec::from_iter(self.generations_of(instance.uuid).iter().copied().filter(is_own));
        let is_usable = |export: &Export| !export.is_missing && !export.is_damaged;
        let last_ms = own.iter().rfind(|it| is_usable(it)).map(|it| it.created_ms);
        let mut task = self.task(TaskKey::backup(name, instance.uuid), Some(&instance.name), last_ms);
        let mut due_ms = schedule.due_ms(instance, last_ms, self.now_ms);
        // A deleted backup is replaced at once, unless a newer one exists.
        for deletion in schedule
            .deletions
            .iter()
            .filter(|it| it.owner == Some(instance.uuid) && Some(it.newest_ms) > last_ms)
        {
            due_ms = due_ms.min(deletion.at_ms).min(self.now_ms);
        }
        if let Some(newest) = own.last() {
            if !is_usable(newest) {
                due_ms = due_ms.min(newest.created_ms).min(self.now_ms);
            }
            if let (State::Blank | State::Damaged, Some(fault)) = (newest.state(), newest.state().fault()) {
                task.fault = Some(format!("{} {fault}", newest.describe()));
            }
        }
        self.due(task, due_ms, || {
            let export = BackupExport::new(instance.name.clone(), schedule.node.clone());
            Next {
                op: BackupExport { incremental: true, schedule: Some(name.clone()), ..export }.into(),
                node: schedule.node.clone(),
                primary: Some(instance.primary.clone()),
                window_ms: schedule.window_ms,
                parallel: schedule.parallel,
                cohort: Some(self.cohort(name, instance.uuid)),
                may_wait: false,
            }
        })
    }

    fn check(&self, remote: &Remote, started: &BTreeSet<&TaskKey>) -> Option<BackupTask> {
        let mut task =
            self.task(TaskKey::new(TaskKind::Check, &remote.name, None), None, remote.state.checked_ms);
        if let Some(damage) = &remote.state.damage {
            let flag = if damage.is_in_data { " --read-data" } else { "" };
            task.fault = Some(format!(
                "{}; this stays until gnt-backup remote check{flag} {} passes",
                damage.error, remote.name
            ));
        }
        (task.last_ms.is_some() || task.fault.is_some() || started.contains(&task.key)).then_some(task)
    }

    fn upkeep(&self, remote: &Remote) -> Vec<BackupTask> {
        if remote.is_read_only {
            return Vec::new();
        }
        let task = |kind, last_ms, due_ms, op: Op| {
            let window_ms = remote.window_ms.max(DAY_MS);
            let next = || Next {
                op,
                node: remote.node.clone(),
                primary: None,
                window_ms,
                parallel: 1,
                cohort: None,
                may_wait: false,
            };
            self.due(self.task(TaskKey::new(kind, &remote.name, None), None, last_ms), due_ms, next)
        };
        let is_behind =
            self.cluster.offsite.histories.keys().any(|it| self.uploaded_ms(*it, remote) > remote.saved_ms);
        let period_ms = if is_behind { SAVE_PERIOD_MS } else { DAY_MS };
        let due_ms = remote.saved_ms.map_or(self.after(remote.added_ms, 0), |ms| self.after(ms, period_ms));
        let name = remote.name.clone();
        let mut save =
            task(TaskKind::Save, remote.saved_ms, due_ms, RemoteSave { name: name.clone() }.into());
        if remote.state.damage.is_some() && remote.saved_ms.is_some() {
            save.fault.get_or_insert_with(|| {
                format!("remote {name} is damaged, and may have lost the configuration")
            });
        }
        let mut tasks = vec![save];
        if !remote.is_append_only {
            let due_ms = self.after(remote.pruned_ms.unwrap_or(remote.added_ms), DAY_MS);
            tasks.push(task(
                TaskKind::Prune,
                remote.pruned_ms,
                due_ms,
                RemotePrune::new(name, Vec::new()).into(),
            ));
        }
        tasks
    }

    fn uploaded_ms(&self, instance: Uuid, remote: &Remote) -> Option<u64> {
        self.cluster.offsite.histories.get(&instance)?.uploaded_ms.get(&remote.uuid).copied()
    }

    /// Returns the upload of an owner's newest pending generation. The older ones follow.
    fn upload(&self, owner: Uuid, name: &InstanceName, remote: &Remote) -> Option<BackupTask> {
        let is_pending =
            |it: &&Export| it.pending_upload() == Some(remote.uuid) && !it.is_missing && !it.is_damaged;
        let own = self.generations_of(owner);
        let pending = Vec::from_iter(own.iter().copied().filter(is_pending));
        let last_ms = self.uploaded_ms(owner, remote);
        let mut task =
            self.task(TaskKey::new(TaskKind::Upload, &remote.name, Some(owner)), Some(name), last_ms);
        if let Some(newest) =
            own.last().filter(|it| it.is_damaged && it.pending_upload() == Some(remote.uuid))
        {
            task.fault = Some(format!("{} has failed a checksum, and cannot be uploaded", newest.describe()));
        } else if remote.state.damage.is_some() && last_ms.is_some() {
            task.fault = Some(format!("remote {} is damaged, and may have lost its backups", remote.name));
        }
        let (Some(oldest), Some(newest)) = (pending.first(), pending.last()) else {
            return (last_ms.is_some() || task.fault.is_some()).then_some(task);
        };
        let mut due_ms = oldest.created_ms.min(self.now_ms);
        // The oldest that was not uploaded may have been pruned since.
        let schedule = newest
            .generation
            .as_ref()
            .and_then(|it| self.cluster.backup_schedules.get(it.schedule.as_ref()?));
        if let (Some(schedule), Some(last_ms)) = (schedule, last_ms) {
            due_ms = due_ms.min(schedule.next_ms(last_ms.max(schedule.since_ms)));
        }
        // An upload to a damaged remote runs alone, because it reads its result back.
        let is_sound = remote.state.damage.is_none();
        let cohort = newest.generation.as_ref().and_then(|it| it.schedule.as_ref()).filter(|_| is_sound);
        let age_ms = self.now_ms.abs_diff(oldest.created_ms);
        let may_wait =
            age_ms < GATHER_MS_MAX.min(remote.window_ms / 4) && self.now_ms - due_ms < remote.window_ms / 2;
        Some(self.due(task, due_ms, || {
            Next {
                op: BackupUpload {
                    id: Some(newest.uuid),
                    ..BackupUpload::new(name.clone(), remote.name.clone())
                }
                .into(),
                node: newest.node.clone(),
                primary: None,
                window_ms: remote.window_ms,
                parallel: remote.parallel,
                cohort: cohort.map(|schedule| self.cohort(schedule, owner)),
                may_wait,
            }
        }))
    }

    fn uploads(&self, remote: &Remote) -> Vec<BackupTask> {
        // A removed instance keeps the name of its backups.
        let mut names =
            BTreeMap::from_iter(self.generations.iter().map(|(owner, all)| (*owner, &all[0].instance)));
        names.extend(self.cluster.instances.values().map(|it| (it.uuid, &it.name)));
        names.into_iter().filter_map(|(owner, name)| self.upload(owner, name, remote)).collect()
    }

    /// Returns the node that reads the backup for a scheduled drill, once there is one.
    fn reader(&self, instance: &Instance, schedule: &'a BackupSchedule) -> Option<&'a NodeName> {
        let Some(name) = &schedule.remote else {
            let mut own = self.generations_of(instance.uuid).iter();
            return own.any(|it| it.node == schedule.node && !it.is_missing).then_some(&schedule.node);
        };
        let remote = self.cluster.offsite.remotes.get(name)?;
        self.uploaded_ms(instance.uuid, remote).map(|_| &remote.node)
    }

    fn schedule_drill(
        &self,
        task: BackupTask,
        instance: &Instance,
        schedule: &'a BackupSchedule,
        drills: &Drills,
    ) -> BackupTask {
        let Some(reader) = self.reader(instance, schedule) else { return task };
        let due_ms = match self.cluster.offsite.proof(instance.uuid) {
            Some(proof)
                if task.fault.is_none() && (schedule.remote.is_none() || proof.remote == schedule.remote) =>
            {
                self.after(proof.at_ms, drills.every_ms)
            }
            Some(outdated) => self.after(outdated.at_ms, 0),
            None => self.after(instance.created_ms, 0),
        };
        self.due(task, due_ms.max(self.after(drills.since_ms, 0)), || {
            let backup = BackupChoice {
                remote: schedule.remote.clone(),
                node: Some(reader.clone()),
                ..BackupChoice::default()
            };
            let op = BackupDrill {
                backup,
                node: drills.node.clone(),
                pool: drills.pool.clone(),
                timeout_ms: drills.timeout_ms,
                ..BackupDrill::new(instance.name.clone())
            };
            Next {
                op: op.into(),
                node: drills.node.as_ref().unwrap_or(reader).clone(),
                primary: None,
                window_ms: drills.every_ms.max(schedule.window_ms),
                parallel: 1,
                cohort: None,
                may_wait: false,
            }
        })
    }

    fn drills(&self, started: &BTreeSet<&TaskKey>) -> Vec<BackupTask> {
        let mut schedules = Vec::from_iter(
            self.cluster.backup_schedules.values().filter_map(|it| Some((it, it.drills.as_ref()?))),
        );
        // Of an instance's schedules the last counts: one with a remote, and then the most frequent.
        schedules.sort_by_key(|(it, drills)| (it.remote.is_some(), std::cmp::Reverse(drills.every_ms)));
        let mut scheduled = BTreeMap::new();
        for (schedule, drills) in schedules {
            scheduled.extend(schedule.selected(self.cluster).map(|it| (it.uuid, (schedule, drills))));
        }
        let mut tasks = Vec::new();
        for instance in self.cluster.instances.values() {
            let proof = self.cluster.offsite.proof(instance.uuid);
            let mut task =
                self.task(TaskKey::drill(instance.uuid), Some(&instance.name), proof.map(|it| it.at_ms));
            task.remote = proof.and_then(|it| it.remote.clone());
            if let Some((schedule, drills)) = scheduled.get(&instance.uuid) {
                if proof.is_none() {
                    task.remote.clone_from(&schedule.remote);
                }
                tasks.push(self.schedule_drill(task, instance, schedule, drills));
            } else if proof.is_some() || task.fault.is_some() || started.contains(&task.key) {
                tasks.push(task);
            }
        }
        tasks
    }
}
