//! The call journal: records each request before the node executes it, and then its answer.
//!
//! Plain synchronous code, generic over its storage and without a clock, for hook runs and backend calls alike.
//!
//! ```text
//! (unknown) --begin--> Begun --answer--> Answered
//!     |                  | process of the daemon ends
//!     |                  v
//!     |                Lost --begin again, if the caller may repeat it--> Begun
//!     |                     --resume, if its work outlived the daemon--> Begun
//!     +--withdraw--> Withdrawn
//! ```
//!
//! A repeated call gets the first answer. The same id with different content is refused. An id that was reported as
//! unknown never starts afterwards, however late its request arrives. If an upgrade has changed the version of the digest
//! since the first attempt, the id alone identifies the call.

use std::collections::BTreeMap;
use std::path::PathBuf;

use muster_host::{FormatError, JsonFormat, error_chain};
use serde::{Deserialize, Serialize};

use crate::call_id::{CallId, RequestDigest};
use crate::call_store::{CallStore, StoreError, StoredCall};

/// The version of a record also covers the answer, which is in the same file.
const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// Ended calls are forgotten after this: no master asks for one so late.
const ENDED_AGE_MS_MAX: u64 = 7 * 24 * 3_600_000;
/// Beyond this many ended calls the oldest are forgotten; as many as a master can have queued.
const ENDED_CALLS_MAX: usize = 10_000;
/// Beyond this many bytes of answers the oldest are forgotten.
const ANSWERS_BYTES_MAX: u64 = 256 << 20;
/// The journal is looked over for old calls after this many have ended.
const PRUNE_AFTER_ENDED: u32 = 100;

/// An incoming call.
#[derive(Debug, Clone)]
pub struct Call {
    pub id: CallId,
    pub digest: RequestDigest,
    /// The job it is part of.
    pub job: u64,
    /// Where its processes write, if anywhere: what still writes there after a crash is ended.
    pub output_dir: Option<PathBuf>,
    /// What a repeat does when the first run was lost.
    pub on_lost: OnLost,
}

/// The policy for a repeat of a lost call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnLost {
    /// It is told that the call is lost (hooks: they may have had effects).
    Tell,
    /// It does the work again (backend calls: they may come twice).
    Repeat,
}

/// The state of a call in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallState {
    /// It was begun, or taken up again, by this process and has no answer yet.
    Begun,
    /// It was begun and nobody will answer it.
    Lost,
    /// It was answered.
    Answered(String),
    /// It was said to be unknown and may not start any more.
    Withdrawn,
}

/// The outcome of starting a call in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BeginOutcome {
    /// The call is journaled and to be carried out.
    New,
    /// It is not to be carried out.
    Repeated(CallState),
}

/// A call that a previous process started and did not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostCall {
    pub id: CallId,
    /// Where its processes write.
    pub output_dir: Option<PathBuf>,
    /// Its job; none where the record is damaged, and the call can't be taken up again.
    pub job: Option<u64>,
}

/// An error recording a call in the journal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// The id stands for another request.
    #[error("call {id} was already made with different content")]
    OtherContent { id: CallId },
    /// The storage failed.
    #[error("could not use the call journal")]
    Store(#[from] StoreError),
    /// A record is of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// There is nothing to answer.
    #[error("call {id} has not been started")]
    NotBegun { id: CallId },
}

/// What is written of a call when it is begun or withdrawn. Its answer is added to it.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    at_ms: u64,
    job: u64,
    /// None where the id was never seen with content.
    digest: Option<RequestDigest>,
    output_dir: Option<PathBuf>,
    is_withdrawn: bool,
}

/// What is kept in memory of a call.
#[derive(Debug)]
struct Entry {
    digest: Option<RequestDigest>,
    job: u64,
    at_ms: u64,
    output_dir: Option<PathBuf>,
    state: EntryState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntryState {
    Begun,
    Lost,
    Answered { bytes: u64 },
    Withdrawn,
}

/// What a record outlives at least.
enum Survives {
    Daemon,
    PowerLoss,
}

/// The call journal.
#[derive(Debug)]
pub struct Journal<S> {
    store: S,
    entries: BTreeMap<CallId, Entry>,
    ended_since_prune: u32,
}

impl<S: CallStore> Journal<S> {
    /// Opens the journal; calls that are begun in it are lost, since their process is gone.
    ///
    /// # Errors
    /// When the storage can't be read, or a record is of a newer release. A damaged record makes its call a lost one.
    pub fn open(store: S) -> Result<Self, JournalError> {
        let mut entries = BTreeMap::new();
        for call in store.calls()? {
            let entry = match entry_of(&call) {
                // One changed byte can make an unknown field, and must not keep the daemon from starting.
                Err(error @ (FormatError::Damaged { .. } | FormatError::UnknownField { .. })) => {
                    tracing::warn!(error = error_chain(&error), "treating the call as lost");
                    Entry { digest: None, job: 0, at_ms: 0, output_dir: None, state: EntryState::Lost }
                }
                read => read?,
            };
            entries.insert(call.id, entry);
        }
        Ok(Journal { store, entries, ended_since_prune: 0 })
    }

    /// The calls that are lost.
    pub fn lost(&self) -> Vec<LostCall> {
        let lost = self.entries.iter().filter(|(_, entry)| entry.state == EntryState::Lost);
        lost.map(|(id, entry)| LostCall {
            id: id.clone(),
            output_dir: entry.output_dir.clone(),
            job: entry.digest.is_some().then_some(entry.job),
        })
        .collect()
    }

    /// Whether anything is known of a call.
    pub fn knows(&self, id: &CallId) -> bool {
        self.entries.contains_key(id)
    }

    /// What is known of a call, with its content checked where that is given; `None` if nothing is.
    ///
    /// # Errors
    /// When the content differs or the storage fails.
    pub fn find(
        &self,
        id: &CallId,
        digest: Option<&RequestDigest>,
    ) -> Result<Option<CallState>, JournalError> {
        let Some(entry) = self.entries.get(id) else {
            return Ok(None);
        };
        if let (Some(first), Some(given)) = (&entry.digest, digest)
            && first.contradicts(given)
        {
            return Err(JournalError::OtherContent { id: id.clone() });
        }
        Ok(Some(match entry.state {
            EntryState::Begun => CallState::Begun,
            EntryState::Lost => CallState::Lost,
            EntryState::Withdrawn => CallState::Withdrawn,
            EntryState::Answered { .. } => match self.store.read_answer(id)? {
                Some(answer) => CallState::Answered(answer),
                None => CallState::Lost,
            },
        }))
    }

    /// Journals a call that is to be carried out now, unless something is known of it. That a call which may not come twice
    /// was begun survives a loss of power as well.
    ///
    /// # Errors
    /// When the content differs or the storage fails; nothing is to be carried out then.
    pub fn begin(&mut self, call: &Call, now_ms: u64) -> Result<BeginOutcome, JournalError> {
        match self.find(&call.id, Some(&call.digest))? {
            None => {}
            Some(CallState::Lost) if call.on_lost == OnLost::Repeat => {}
            Some(known) => return Ok(BeginOutcome::Repeated(known)),
        }
        self.write(
            &call.id,
            Entry {
                digest: Some(call.digest.clone()),
                job: call.job,
                at_ms: now_ms,
                output_dir: call.output_dir.clone(),
                state: EntryState::Begun,
            },
            match call.on_lost {
                OnLost::Tell => Survives::PowerLoss,
                OnLost::Repeat => Survives::Daemon,
            },
        )?;
        Ok(BeginOutcome::New)
    }

    /// Journals the answer of a begun call, which is to be given only then. It survives the daemon; a loss of power makes the
    /// call a lost one, unless [`Journal::sync`] comes before.
    ///
    /// # Errors
    /// When the call is not begun or the storage fails.
    pub fn answer(&mut self, id: &CallId, answer: &str, now_ms: u64) -> Result<(), JournalError> {
        let Some(entry @ Entry { state: EntryState::Begun, .. }) = self.entries.get_mut(id) else {
            return Err(JournalError::NotBegun { id: id.clone() });
        };
        self.store.write_answer(id, answer)?;
        entry.state = EntryState::Answered { bytes: u64::try_from(answer.len()).unwrap_or(u64::MAX) };
        entry.at_ms = now_ms;
        self.count_ended(now_ms)
    }

    /// Makes what is known of a call survive a loss of power: for whoever is told that it will not begin again.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn sync(&self, id: &CallId) -> Result<(), JournalError> {
        Ok(self.store.sync(id)?)
    }

    /// Prunes when enough calls have ended since the last time.
    fn count_ended(&mut self, now_ms: u64) -> Result<(), JournalError> {
        self.ended_since_prune += 1;
        if self.ended_since_prune >= PRUNE_AFTER_ENDED { self.prune(now_ms) } else { Ok(()) }
    }

    /// Notes that a begun call will have no answer.
    pub fn lose(&mut self, id: &CallId) {
        if let Some(entry) = self.entries.get_mut(id)
            && entry.state == EntryState::Begun
        {
            entry.state = EntryState::Lost;
        }
    }

    /// Takes a lost call up again: its work outlived the process that began it and will be answered after all. False
    /// where the call is not lost, or its record is damaged.
    pub fn resume(&mut self, id: &CallId) -> bool {
        match self.entries.get_mut(id) {
            Some(entry) if entry.state == EntryState::Lost && entry.digest.is_some() => {
                entry.state = EntryState::Begun;
                true
            }
            Some(_) | None => false,
        }
    }

    /// What is known of an id; where nothing is, that is recorded first, and the id never starts afterwards.
    ///
    /// # Errors
    /// When the storage fails: nothing may be answered then.
    pub fn ask(&mut self, id: &CallId, now_ms: u64) -> Result<CallState, JournalError> {
        if let Some(known) = self.find(id, None)? {
            return Ok(known);
        }
        let state = EntryState::Withdrawn;
        self.write(
            id,
            Entry { digest: None, job: 0, at_ms: now_ms, output_dir: None, state },
            Survives::PowerLoss,
        )?;
        self.count_ended(now_ms)?;
        Ok(CallState::Withdrawn)
    }

    /// Sees to it that a call never begins: neither one that is not known, nor again one that was lost. What else is known
    /// of it stays as it is, also after a loss of power.
    ///
    /// # Errors
    /// When the storage fails: the call may begin then.
    pub fn withdraw(&mut self, id: &CallId, now_ms: u64) -> Result<CallState, JournalError> {
        let known = self.ask(id, now_ms)?;
        if known != CallState::Lost {
            self.sync(id)?;
            return Ok(known);
        }
        let lost = self.entries.get(id);
        let (digest, job) = lost.map_or((None, 0), |entry| (entry.digest.clone(), entry.job));
        let state = EntryState::Withdrawn;
        self.write(id, Entry { digest, job, at_ms: now_ms, output_dir: None, state }, Survives::PowerLoss)?;
        Ok(CallState::Withdrawn)
    }

    /// Forgets ended calls that are too old or too many; begun ones stay.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prune(&mut self, now_ms: u64) -> Result<(), JournalError> {
        self.ended_since_prune = 0;
        let mut ended: Vec<(u64, CallId, u64)> = Vec::new();
        for (id, entry) in &self.entries {
            match entry.state {
                EntryState::Begun => {}
                EntryState::Lost | EntryState::Withdrawn => ended.push((entry.at_ms, id.clone(), 0)),
                EntryState::Answered { bytes } => ended.push((entry.at_ms, id.clone(), bytes)),
            }
        }
        ended.sort();
        let mut count = ended.len();
        let mut bytes: u64 = ended.iter().map(|(_, _, bytes)| bytes).sum();
        for (at_ms, id, answer_bytes) in ended {
            let is_old = now_ms.saturating_sub(at_ms) > ENDED_AGE_MS_MAX;
            if !is_old && count <= ENDED_CALLS_MAX && bytes <= ANSWERS_BYTES_MAX {
                continue;
            }
            self.remove(&id)?;
            count -= 1;
            bytes -= answer_bytes;
        }
        Ok(())
    }

    /// Forgets every call that is not begun: the node left its cluster, and another counts its jobs anew.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn clear(&mut self) -> Result<(), JournalError> {
        let ended = self.entries.iter().filter(|(_, entry)| entry.state != EntryState::Begun);
        let ids: Vec<CallId> = ended.map(|(id, _)| id.clone()).collect();
        ids.iter().try_for_each(|id| self.remove(id))
    }

    fn remove(&mut self, id: &CallId) -> Result<(), JournalError> {
        self.store.remove(id)?;
        self.entries.remove(id);
        Ok(())
    }

    fn write(&mut self, id: &CallId, entry: Entry, survives: Survives) -> Result<(), JournalError> {
        let record = Record {
            at_ms: entry.at_ms,
            job: entry.job,
            digest: entry.digest.clone(),
            output_dir: entry.output_dir.clone(),
            is_withdrawn: entry.state == EntryState::Withdrawn,
        };
        self.store.write_record(id, &FORMAT.encode(&record))?;
        match survives {
            Survives::Daemon => {}
            Survives::PowerLoss => self.store.sync(id)?,
        }
        self.entries.insert(id.clone(), entry);
        Ok(())
    }
}

/// The entry of a call that an earlier process journaled.
fn entry_of(call: &StoredCall) -> Result<Entry, FormatError> {
    let record: Record =
        FORMAT.decode(format_args!("the record of call {}", call.id), call.record.as_bytes())?;
    Ok(Entry {
        digest: record.digest,
        job: record.job,
        at_ms: record.at_ms,
        output_dir: record.output_dir,
        state: match call.answer_bytes {
            _ if record.is_withdrawn => EntryState::Withdrawn,
            Some(bytes) => EntryState::Answered { bytes },
            None => EntryState::Lost,
        },
    })
}

#[cfg(test)]
mod tests;
