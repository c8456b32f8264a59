//! The store: records by key, committed in batches.
//!
//! - [`Store`], [`Batch`]: the interface. [`SqliteStore`] is a file, [`StoreMachine`] applies the Raft log to it, and
//!   [`ReplicatedStore`] is how the master writes that log. [`MasterStore`] is in memory until there is a cluster, so that a
//!   denied init leaves nothing on disk.
//! - [`keys`]: the kinds of records.
//! - [`encode`], [`decode`]: a value is JSON text with a version.
//! - [`records_of`], [`cluster_from`]: the configuration as records; a commit writes what its edits touched.
//! - [`snapshot`], [`restore`]: taking a backup of a running master's store, and restoring one.
//! - [`audit`]: the audit trail.
//! - [`expiry`]: the history that the retention lets go.
//! - `upgrade`: the formats of all releases, and how their records are migrated.
//! - [`RecordWriter`]: how the rest of the master writes records; the driver's thread owns the store.
//!
//! A store error is fatal: the commit in progress may or may not be durable, and only a restart can determine which.

pub mod audit;
mod backlog;
mod batch;
mod cluster;
mod entry;
pub mod event;
pub mod event_log;
pub mod expiry;
mod files;
mod format;
mod history;
pub mod keys;
mod machine;
mod master;
mod memory;
mod reader;
mod replicated;
mod restore;
mod rollback_copy;
mod snapshot;
mod space;
mod sqlite;
mod tables;
mod upgrade;
mod value;
mod writer;

#[cfg(test)]
mod archive_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod expiry_tests;
#[cfg(test)]
mod first_raft_tests;
#[cfg(test)]
mod restore_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod upgrade_tests;

pub(crate) use self::restore::lost_commit_records;
pub(crate) use self::{
    cluster::with_prefix,
    files::{DirectoryLock, remove_database, remove_leftovers, remove_store},
    restore::{moment, set_aside},
};
pub use muster_replica::CommitError;

pub use self::{
    backlog::{backlog_from, backlog_records},
    batch::{Batch, Records, Store, StoreError},
    cluster::{ClusterRecordError, cluster_from, jobs_from, records_of},
    entry::entry_of,
    history::ArchivedJobs,
    machine::StoreMachine,
    master::{MasterStore, StoreFactory},
    memory::MemoryStore,
    reader::Reader,
    replicated::ReplicatedStore,
    restore::{RestoreError, Restored, restore},
    snapshot::{Contents, snapshot, snapshot_path, snapshot_without_history},
    sqlite::{SqliteStore, stored_format},
    upgrade::{FORMAT_BEFORE_RAFT, FORMAT_VERSION, upgrade_before_raft},
    value::{VALUE_VERSION, ValueError, decode, encode},
    writer::{RecordWriter, WriteError},
};
