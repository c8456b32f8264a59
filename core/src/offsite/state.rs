//! The remotes in the configuration, and each instance's last upload and drill.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Failure, Following, Location, RemoteBackup, Secrets, TaskKey};
use crate::{
    names::{NodeName, RemoteName},
    refusal::Refusal,
    retention::Retention,
    shared_map::SharedMap,
};

/// A restic repository outside the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    pub uuid: Uuid,
    pub name: RemoteName,
    pub location: Location,
    pub secrets_id: Uuid,
    /// The node that lists, checks and prunes it. Each node uploads its own generations.
    pub node: NodeName,
    pub retention: Retention,
    /// The limit of each upload in MiB/s; 0 for none.
    pub bandwidth: u32,
    /// Most uploads that the master starts at a time.
    pub parallel: u32,
    /// An upload is overdue after this time.
    pub window_ms: u64,
    pub is_append_only: bool,
    /// Set for an existing repository, and in a restored configuration: another cluster may still be using it.
    pub is_read_only: bool,
    pub added_ms: u64,
    /// When the configuration was last saved there.
    pub saved_ms: Option<u64>,
    pub pruned_ms: Option<u64>,
    #[serde(default)]
    pub state: RemoteState,
}

/// The state of a remote, as jobs have found it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteState {
    /// The claim of this cluster's last take-over.
    pub claim: Option<Uuid>,
    /// The highest sequence number that the remote had then.
    pub sequence: u64,
    /// Whether another cluster has taken it over since.
    pub is_superseded: bool,
    /// The last check that has passed.
    pub checked_ms: Option<u64>,
    pub damage: Option<Damage>,
    pub failures: Vec<Failure>,
    /// Set while this cluster keeps standby instances of the backups there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub following: Option<Box<Following>>,
    /// The sources whose standby instances were promoted or removed. They get no new one by themselves.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ended_sources: BTreeSet<Uuid>,
}

/// Evidence that a remote has lost data. It stays until a check disproves it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    pub error: String,
    /// Whether only a check that reads all data would find it.
    pub is_in_data: bool,
}

/// The newest backup of an instance, or of the configuration, that the cluster has recorded as uploaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    pub owner: Uuid,
    /// 0 for the configuration.
    pub generation: u32,
    pub created_ms: u64,
    pub sequence: u64,
}

impl Upload {
    /// Whether a backup on the remote is this one, or a successor of it.
    pub fn is_met_by(&self, backup: &RemoteBackup) -> bool {
        let is_successor = !backup.is_superseded && backup.sequence > self.sequence;
        backup.label.owner == self.owner && (backup.label.created_ms == self.created_ms || is_successor)
    }

    /// Names it in a message. The master replaces the UUID with the name of the instance.
    pub(super) fn describe(&self) -> String {
        match self.generation {
            0 => "the configuration".to_owned(),
            number => format!("generation {number} of {}", self.owner),
        }
    }
}

/// The place in the lineage of an instance's newest upload to one remote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadHead {
    pub generation: u32,
    pub sequence: u64,
    /// Whether the instance has been restored from it, and the remote has not been taken over since.
    pub is_restored: bool,
}

/// The part of a remote that a node needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteAccess {
    pub name: RemoteName,
    pub location: Location,
    pub bandwidth: u32,
    pub secrets_id: Uuid,
    /// Empty in a plan. The master adds them to each call that it sends.
    #[serde(skip)]
    pub secrets: Secrets,
}

impl Remote {
    pub fn access(&self) -> Box<RemoteAccess> {
        let Remote { name, location, bandwidth, secrets_id, .. } = self.clone();
        Box::new(RemoteAccess { name, location, bandwidth, secrets_id, secrets: Secrets::default() })
    }
}

/// A drill that has passed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    pub at_ms: u64,
    pub generation: u32,
    /// `None` if the generation was read from a node.
    pub remote: Option<RemoteName>,
}

/// An instance's last upload and drill. It is not part of the instance, because those jobs do not lock that.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHistory {
    pub instance: Uuid,
    /// The time of the newest uploaded generation, by the UUID of the remote.
    pub uploaded_ms: BTreeMap<Uuid, u64>,
    /// The highest number that was uploaded. Later generations stay above it, even if the local ones are lost.
    pub generation: u32,
    pub proof: Option<Proof>,
    /// The rest of what is known about those uploads. Release 0.3.0 recorded only their times.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub heads: BTreeMap<Uuid, UploadHead>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<Failure>,
    /// Whether its guest ran when the site was lost, and has not been started since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_start: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Offsite {
    pub remotes: Arc<BTreeMap<RemoteName, Remote>>,
    pub histories: SharedMap<Uuid, BackupHistory>,
}

impl Offsite {
    pub fn is_empty(&self) -> bool {
        self.remotes.is_empty() && self.histories.is_empty()
    }

    pub fn remote(&self, name: &RemoteName) -> Result<&Remote, Refusal> {
        let known = || self.remotes.keys().map(RemoteName::as_str);
        self.remotes.get(name).ok_or_else(|| Refusal::unknown("remote", name.as_str(), known()))
    }

    pub fn writable(&self, name: &RemoteName) -> Result<&Remote, Refusal> {
        let remote = self.remote(name)?;
        if !remote.is_read_only {
            return Ok(remote);
        }
        Err(Refusal::wrong_state(if remote.state.is_superseded {
            format!(
                "remote {name} is read-only, because a restored copy of this cluster has taken it over. If that was a \
                 mistake, run gnt-backup remote take-over {name}"
            )
        } else {
            format!("remote {name} is read-only until you run gnt-backup remote take-over {name}")
        }))
    }

    /// Returns a remote with the settings by which it is followed.
    pub fn followed(&self, name: &RemoteName) -> Result<(&Remote, &Following), Refusal> {
        let remote = self.remote(name)?;
        let following = remote.following().ok_or_else(|| {
            Refusal::wrong_state(format!(
                "remote {name} is not followed: run gnt-backup standby follow {name}"
            ))
        })?;
        Ok((remote, following))
    }

    /// Returns the time of the newest generation of an instance that was uploaded to any remote.
    pub fn uploaded_ms(&self, instance: Uuid) -> Option<u64> {
        self.histories.get(&instance)?.uploaded_ms.values().copied().max()
    }

    /// Returns the highest sequence number that a backup of an instance is known to have on a remote.
    pub(crate) fn highest_sequence(&self, instance: Uuid) -> u64 {
        let uploads = self.remotes.values().filter_map(|it| self.upload(instance, it.uuid));
        let taken_over = self.remotes.values().map(|it| it.state.sequence);
        uploads.map(|it| it.sequence).chain(taken_over).max().unwrap_or(0)
    }

    /// Returns the highest sequence number of a backup of an instance whose failed drill still stands.
    pub(crate) fn failed_drill_sequence(&self, instance: Uuid) -> u64 {
        self.failure(&TaskKey::drill(instance)).map_or(0, |failure| failure.sequence)
    }

    /// Returns the newest recorded upload of an instance to a remote.
    pub fn upload(&self, instance: Uuid, remote: Uuid) -> Option<Upload> {
        let history = self.histories.get(&instance)?;
        let created_ms = *history.uploaded_ms.get(&remote)?;
        let head = history.heads.get(&remote);
        Some(Upload {
            owner: instance,
            generation: head.map_or(history.generation, |it| it.generation),
            created_ms,
            sequence: head.map_or(created_ms, |it| it.sequence),
        })
    }

    /// Lists what a remote must have: the newest upload of each instance, and of the configuration of this cluster.
    pub fn uploads(&self, cluster: Uuid, remote: &Remote) -> Vec<Upload> {
        let saved =
            remote.saved_ms.map(|ms| Upload { owner: cluster, generation: 0, created_ms: ms, sequence: ms });
        self.histories
            .keys()
            .filter_map(|instance| self.upload(*instance, remote.uuid))
            .chain(saved)
            .collect()
    }

    /// Returns the last failure of a task, unless an attempt has disproved it.
    pub fn failure(&self, task: &TaskKey) -> Option<&Failure> {
        let of_instance = task.instance.and_then(|it| self.histories.get(&it)).map(|it| &it.failures);
        let of_remote = task.remote.as_ref().and_then(|it| self.remotes.get(it)).map(|it| &it.state.failures);
        of_instance.into_iter().chain(of_remote).flatten().find(|it| it.task == *task)
    }

    pub fn awaits_start(&self, instance: Uuid) -> bool {
        self.histories.get(&instance).is_some_and(|it| it.awaits_start)
    }

    pub fn proof(&self, instance: Uuid) -> Option<&Proof> {
        self.histories.get(&instance)?.proof.as_ref()
    }
}
