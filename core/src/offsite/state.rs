//! The remotes in the configuration, and each instance's last upload and drill.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Location, Secrets};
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
        Some(self.remote(name)?).filter(|it| !it.is_read_only).ok_or_else(|| {
            Refusal::wrong_state(format!(
                "remote {name} is read-only until you run gnt-backup remote take-over {name}"
            ))
        })
    }

    /// Returns the time of the newest generation of an instance that was uploaded to any remote.
    pub fn uploaded_ms(&self, instance: Uuid) -> Option<u64> {
        self.histories.get(&instance)?.uploaded_ms.values().copied().max()
    }

    /// Returns the highest sequence number that a backup of an instance is known to have on a remote.
    pub(crate) fn highest_sequence(&self, instance: Uuid) -> u64 {
        self.uploaded_ms(instance).unwrap_or(0)
    }

    pub fn proof(&self, instance: Uuid) -> Option<&Proof> {
        self.histories.get(&instance)?.proof.as_ref()
    }
}

/// An edit of [`Offsite`]. Each leaves alone what concurrent jobs may change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OffsiteChange {
    RemotePut(Box<Remote>),
    RemoteRemove(RemoteName),
    Saved(RemoteName, u64),
    Pruned(RemoteName, u64),
    /// `None` forgets the uploads to that remote.
    Uploaded {
        instance: Uuid,
        remote: Uuid,
        created_ms: Option<u64>,
        generation: u32,
    },
    Proven(Uuid, Proof),
    HistoryRemove(Uuid),
}

impl OffsiteChange {
    /// Returns the instance whose history it changes; `None` if it changes a remote.
    pub(crate) fn instance(&self) -> Option<Uuid> {
        match self {
            Self::RemotePut(_) | Self::RemoteRemove(_) | Self::Saved(..) | Self::Pruned(..) => None,
            Self::Uploaded { instance, .. } | Self::Proven(instance, _) | Self::HistoryRemove(instance) => {
                Some(*instance)
            }
        }
    }

    /// Applies it. An instance that was removed during the job gets no history.
    pub(crate) fn apply(self, offsite: &mut Offsite, exists: impl Fn(Uuid) -> bool) {
        let (remotes, histories) = (Arc::make_mut(&mut offsite.remotes), &mut offsite.histories);
        if let Some(instance) = self.instance().filter(|it| !histories.contains_key(it) && exists(*it)) {
            histories.insert(instance, BackupHistory { instance, ..BackupHistory::default() });
        }
        match self {
            Self::RemotePut(remote) => {
                let Remote { saved_ms, pruned_ms, .. } = *remotes.get(&remote.name).unwrap_or(&remote);
                remotes.insert(remote.name.clone(), Remote { saved_ms, pruned_ms, ..*remote });
            }
            Self::RemoteRemove(name) => drop(remotes.remove(&name)),
            Self::Saved(name, ms) => remotes.get_mut(&name).map_or((), |it| it.saved_ms = Some(ms)),
            Self::Pruned(name, ms) => remotes.get_mut(&name).map_or((), |it| it.pruned_ms = Some(ms)),
            Self::Uploaded { instance, remote, created_ms, generation } => {
                histories.get_mut(&instance).map_or((), |it| {
                    it.generation = it.generation.max(generation);
                    let before = it.uploaded_ms.remove(&remote).unwrap_or(0);
                    it.uploaded_ms.extend(created_ms.map(|ms| (remote, ms.max(before))));
                })
            }
            Self::Proven(instance, proof) => {
                histories.get_mut(&instance).map_or((), |it| it.proof = Some(proof))
            }
            Self::HistoryRemove(instance) => drop(histories.remove(&instance)),
        }
    }
}
