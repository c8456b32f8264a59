//! The calls of off-site backups and restore drills.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{BackupCall, BackupImage, Call, CopyEndpoint, MasterCall, NodeCall};
use crate::{
    hooks::{DRILL_DIRECTORY, Env},
    names::{GenerationName, NodeName, RemoteName},
    offsite::{Batch, Label, RemoteAccess, TakeOver, Upload},
    retention::Retention,
};

/// A node's work on a remote. None needs an undo: what an interruption leaves is never listed, and is pruned later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteTask {
    /// Tests the key and the credentials.
    Open {
        creates: bool,
        /// The uploads that the repository must have, to count as the same one.
        #[serde(default)]
        uploads: Vec<Upload>,
    },
    TakeOver {
        request: TakeOver,
    },
    Upload {
        directory: Uuid,
        name: GenerationName,
        label: Label,
        /// Set while the remote is damaged. The upload then relies on no earlier one, and reads its result back.
        #[serde(default)]
        verifies: bool,
        /// The uploads with which it shares its runs of restic.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        batch: Option<Batch>,
    },
    /// Uploads the archive of [`OffsiteCall::SendConfiguration`].
    SaveConfiguration {
        label: Label,
    },
    Check {
        reads_data: bool,
        #[serde(default)]
        uploads: Vec<Upload>,
        /// Reports those that the remote lacks in the output, instead of failing.
        #[serde(default)]
        accepts_loss: bool,
    },
    /// Deletes the backups in `forget`, or if there are none, those of this cluster that have expired.
    Prune {
        cluster: Uuid,
        retention: Retention,
        forget: Vec<Uuid>,
        /// The backups that the guards were shown. Others that have expired since then stay.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<Vec<Uuid>>,
        now_ms: u64,
        #[serde(default)]
        claim: Option<Uuid>,
        #[serde(default)]
        uploads: Vec<Upload>,
    },
}

impl RemoteTask {
    /// Returns the claim under which it writes.
    pub fn claim(&self) -> Option<Uuid> {
        match self {
            RemoteTask::Upload { label, .. } | RemoteTask::SaveConfiguration { label } => label.claim,
            RemoteTask::Prune { claim, .. } => *claim,
            RemoteTask::Open { .. } | RemoteTask::TakeOver { .. } | RemoteTask::Check { .. } => None,
        }
    }

    pub(super) fn text(&self, remote: &RemoteName) -> String {
        match self {
            RemoteTask::Open { creates: true, .. } => format!("create remote {remote}"),
            RemoteTask::Open { creates: false, .. } => format!("open remote {remote}"),
            RemoteTask::TakeOver { .. } => format!("take remote {remote} over"),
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
    pub fn remote(&self) -> Option<(&RemoteAccess, Option<&RemoteTask>)> {
        match self {
            Call::Node(_, NodeCall::Backup(BackupCall::Remote { remote, task })) => {
                Some((remote, Some(task)))
            }
            Call::Node(_, NodeCall::Backup(BackupCall::StageUpdate { remote, .. }))
            | Call::Master(MasterCall::CopyImage {
                from: CopyEndpoint::Backup(BackupImage::Remote { remote, .. }),
                ..
            }) => Some((remote, None)),
            Call::Node(..) | Call::Master(_) => None,
        }
    }

    /// Returns the same, for adding the remote's secrets.
    pub fn remote_mut(&mut self) -> Option<(&mut RemoteAccess, Option<&RemoteTask>)> {
        match self {
            Call::Node(_, NodeCall::Backup(BackupCall::Remote { remote, task })) => {
                Some((remote, Some(task)))
            }
            Call::Node(_, NodeCall::Backup(BackupCall::StageUpdate { remote, .. }))
            | Call::Master(MasterCall::CopyImage {
                from: CopyEndpoint::Backup(BackupImage::Remote { remote, .. }),
                ..
            }) => Some((remote, None)),
            Call::Node(..) | Call::Master(_) => None,
        }
    }
}
