//! Recovery from the loss of the quorum: an admin can make one master candidate continue alone, as a new Raft group.
//! The others then belong to an obsolete group, and each steps aside as soon as it learns of the new one.
//!
//! Both transitions are recorded on disk and carried out first thing by the next process, so a crash leaves nothing
//! half done.

use std::path::{Path, PathBuf};

use muster_host::{
    Config, FileError, MODE_PRIVATE, error_chain, remove_file_durably, wall_clock_ms, write_atomic,
};
use muster_proto::v1::TakeOverResponse;
use muster_replica::Survey;
use tonic::Status;

use super::{Candidate, CandidateError};
use crate::{
    nodes::epoch::{epoch, generation_above},
    store::{self, Reader, StoreError, StoreMachine, decode, keys},
};

/// Says that this host's copy is to be that of a new group. It stays until this host is the master.
const ALONE: &str = "no-voting";
/// Says that a newer group has the cluster: this host's copy is to be kept under another name.
const REPLACED: &str = "replaced";
/// Says that this host is no master candidate any more: its copy is to be removed.
pub(super) const FORGOTTEN: &str = "forgotten";
/// Says that the store was migrated from release 5759b74, and has no group yet. Unlike [`ALONE`], it accepts no loss of commits.
pub(crate) const MIGRATED: &str = "migrated";
/// What the next process may have to do.
pub(super) const NOTES: [&str; 4] = [ALONE, REPLACED, FORGOTTEN, MIGRATED];

/// Removes the files that release 5759b74 kept beside its store.
pub(crate) fn remove_files_before_raft(directory: &Path) -> Result<(), FileError> {
    ["ca.key", "ca.pem", "cluster.db.commits"]
        .iter()
        .try_for_each(|name| remove_file_durably(&directory.join(name)))
}

impl Candidate {
    /// Has the next daemon continue with what this host has, whatever others have seen.
    ///
    /// # Errors
    /// When a daemon runs here, or there is nothing to continue with.
    pub fn accept_loss(config: &Config) -> Result<(), CandidateError> {
        let candidate = Self::of(config)?;
        store::stored_format(&candidate.store())?;
        Ok(candidate.note(ALONE)?)
    }

    pub(super) fn is_noted(&self, note: &str) -> bool {
        self.directory().join(note).exists()
    }

    pub(super) fn note(&self, note: &str) -> Result<(), FileError> {
        write_atomic(&self.directory().join(note), b"", MODE_PRIVATE)
    }

    /// Has the daemon begin anew, with what this note says.
    pub(super) fn begin_anew(&self, note: &str) -> Result<(), FileError> {
        self.note(note)?;
        self.ended.cancel();
        Ok(())
    }

    /// Does what the process before noted.
    pub(super) async fn follow_notes(&self) -> Result<(), CandidateError> {
        if self.is_noted(REPLACED) {
            self.set_aside()?;
        }
        if self.is_noted(REPLACED) || self.is_noted(FORGOTTEN) {
            self.remove_files()?;
        }
        if self.is_noted(MIGRATED) {
            self.make_group().await?;
            remove_files_before_raft(&self.directory())?;
            remove_file_durably(&self.directory().join(MIGRATED))?;
        }
        if self.is_noted(ALONE) { self.make_group().await } else { Ok(()) }
    }

    fn set_aside(&self) -> Result<(), StoreError> {
        let kept: Option<PathBuf> = store::set_aside(&self.store(), &store::moment(wall_clock_ms()))?;
        tracing::warn!(
            kept = kept.map(|kept| kept.display().to_string()),
            "the cluster continued without this host, whose store is out of date and was moved aside; to make this \
             host a master candidate again, run on the master: gnt-node modify --master-candidate yes {}",
            self.name
        );
        Ok(())
    }

    /// Makes this host's copy that of a new group, whose only member is this host. Can be repeated.
    pub(super) async fn make_group(&self) -> Result<(), CandidateError> {
        self.own.save(&self.directory())?;
        let machine = Box::new(StoreMachine::open(&self.store(), self.level.clone())?);
        let made = muster_replica::recover(&self.directory(), machine, self.contact(self.ip()?)).await;
        made.map_err(StoreError::from)?;
        Ok(())
    }

    /// Whether an admin has had this host continue without the others, and it has not been the master since.
    pub(crate) fn continues_alone(&self) -> bool {
        self.is_noted(ALONE)
    }

    /// It is the master.
    pub(crate) fn has_taken_over(&self) -> Result<(), StoreError> {
        Ok(remove_file_durably(&self.directory().join(ALONE))?)
    }

    /// Tells whether the candidates can elect a master. If they can't, and this copy is the newest, `no_voting` makes this host the
    /// master soon.
    pub(super) async fn take_over(&self, no_voting: bool) -> Result<TakeOverResponse, Status> {
        let node = self.name.to_string();
        let Some(replica) = self.replica() else {
            // It is the master of nothing yet.
            return Ok(TakeOverResponse { node, ..TakeOverResponse::default() });
        };
        if replica.state().members.is_empty() {
            return Err(self.not_here());
        }
        let Survey { has_majority, silent, newer, outdated } = replica.survey().await;
        if has_majority {
            return Ok(TakeOverResponse { node, outdated, ..TakeOverResponse::default() });
        }
        let (missing, newer) = (silent, newer.unwrap_or_default());
        if no_voting && newer.is_empty() {
            tracing::warn!(?missing, "continuing without the other master candidates, as an admin requested");
            self.begin_anew(ALONE).map_err(|error| Status::internal(error_chain(&error)))?;
        }
        Ok(TakeOverResponse { node, missing, newer, outdated })
    }

    /// How often the group that this copy is of was made anew.
    pub(super) fn generation(&self) -> Result<u64, StoreError> {
        let store = self.store();
        if !store.exists() {
            return Ok(0);
        }
        if let Some(replica) = self.replica() {
            // One of before would count as that of an old group. What can't be written is told by the member.
            replica.write_out().unwrap_or_default();
        }
        let record = Reader::open(&store)?.record(keys::GENERATION)?;
        Ok(record.map_or(Ok(0), |text| decode(keys::GENERATION, &text))?)
    }

    /// What a candidate is told that is in no group with this one.
    pub(super) fn epoch(&self) -> u64 {
        epoch(self.generation().unwrap_or_default(), self.state().term)
    }

    /// Returns when another candidate has refused this one, and is in a newer group.
    pub(crate) async fn replaced(&self) {
        let mut heard = self.connections.epoch_heard.subscribe();
        loop {
            let newest = *heard.borrow_and_update();
            if self.generation().is_ok_and(|own| generation_above(newest) > own + 1) {
                return;
            }
            // The sender lives as long as this.
            drop(heard.changed().await);
        }
    }

    /// Has the daemon put this host's copy aside, and wait until an admin gives it a new one.
    pub(crate) fn give_way(&self) -> Result<(), FileError> {
        self.begin_anew(REPLACED)
    }
}
