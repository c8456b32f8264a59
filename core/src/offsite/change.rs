//! The edits of remotes and of the instances' backup histories.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    BackupHistory, Damage, Failure, Following, Offsite, Proof, Remote, RemoteState, TaskKey, TaskKind,
    Upload, UploadHead,
};
use crate::names::RemoteName;

/// The most failures that a remote keeps. Beyond its own, they are of uploads of removed instances, and of
/// standby instances that could not be created.
pub(crate) const REMOTE_FAILURES_MAX: usize = 64;

/// An edit of [`Offsite`]. Each leaves alone what concurrent jobs may change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OffsiteChange {
    RemotePut(Box<Remote>),
    RemoteRemove(RemoteName),
    Saved(RemoteName, u64),
    Pruned(RemoteName, u64),
    /// A check has passed. It disproves damage in the data only if it has read them.
    Checked {
        remote: RemoteName,
        at_ms: u64,
        has_read_data: bool,
    },
    Damaged(RemoteName, Damage),
    /// This cluster has become the writer. `sequence` is the highest on the remote, from the step's output.
    TakenOver {
        remote: RemoteName,
        claim: Uuid,
        sequence: u64,
    },
    /// Another cluster has.
    Superseded(RemoteName),
    /// The remote no longer has the configuration that was last saved there.
    Unsaved(RemoteName),
    /// `None` forgets the uploads to that remote.
    Uploaded {
        instance: Uuid,
        remote: Uuid,
        created_ms: Option<u64>,
        generation: u32,
        /// `None` in a job of release 0.3.0.
        #[serde(default)]
        sequence: Option<u64>,
        /// Whether a restore has found it there.
        #[serde(default)]
        is_restored: bool,
    },
    Proven(Uuid, Proof),
    /// Sets or clears the failure of a task, in the history of an instance.
    InstanceFailure(Uuid, TaskKey, Option<Box<Failure>>),
    /// The same in a remote, for its own tasks and the uploads of removed instances.
    RemoteFailure(RemoteName, TaskKey, Option<Box<Failure>>),
    /// Sets whether a restore of the site is to start an instance.
    AwaitsStart(Uuid, bool),
    /// Sets how a remote is followed, and forgets the failed creations of standby instances.
    Follow(RemoteName, Option<Box<Following>>),
    /// Sets whether the standby instance of a source has been promoted or removed.
    SourceEnded(RemoteName, Uuid, bool),
    HistoryRemove(Uuid),
    /// An instance is back from the trash.
    HistoryPut(Box<BackupHistory>),
}

impl OffsiteChange {
    /// Returns the change that records an upload.
    pub(crate) fn uploaded(remote: Uuid, upload: &Upload, is_restored: bool) -> Self {
        let &Upload { owner: instance, generation, created_ms, sequence } = upload;
        Self::Uploaded {
            instance,
            remote,
            created_ms: Some(created_ms),
            generation,
            sequence: Some(sequence),
            is_restored,
        }
    }

    /// Returns the change that forgets the uploads of an instance to a remote.
    pub(crate) fn forgotten(instance: Uuid, remote: Uuid) -> Self {
        Self::Uploaded {
            instance,
            remote,
            created_ms: None,
            generation: 0,
            sequence: None,
            is_restored: false,
        }
    }

    /// Returns the instance whose history it changes; `None` if it changes a remote.
    pub(crate) fn instance(&self) -> Option<Uuid> {
        match self {
            Self::RemotePut(_)
            | Self::RemoteRemove(_)
            | Self::Saved(..)
            | Self::Pruned(..)
            | Self::Checked { .. }
            | Self::Damaged(..)
            | Self::TakenOver { .. }
            | Self::Superseded(_)
            | Self::Unsaved(_)
            | Self::Follow(..)
            | Self::SourceEnded(..)
            | Self::RemoteFailure(..) => None,
            Self::Uploaded { instance, .. }
            | Self::Proven(instance, _)
            | Self::InstanceFailure(instance, ..)
            | Self::AwaitsStart(instance, _)
            | Self::HistoryRemove(instance) => Some(*instance),
            Self::HistoryPut(history) => Some(history.instance),
        }
    }

    /// Applies it. An instance that was removed during the job gets no history.
    pub(crate) fn apply(self, offsite: &mut Offsite, exists: impl Fn(Uuid) -> bool) {
        if let Some(instance) = self.instance()
            && !offsite.histories.contains_key(&instance)
            && exists(instance)
        {
            offsite.histories.insert(instance, BackupHistory { instance, ..BackupHistory::default() });
        }
        match self {
            Self::RemotePut(remote) => offsite.put(*remote),
            Self::RemoteRemove(name) => drop(Arc::make_mut(&mut offsite.remotes).remove(&name)),
            Self::Saved(name, ms) => offsite.change_remote(&name, |it| it.saved_ms = Some(ms)),
            Self::Unsaved(name) => offsite.change_remote(&name, |it| it.saved_ms = None),
            Self::Pruned(name, ms) => offsite.change_remote(&name, |it| it.pruned_ms = Some(ms)),
            Self::Checked { remote, at_ms, has_read_data } => offsite.change_remote(&remote, |it| {
                it.state.checked_ms = Some(at_ms);
                it.state.damage.take_if(|damage| has_read_data || !damage.is_in_data);
            }),
            Self::Damaged(name, mut damage) => offsite.change_remote(&name, |it| {
                damage.is_in_data |= it.state.damage.as_ref().is_some_and(|known| known.is_in_data);
                it.state.damage = Some(damage);
            }),
            Self::TakenOver { remote, claim, sequence } => offsite.change_remote(&remote, |it| {
                it.is_read_only = false;
                it.state.is_superseded = false;
                it.state.claim = Some(claim);
                it.state.sequence = sequence;
                // The next restore of the site must find this cluster's configuration.
                it.saved_ms = None;
            }),
            Self::Superseded(name) => offsite.change_remote(&name, |it| {
                it.is_read_only = true;
                it.state.is_superseded = true;
            }),
            Self::Uploaded { instance, remote, created_ms: None, .. } => {
                offsite.change_history(instance, |it| {
                    it.uploaded_ms.remove(&remote);
                    it.heads.remove(&remote);
                })
            }
            Self::Uploaded { instance, remote, created_ms: Some(ms), generation, sequence, is_restored } => {
                let head = UploadHead { generation, sequence: sequence.unwrap_or(ms), is_restored };
                offsite.change_history(instance, |it| it.add_upload(remote, ms, head));
            }
            Self::Proven(instance, proof) => offsite.change_history(instance, |it| it.proof = Some(proof)),
            Self::InstanceFailure(instance, task, failure) => {
                offsite.change_history(instance, |it| set_failure(&mut it.failures, &task, failure))
            }
            Self::RemoteFailure(name, task, failure) => {
                offsite.change_remote(&name, |it| it.state.set_failure(&task, failure))
            }
            Self::AwaitsStart(instance, awaits) => {
                offsite.change_history(instance, |it| it.awaits_start = awaits)
            }
            Self::Follow(name, following) => offsite.change_remote(&name, |it| it.state.follow(following)),
            Self::SourceEnded(name, source, has_ended) => {
                offsite.change_remote(&name, |it| it.state.end_source(source, has_ended))
            }
            Self::HistoryRemove(instance) => drop(offsite.histories.remove(&instance)),
            Self::HistoryPut(history) => offsite.histories.insert(history.instance, *history),
        }
    }
}

fn set_failure(failures: &mut Vec<Failure>, task: &TaskKey, failure: Option<Box<Failure>>) {
    failures.retain(|it| it.task != *task);
    failures.extend(failure.map(|it| *it));
}

impl RemoteState {
    fn set_failure(&mut self, task: &TaskKey, failure: Option<Box<Failure>>) {
        set_failure(&mut self.failures, task, failure);
        if self.failures.len() > REMOTE_FAILURES_MAX
            && let Some(oldest) = self.failures.iter().position(|it| it.task.instance.is_some())
        {
            self.failures.remove(oldest);
        }
    }

    fn follow(&mut self, following: Option<Box<Following>>) {
        self.following = following;
        self.failures.retain(|it| it.task.kind != TaskKind::Standby);
    }

    fn end_source(&mut self, source: Uuid, has_ended: bool) {
        if has_ended {
            self.ended_sources.insert(source);
        } else {
            self.ended_sources.remove(&source);
        }
    }
}

impl Offsite {
    fn put(&mut self, mut remote: Remote) {
        let remotes = Arc::make_mut(&mut self.remotes);
        if let Some(before) = remotes.remove(&remote.name) {
            remote.is_read_only |= before.state.is_superseded;
            remote = Remote {
                saved_ms: before.saved_ms,
                pruned_ms: before.pruned_ms,
                state: before.state,
                ..remote
            };
        }
        remotes.insert(remote.name.clone(), remote);
    }

    fn change_remote(&mut self, name: &RemoteName, change: impl FnOnce(&mut Remote)) {
        if let Some(remote) = Arc::make_mut(&mut self.remotes).get_mut(name) {
            change(remote);
        }
    }

    fn change_history(&mut self, instance: Uuid, change: impl FnOnce(&mut BackupHistory)) {
        if let Some(history) = self.histories.get_mut(&instance) {
            change(history);
        }
    }
}

impl BackupHistory {
    /// Records an upload, unless a newer one is on record: a backlog is uploaded from the newest.
    fn add_upload(&mut self, remote: Uuid, created_ms: u64, head: UploadHead) {
        let is_newest = match (self.heads.get(&remote), self.uploaded_ms.get(&remote)) {
            // The remote knows better than a restored configuration.
            _ if head.is_restored => true,
            (Some(known), _) => (head.sequence, head.generation) >= (known.sequence, known.generation),
            (None, Some(known_ms)) => head.generation >= self.generation || head.sequence > *known_ms,
            (None, None) => true,
        };
        self.generation = self.generation.max(head.generation);
        if is_newest {
            self.uploaded_ms.insert(remote, created_ms);
            self.heads.insert(remote, head);
        }
    }
}
