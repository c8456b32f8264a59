//! State of release 5759b74 outside the records that are migrated: the CA files, the commit count, and the mark of a former master.

use std::path::Path;

use muster_core::model::Cluster;
use muster_host::{digest_of, read_if_there, read_text};
use serde::{Deserialize, Serialize};

use super::UpgradeError;
use crate::{
    candidate::remove_files_before_raft,
    pki::cluster_keys::ClusterKeys,
    store::{Reader, StoreError, decode, remove_database},
};

const OFFICE: &str = "office";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Leadership {
    Active,
    Retired { successor: String },
}

/// Makes the cluster's keys from `ca.pem` and `ca.key` in a directory; `None` if either is missing.
pub(crate) fn keys_from_ca_files(
    directory: &Path,
    cluster: &Cluster,
) -> Result<Option<ClusterKeys>, UpgradeError> {
    let (certificate, key) = (directory.join("ca.pem"), directory.join("ca.key"));
    if !certificate.exists() || !key.exists() {
        return Ok(None);
    }
    let keys = ClusterKeys::from_ca(cluster, &read_text(&certificate)?, &read_text(&key)?);
    keys.map(Some).map_err(|source| UpgradeError::Ca(directory.to_owned(), source))
}

/// Removes the store of a former master, which must not become a second one, and returns whether it did. `copy` has it all.
pub(super) fn remove_if_retired(store: &Path, copy: &Path) -> Result<bool, UpgradeError> {
    let office = Reader::open(store)?.record(OFFICE)?.map(|text| decode(OFFICE, &text)).transpose()?;
    let Some(Leadership::Retired { successor }) = office else { return Ok(false) };
    // The store goes first: after a crash the next start would replace the copy by one without the CA.
    remove_database(store)?;
    remove_files_before_raft(store.parent().unwrap_or(store))?;
    tracing::warn!(
        "this host had handed the master role to {successor}, so its configuration is out of date and was moved to {copy}; \
         only if {successor} never took over, stop this daemon and run: muster-masterd --restore {copy}/cluster.db",
        copy = copy.display()
    );
    Ok(true)
}

/// Refuses a store that has lost commits, as the old release would have: SQLite drops the end of a damaged log silently.
pub(super) fn check_commits(store: &Path) -> Result<(), UpgradeError> {
    let note = read_if_there(&store.with_extension("db.commits"))?.unwrap_or_default();
    let note = String::from_utf8_lossy(&note);
    // The note was never flushed. One that does not fit its checksum says nothing.
    let noted = note.trim_end().split_once(' ').and_then(|(number, sum)| {
        let number: u64 = number.parse().ok()?;
        (digest_of(&number.to_be_bytes()).to_string().get(..16) == Some(sum)).then_some(number)
    });
    let found = Reader::open(store)?.commits()?;
    match noted.filter(|noted| *noted > found) {
        Some(noted) => {
            let what = format!("it has {found} commits, but {noted} were recorded");
            Err(StoreError::Damaged { path: store.to_owned(), what }.into())
        }
        None => Ok(()),
    }
}
