//! The calls of off-site backups and restore drills.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{BackupCall, BackupImage, Call, Image, MasterCall, NodeCall};
use crate::{
    hooks::{DRILL_DIRECTORY, Env},
    names::{GenerationName, NodeName, RemoteName},
    offsite::{Label, RemoteAccess},
    retention::Retention,
};

/// A node's work on a remote. None needs an undo: what an interruption leaves is never listed, and is pruned later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteTask {
    /// Tests the key and the credentials.
    Open {
        creates: bool,
    },
    Upload {
        directory: Uuid,
        name: GenerationName,
        label: Label,
    },
    /// Uploads the archive of [`OffsiteCall::SendConfiguration`].
    SaveConfiguration {
        label: Label,
    },
    Check {
        reads_data: bool,
    },
    /// Deletes the backups in `forget`, or if there are none, those of this cluster that have expired.
    Prune {
        cluster: Uuid,
        retention: Retention,
        forget: Vec<Uuid>,
        now_ms: u64,
    },
}

impl RemoteTask {
    pub(super) fn text(&self, remote: &RemoteName) -> String {
        match self {
            RemoteTask::Open { creates: true } => format!("create remote {remote}"),
            RemoteTask::Open { creates: false } => format!("open remote {remote}"),
            RemoteTask::Upload { label, .. } => {
                format!("upload generation {} to remote {remote}", label.generation)
            }
            RemoteTask::SaveConfiguration { .. } => format!("upload the configuration to remote {remote}"),
            RemoteTask::Check { .. } => format!("check remote {remote}"),
            RemoteTask::Prune { .. } => format!("prune remote {remote}"),
        }
    }
}

/// The master's own part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "offsite")]
pub enum OffsiteCall {
    /// Gives a node an archive with a configuration backup and the hook set.
    SendConfiguration { node: NodeName, remote: RemoteName },
    /// Runs [`DRILL_DIRECTORY`] with these variables besides the job's.
    RunDrillScripts { node: NodeName, env: Env },
}

impl OffsiteCall {
    pub(super) fn text(&self) -> String {
        match self {
            OffsiteCall::SendConfiguration { .. } => "stage the configuration and the hook set".to_owned(),
            OffsiteCall::RunDrillScripts { .. } => format!("run {DRILL_DIRECTORY}"),
        }
    }

    pub fn node(&self) -> &NodeName {
        let (OffsiteCall::SendConfiguration { node, .. } | OffsiteCall::RunDrillScripts { node, .. }) = self;
        node
    }
}

impl Call {
    /// Returns the remote that it uses, and its task unless it reads a disk.
    pub fn remote_mut(&mut self) -> Option<(&mut RemoteAccess, Option<&RemoteTask>)> {
        match self {
            Call::Node(_, NodeCall::Backup(BackupCall::Remote { remote, task })) => {
                Some((remote, Some(task)))
            }
            Call::Master(MasterCall::CopyImage {
                from: Image::Backup(BackupImage::Remote { remote, .. }),
                ..
            }) => Some((remote, None)),
            Call::Node(..) | Call::Master(_) => None,
        }
    }
}
