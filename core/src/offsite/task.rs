//! Identifies the work on backups that the master repeats, and describes its failures.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::names::{RemoteName, ScheduleName};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskKind {
    /// A schedule's backup to its node.
    Backup,
    Check,
    Prune,
    Save,
    Upload,
    Drill,
    /// The listing of a followed remote, which is no job.
    Follow,
    /// The update of a standby instance. Until that exists, the key has the UUID of its source.
    Standby,
}

impl TaskKind {
    pub fn as_str(self) -> &'static str {
        match self {
            TaskKind::Backup => "backup",
            TaskKind::Check => "check",
            TaskKind::Prune => "prune",
            TaskKind::Save => "save-config",
            TaskKind::Upload => "upload",
            TaskKind::Drill => "drill",
            TaskKind::Follow => "follow",
            TaskKind::Standby => "standby",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskKey {
    pub kind: TaskKind,
    /// `None` for a drill, because an instance has only one proof.
    pub remote: Option<RemoteName>,
    pub schedule: Option<ScheduleName>,
    pub instance: Option<Uuid>,
}

impl TaskKey {
    pub fn new(kind: TaskKind, remote: &RemoteName, instance: Option<Uuid>) -> Self {
        TaskKey { kind, remote: Some(remote.clone()), schedule: None, instance }
    }

    pub fn backup(schedule: &ScheduleName, instance: Uuid) -> Self {
        TaskKey {
            kind: TaskKind::Backup,
            remote: None,
            schedule: Some(schedule.clone()),
            instance: Some(instance),
        }
    }

    pub fn drill(instance: Uuid) -> Self {
        TaskKey { kind: TaskKind::Drill, remote: None, schedule: None, instance: Some(instance) }
    }
}

/// The last failure of a task. It is stored until an attempt disproves it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub task: TaskKey,
    pub job: u64,
    pub error: String,
    /// The failed attempts since the last success.
    pub attempts: u32,
    /// The highest sequence number of a backup that has failed its drill.
    pub sequence: u64,
    /// The remote from which that was read.
    pub remote: Option<RemoteName>,
}
