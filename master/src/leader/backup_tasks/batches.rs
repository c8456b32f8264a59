//! Forms the batches of one pass of the scheduler: the uploads of a cohort from one node to one remote start together.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    backup_health::tasks::BackupTask,
    names::{NodeName, RemoteName},
    offsite::{BATCH_MAX, Batch, Cohort},
};
use uuid::Uuid;

/// The way in which a task that is due gets its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// It needs a turn of its own, alone or as the first of a batch.
    TakesTurn,
    /// It joins a batch that starts in this pass.
    Joins,
    /// It waits for the other backups of its cohort.
    Gathers,
    /// Its node has no room for another batch of this size.
    NodeIsFull,
}

type Key = (RemoteName, NodeName, Cohort);

#[derive(Default)]
struct Group {
    due: usize,
    /// Whether one of its uploads can wait no longer.
    is_ready: bool,
    /// The generations whose uploads start.
    started: Vec<Uuid>,
}

pub(super) struct Batches {
    groups: BTreeMap<Key, Group>,
    running: BTreeSet<Uuid>,
    /// The uploads in the batches of each node.
    on_nodes: BTreeMap<NodeName, usize>,
}

fn key(task: &BackupTask) -> Option<Key> {
    let next = task.next.as_ref()?;
    Some((task.key.remote.clone()?, next.node.clone(), next.cohort.clone()?))
}

impl Batches {
    /// Groups the tasks that neither have a job nor pause after a failure.
    pub(super) fn new<'a>(idle: impl Iterator<Item = &'a BackupTask>) -> Self {
        let mut groups = BTreeMap::<_, Group>::new();
        for task in idle {
            if let (Some(key), Some(next)) = (key(task), &task.next) {
                let group = groups.entry(key).or_default();
                group.due += 1;
                group.is_ready |= !next.may_wait;
            }
        }
        Batches { groups, running: BTreeSet::new(), on_nodes: BTreeMap::new() }
    }

    /// Counts a running job, and returns whether it takes a turn. Of a batch, only the first does.
    pub(super) fn count_running(&mut self, task: &BackupTask, batch: Option<Uuid>) -> bool {
        let Some(batch) = batch else { return true };
        if let Some(next) = &task.next {
            *self.on_nodes.entry(next.node.clone()).or_default() += 1;
        }
        self.running.insert(batch)
    }

    pub(super) fn admission(&self, task: &BackupTask) -> Admission {
        let Some((key, group)) = key(task).and_then(|key| self.groups.get_key_value(&key)) else {
            return Admission::TakesTurn;
        };
        let room = BATCH_MAX.saturating_sub(self.on_nodes.get(&key.1).copied().unwrap_or(0));
        match group.started.len() {
            _ if !group.is_ready => Admission::Gathers,
            0 if group.due.min(BATCH_MAX) <= room => Admission::TakesTurn,
            1..BATCH_MAX => Admission::Joins,
            _ => Admission::NodeIsFull,
        }
    }

    pub(super) fn start(&mut self, task: &BackupTask) {
        let generation = task.next.as_ref().and_then(|it| it.op.uploaded_generation());
        let Some((key, generation)) = key(task).zip(generation) else { return };
        let Some(group) = self.groups.get_mut(&key) else { return };
        if group.started.is_empty() {
            *self.on_nodes.entry(key.1).or_default() += group.due.min(BATCH_MAX);
        }
        group.started.push(generation);
    }

    /// Names the batch in the operation of a task that starts, unless it starts alone.
    pub(super) fn label(&self, task: &mut BackupTask) {
        let Some(group) = key(task).and_then(|key| self.groups.get(&key)) else { return };
        if let ([id, _, ..], Some(next)) = (&group.started[..], &mut task.next) {
            let size = u32::try_from(group.started.len()).expect("a batch has a bound");
            next.op.join_batch(Batch { id: *id, size });
        }
    }
}
