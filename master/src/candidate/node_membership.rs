//! The cluster membership recorded by this host's node. A master that lost its store must not start as if there had
//! never been a cluster.

use std::{fs, path::Path};

use muster_host::{Config, FormatError, MEMBER_FILE, NODE_FILE, read_if_there};
use muster_proto::transport::Fingerprint;
use uuid::Uuid;

/// What the daemon of this host's node keeps of its membership.
#[derive(Default, serde::Deserialize)]
struct Membership {
    cluster: Option<String>,
    node: Option<Uuid>,
    master_key: Option<Fingerprint>,
    #[serde(default)]
    epoch_seen: u64,
}

/// Refuses the files that this daemon shares with the node daemon if a newer release wrote them.
pub(crate) fn check_format(state_dir: &Path) -> Result<(), FormatError> {
    for (name, format) in [("node/node.json", NODE_FILE), ("master/member.json", MEMBER_FILE)] {
        let path = state_dir.join(name);
        // The node daemon reports damage to its file, and this daemon writes its own anew.
        let Ok(Some(text)) = read_if_there(&path) else { continue };
        if let Err(error @ FormatError::Newer(_)) = format.check(path.display(), &text) {
            return Err(error);
        }
    }
    Ok(())
}

/// A file that can't be read counts as a membership of which nothing is known.
fn membership(state_dir: &Path) -> Option<Membership> {
    match fs::read(state_dir.join("node/node.json")) {
        Ok(text) => Some(serde_json::from_slice(&text).unwrap_or_default()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(_) => Some(Membership::default()),
    }
}

/// The cluster that this host's node belongs to.
pub(crate) fn node_cluster(state_dir: &Path) -> Option<String> {
    membership(state_dir).map(|member| member.cluster.unwrap_or_else(|| "unknown".to_owned()))
}

/// The master key that this host's node obeys.
pub(crate) fn node_master_key(state_dir: &Path) -> Option<Fingerprint> {
    membership(state_dir)?.master_key
}

/// This host's node.
pub(crate) fn node_uuid(state_dir: &Path) -> Option<Uuid> {
    membership(state_dir)?.node
}

/// Whether this host's node obeys a master on another host that is newer than this epoch.
pub(crate) fn obeys_another(config: &Config, epoch: u64) -> bool {
    let named = fs::read_to_string(config.data_dir().join("ssconf_master_node")).unwrap_or_default();
    let named = named.trim_end();
    node_epoch(&config.state_dir) > epoch && !named.is_empty() && named != config.name.as_str()
}

/// The newest master that this host's node has obeyed, by its epoch.
pub(crate) fn node_epoch(state_dir: &Path) -> u64 {
    membership(state_dir).map_or(0, |member| member.epoch_seen)
}
