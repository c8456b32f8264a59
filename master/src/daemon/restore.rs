//! `muster-masterd --restore FILE`: makes a backup this host's store, then prints what it contains and what to do next.

use std::path::{Path, PathBuf};

use muster_core::{
    engine::Job,
    model::{Cluster, Node},
};
use muster_host::{
    Config, FileError, FormatError, PEM_BYTES_MAX, UserFile, UserFileError, error_chain, make_dir,
    wall_clock_ms,
};
use muster_proto::transport::Fingerprint;
use uuid::Uuid;

use super::upgrade::{check_records, keys_from_ca_files};
use crate::{
    candidate::{Candidate, CandidateError, node_membership},
    nodes::epoch::generation_above,
    pki::cluster_keys::ClusterKeys,
    store::{self, RestoreError, Restored, StoreError, encode},
};

/// The reason why a restore failed or is incomplete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreFailure {
    /// A master uses the store.
    #[error("muster-masterd is using {0}: stop it first, here and on all other master candidates")]
    Running(PathBuf),
    /// The state directory can't be made.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file with the cluster's keys can't be read.
    #[error(transparent)]
    Keys(#[from] UserFileError),
    /// This host's node has the state of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The backup, or the disk.
    #[error(transparent)]
    Restore(RestoreError),
    /// The store is in place, but this host can't go on with it.
    #[error(
        "the backup is in place, but muster-masterd cannot start from it yet; run the same command again"
    )]
    Found(#[source] Box<CandidateError>),
    /// No runtime for the disk's sake.
    #[error("could not start the async runtime")]
    Runtime(#[source] std::io::Error),
}

impl From<RestoreError> for RestoreFailure {
    fn from(error: RestoreError) -> Self {
        if let RestoreError::Store(StoreError::InUse { path }) = error {
            Self::Running(path)
        } else {
            Self::Restore(error)
        }
    }
}

/// Restores, and tells what was done.
///
/// # Errors
/// When a master runs on the directory, or the backup or the file with the keys can't be used.
pub fn run(config: &Config, file: &Path, key_file: Option<&Path>) -> Result<String, RestoreFailure> {
    make_dir(&config.state_dir, 0o755)?;
    node_membership::check_format(&config.state_dir)?;
    let read = |path| UserFile::read(path, PEM_BYTES_MAX).map(|keys| (path, keys.text().to_owned()));
    let given = key_file.map(read).transpose()?;
    let node = node_membership::node_cluster(&config.state_dir);
    let obeyed = node_membership::node_master_key(&config.state_dir);
    let mut untold = None;
    let seen = generation_above(node_membership::node_epoch(&config.state_dir)) - 1;
    let moment = store::moment(wall_clock_ms());
    let restored = store::restore(&config.store(), file, &moment, seen, |cluster, records, known| {
        let of_other = |node: &String| node.parse::<Uuid>().is_ok_and(|node| node != cluster.uuid);
        if let Some(node) = node.filter(of_other) {
            return Err(format!(
                "it belongs to cluster {} ({}), but this host's node belongs to cluster {node}",
                cluster.name, cluster.uuid
            ));
        }
        check_records(records).map_err(|error| error_chain(&error))?;
        let keys = match given {
            Some((path, text)) => Some(read_keys(cluster, &text)?.ok_or_else(|| {
                format!("{} does not contain the keys of cluster {}", path.display(), cluster.name)
            })?),
            None => {
                find_keys(cluster, &known(), obeyed, [&config.master_dir(), file.parent().unwrap_or(file)])?
            }
        };
        let is_new = keys.is_none();
        let made = keys.map_or_else(|| ClusterKeys::create(cluster.uuid, wall_clock_ms()), Ok);
        let keys = made.map_err(|error| error_chain(&error))?;
        let key = keys.master_key().map_err(|error| error_chain(&error))?;
        untold = (is_new || obeyed.is_some_and(|obeyed| !keys.holds(obeyed))).then_some(key);
        Ok(encode(&keys))
    })?;
    let runtime = tokio::runtime::Runtime::new().map_err(RestoreFailure::Runtime)?;
    let found = runtime.block_on(Candidate::recover(config));
    found.map_err(|error| RestoreFailure::Found(Box::new(error)))?;
    Ok(summary(config, file, &restored, untold))
}

/// Returns the keys in a text, if they are this cluster's. Those of a newer release are an error: new keys would lock out all nodes.
fn read_keys(cluster: &Cluster, text: &str) -> Result<Option<ClusterKeys>, String> {
    match ClusterKeys::read(text) {
        Ok(keys) => Ok(Some(keys).filter(|keys| keys.cluster == cluster.uuid)),
        Err(error) if error.is_damage() => Ok(None),
        Err(error) => Err(error_chain(&error)),
    }
}

/// Looks for the cluster's keys in this host's stores, then for the CA files of release 5759b74 in the directories.
fn find_keys(
    cluster: &Cluster,
    stored: &[String],
    obeyed: Option<Fingerprint>,
    directories: [&Path; 2],
) -> Result<Option<ClusterKeys>, String> {
    let stored = stored.iter().filter_map(|text| read_keys(cluster, text).transpose());
    if let Some(keys) = newest(stored.collect::<Result<_, _>>()?, obeyed) {
        return Ok(Some(keys));
    }
    let found = directories.iter().find_map(|directory| keys_from_ca_files(directory, cluster).transpose());
    found.transpose().map_err(|error| error_chain(&error))
}

/// Of several the one whose master key this host's node obeys, else the first.
fn newest(mut found: Vec<ClusterKeys>, obeyed: Option<Fingerprint>) -> Option<ClusterKeys> {
    let is_obeyed = |keys: &ClusterKeys| keys.master_key().ok() == obeyed;
    let index = found.iter().position(is_obeyed).unwrap_or_default();
    (!found.is_empty()).then(|| found.swap_remove(index))
}

fn summary(config: &Config, file: &Path, restored: &Restored, untold: Option<Fingerprint>) -> String {
    let Restored { cluster, jobs, finished, archived, kept } = restored;
    let alive = jobs.iter().filter(|job: &&Job| !job.done()).count();
    let mut lines = vec![format!(
        "restored cluster {} ({}) from {}: serial {}, {} nodes, {} instances, {} jobs ({alive} unfinished), \
         {archived} archived jobs",
        cluster.name,
        cluster.uuid,
        file.display(),
        cluster.serial,
        cluster.nodes.len(),
        cluster.instances.len(),
        jobs.len() + finished.len(),
    )];
    if let Some(kept) = kept {
        lines.push(format!("the previous store was kept as {}", kept.display()));
    }
    if cluster.master != config.name {
        lines.push(format!(
            "its master is {}, and this host is {}: make sure that no other master runs",
            cluster.master, config.name
        ));
    }
    if let Some(key) = untold {
        lines.push(format!(
            "the nodes do not know the cluster's current keys. First, run on every other node, as root:\n\
             \x20   muster-noded trust-master {key}"
        ));
    }
    lines.extend(
        cluster.offsite.remotes.keys().map(|name| {
            format!("remote {name} is read-only until you run gnt-backup remote take-over {name}")
        }),
    );
    if !cluster.access.users.is_empty() {
        lines.push(
            "at its start, the master disables the users and suspends the tokens that were revoked after the backup; all of \
             them, unless most nodes answer and know. See gnt-user list and gnt-token list"
                .to_owned(),
        );
    }
    let is_other = |node: &&Node| node.master_candidate && node.name != config.name;
    let others: Vec<&str> = cluster.nodes.values().filter(is_other).map(|node| node.name.as_str()).collect();
    if !others.is_empty() {
        lines.push(format!(
            "this host will be the only master candidate. Once {} have learned of the restore, make them candidates \
             again: gnt-node modify --master-candidate yes NODE",
            others.join(" and ")
        ));
    }
    lines.push(
        "next: start muster-masterd. If it refuses because nodes have seen a newer configuration, changes made after the backup are lost; to \
         continue without them, stop it, run muster-masterd --accept-loss, and start it again. Then run gnt-cluster reconcile and gnt-cluster verify. \
         If all hosts are new, run gnt-backup restore-site instead of reconcile"
            .to_owned(),
    );
    if untold.is_some() {
        lines.push(
            "then, on this host:\n\
             \x20   gnt-cluster renew-certs\n\
             Clients on other hosts may need the new ca.pem, which this prints:\n\
             \x20   gnt-cluster client-cert ca"
                .to_owned(),
        );
    }
    lines.join("\n")
}
