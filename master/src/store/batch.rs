//! The [`Store`] trait, its batches of changes, and its errors.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use muster_host::FileError;
use muster_replica::{CommitError, LogError, ReplicaError};
use serde::{Deserialize, Serialize};

use super::value::ValueError;

/// All records, by key.
pub type Records = BTreeMap<String, String>;

/// A store of records. Not for several threads: one owns it.
pub trait Store {
    /// All records, each checked.
    ///
    /// # Errors
    /// When the store can't be read, or what it holds is not what was written.
    fn load(&self) -> Result<Records, StoreError>;

    /// Commits all of the batch or nothing of it; durable when it returns.
    ///
    /// # Errors
    /// After any error nobody knows what is durable, and the process must end.
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError>;

    /// How many records are in the archive. Costs nothing, whatever the number.
    fn archived_count(&self) -> u64;

    /// An archived record, checked; `None` where there is none.
    ///
    /// # Errors
    /// When the store can't be read, or what it holds is not what was written.
    fn archived(&self, key: &str) -> Result<Option<String>, StoreError>;
}

/// Changes that are committed together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Records to delete, before the others are written; one that isn't there is no error.
    pub deletes: Vec<String>,
    /// Records to write: key and value.
    pub puts: Vec<(String, String)>,
    /// Records to move to the archive, after the others are written: they are loaded no more, only read by their keys,
    /// and never written again. One that isn't there is no error.
    pub archives: Vec<String>,
    /// Archived records to delete, before all other changes. One that isn't there is no error.
    ///
    /// In the Raft log they follow the rest, so that an entry without any has the layout of every release.
    #[serde(skip)]
    pub purges: Vec<String>,
}

impl Batch {
    /// Puts records straight into the archive.
    pub fn archiving(records: Vec<(String, String)>) -> Self {
        let archives = records.iter().map(|(key, _)| key.clone()).collect();
        Self { puts: records, archives, ..Self::default() }
    }

    /// Adds a record to write.
    pub fn put(&mut self, key: String, value: String) {
        self.puts.push((key, value));
    }

    /// Adds a record to move to the archive.
    pub fn archive(&mut self, key: String) {
        self.archives.push(key);
    }

    /// Adds a record to delete; one that is to be archived is none any more, and stays in the archive.
    pub fn delete(&mut self, key: String) {
        if self.archives.contains(&key) {
            return;
        }
        self.puts.retain(|(put, _)| *put != key);
        self.deletes.push(key);
    }

    /// Adds the changes of another batch, after those of this one.
    pub fn extend(&mut self, other: Self) {
        let deletes: Vec<String> =
            other.deletes.into_iter().filter(|key| !self.archives.contains(key)).collect();
        self.puts.retain(|(key, _)| !deletes.contains(key));
        self.deletes.extend(deletes);
        self.puts.extend(other.puts);
        self.archives.extend(other.archives);
        self.purges.extend(other.purges);
    }

    /// Whether nothing would change.
    pub fn is_empty(&self) -> bool {
        self.deletes.is_empty() && self.puts.is_empty() && self.archives.is_empty() && self.purges.is_empty()
    }
}

/// Leaves out of batches that are applied together what a later one writes again or deletes: most records of a job change several
/// times within a moment.
pub(super) fn without_replaced(mut batches: Vec<Batch>) -> Vec<Batch> {
    // Those that the batches behind the present one write or delete before they would read them.
    let mut replaced = BTreeSet::new();
    for batch in batches.iter_mut().rev() {
        for key in &batch.archives {
            replaced.remove(key);
        }
        batch.puts.reverse();
        batch.puts.retain(|(key, _)| replaced.insert(key.clone()));
        batch.puts.reverse();
        replaced.extend(batch.deletes.iter().cloned());
    }
    batches
}

/// The way out of damage, as error messages name it.
pub(super) const RESTORE: &str = "if other master candidates have the configuration, get a new store replica: stop muster-masterd, delete the \
    directory of this file, start muster-masterd, and run on the master: gnt-node modify --master-candidate yes NODE; \
    if not, restore a backup: muster-masterd --restore FILE";

/// A member whose log is gone can't go on; one that could not read it now can.
fn advice(error: &ReplicaError) -> String {
    let is_gone = matches!(error, ReplicaError::Log(LogError::Lost { .. } | LogError::Damaged { .. }));
    if is_gone { format!("; {RESTORE}") } else { String::new() }
}

/// An error after which a store cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The system refused something.
    #[error(transparent)]
    File(#[from] FileError),
    #[error("could not {what} the store {path}")]
    Sqlite {
        what: &'static str,
        path: PathBuf,
        #[source]
        source: rusqlite::Error,
    },
    /// It can't be opened, for a reason that may be damage.
    #[error("could not open the store {path}, which may be lost or damaged: {RESTORE}")]
    Open {
        path: PathBuf,
        #[source]
        source: rusqlite::Error,
    },
    /// Another process has it.
    #[error("the store {path} is in use by another process (a second master daemon on this directory?)")]
    InUse {
        /// The file, or the directory it would be in.
        path: PathBuf,
    },
    /// The file has another purpose.
    #[error("{path} is not a Muster store: {RESTORE}")]
    NotAStore { path: PathBuf },
    /// Written by a newer version of this program.
    #[error(
        "the store {path} has format {found}, but this program supports formats up to {known}: start the newer \
         version again, or restore a backup created by this version"
    )]
    Newer {
        path: PathBuf,
        found: u32,
        /// The newest format known.
        known: u32,
    },
    /// A record is not what was written.
    #[error("record {key} of the store {path} is damaged: {RESTORE}")]
    DamagedRecord { path: PathBuf, key: String },
    /// The file as a whole is not what was written.
    #[error("the store {path} is damaged ({what}): {RESTORE}")]
    Damaged { path: PathBuf, what: String },
    /// Somebody put a file there by hand, or removed the log.
    #[error("there is no Raft log next to the store {path}, so the store may be out of date: {RESTORE}")]
    NoLog { path: PathBuf },
    /// The log that all master candidates keep, or this one's part in it.
    #[error("cannot use this host's store replica{advice}", advice = advice(.0))]
    Replica(#[from] ReplicaError),
    /// Nobody knows whether the batch is committed.
    #[error("a commit did not reach a majority of the master candidates")]
    Commit(#[from] CommitError),
    /// A checked record is nothing that this program reads.
    #[error(transparent)]
    Value(#[from] ValueError),
}
