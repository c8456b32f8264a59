//! The migration of the master daemon's directory at its first start, if that is older than the previous release's.
//!
//! ```text
//! copy the directory to master.before-VERSION     a crash leaves the old state, and the next start copies it again
//! note "migrated" (release 5759b74 only)          ignored while the store is still old
//! convert the store, in one transaction           the point of no return
//! ```
//!
//! [`Candidate`](crate::candidate::Candidate) follows the note: it makes a Raft group of this host, and removes the old files.

mod before_raft;
mod check;

use std::path::{Path, PathBuf};

use muster_host::{
    Config, FileError, FormatError, Level, MODE_PRIVATE, failed, keep_old_state, remove_file_durably,
    write_atomic,
};
use muster_proto::transport::PkiError;

pub(crate) use self::{before_raft::keys_from_ca_files, check::check_records};
use crate::{
    candidate::MIGRATED,
    store::{
        Batch, ClusterRecordError, DirectoryLock, FORMAT_BEFORE_RAFT, Records, SqliteStore, StoreError,
        cluster_from, encode, keys, stored_format,
    },
};

/// The format after the migration. The master raises it further, together with the cluster's level.
const TARGET: u32 = Level::PREVIOUS.number;

/// An error in migrating the state of an older release. The older release can still use that state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Value(#[from] FormatError),
    #[error(transparent)]
    Records(#[from] ClusterRecordError),
    #[error("ca.pem and ca.key in {} are not a certificate authority", .0.display())]
    Ca(PathBuf, #[source] PkiError),
    #[error("the store needs the cluster's certificate authority: put its ca.pem and ca.key into {}", .0.display())]
    NoCa(PathBuf),
    #[error("cannot migrate the store from format {0} to format {TARGET}, so it was left as it is")]
    Failed(u32, #[source] Box<UpgradeError>),
}

/// Migrates the directory if a release before the previous one wrote it, and refuses it if a newer one did.
pub(crate) fn run(config: &Config) -> Result<(), UpgradeError> {
    let (directory, store) = (config.master_dir(), config.store());
    let _lock = DirectoryLock::take(&directory)?;
    if !store.try_exists().map_err(failed("check for", &store))? {
        return Ok(());
    }
    let from = stored_format(&store)?;
    if from >= TARGET {
        return Ok(());
    }
    migrate(&directory, &store, from).map_err(|error| UpgradeError::Failed(from, Box::new(error)))
}

fn migrate(directory: &Path, store: &Path, from: u32) -> Result<(), UpgradeError> {
    let copy = keep_old_state(directory, |name| name != MIGRATED && !name.ends_with("-shm"))?;
    // An earlier attempt may have left it.
    remove_file_durably(&directory.join(MIGRATED))?;
    if from == FORMAT_BEFORE_RAFT {
        if before_raft::remove_if_retired(store, &copy)? {
            return Ok(());
        }
        before_raft::check_commits(store)?;
        write_atomic(&directory.join(MIGRATED), b"", MODE_PRIVATE)?;
    }
    let mut others = Vec::new();
    SqliteStore::upgrade(store, |records: &Records| {
        check_records(records)?;
        let mut batch = Batch::default();
        if let Some(cluster) = cluster_from(records)?.filter(|_| from == FORMAT_BEFORE_RAFT) {
            let found = keys_from_ca_files(directory, &cluster)?;
            let found = found.ok_or_else(|| UpgradeError::NoCa(directory.to_owned()))?;
            batch.put(keys::CLUSTER_KEYS.to_owned(), encode(&found));
            let candidates = cluster.nodes.values().filter(|node| node.master_candidate);
            others.extend(candidates.map(|node| node.name.clone()).filter(|name| *name != cluster.master));
        }
        Ok::<_, UpgradeError>(batch)
    })?;
    tracing::info!(from, to = TARGET, copy = %copy.display(), "migrated the store");
    let others: Vec<String> = others.iter().map(ToString::to_string).collect();
    if !others.is_empty() {
        tracing::warn!(
            "these master candidates have no store replica yet: {}; once each is upgraded, run: \
             gnt-node modify --master-candidate yes NODE",
            others.join(", ")
        );
    }
    Ok(())
}
