//! Identifies the work on backups that the master repeats.

use uuid::Uuid;

use crate::{
    model::{Cluster, Instance},
    names::RemoteName,
    ops::Op,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskKind {
    Prune,
    Save,
    Upload,
    Drill,
}

impl TaskKind {
    pub fn as_str(self) -> &'static str {
        match self {
            TaskKind::Prune => "prune",
            TaskKind::Save => "save-config",
            TaskKind::Upload => "upload",
            TaskKind::Drill => "drill",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskKey {
    pub kind: TaskKind,
    /// `None` for a drill, because an instance has only one proof.
    pub remote: Option<RemoteName>,
    pub instance: Option<Uuid>,
}

impl TaskKey {
    pub fn new(kind: TaskKind, remote: &RemoteName, instance: Option<Uuid>) -> Self {
        TaskKey { kind, remote: Some(remote.clone()), instance }
    }

    pub fn drill(instance: &Instance) -> Self {
        TaskKey { kind: TaskKind::Drill, remote: None, instance: Some(instance.uuid) }
    }

    /// Returns the task that a job performs, whoever has submitted it.
    pub fn of(cluster: &Cluster, op: &Op) -> Option<Self> {
        if let Op::BackupUpload(op) = op {
            let owner = op.find(cluster).ok().and_then(|it| it.owner);
            Some(TaskKey::new(
                TaskKind::Upload,
                &op.remote,
                owner.or(cluster.instances.get(&op.instance).map(|it| it.uuid)),
            ))
        } else if let Op::BackupDrill(op) = op {
            cluster.instances.get(&op.instance).map(TaskKey::drill)
        } else if let Op::RemoteSave(op) = op {
            Some(TaskKey::new(TaskKind::Save, &op.name, None))
        } else if let Op::RemotePrune(op) = op {
            op.forget.is_empty().then(|| TaskKey::new(TaskKind::Prune, &op.name, None))
        } else {
            None
        }
    }
}
