//! Finds the local pools in which several nodes see the same storage.
//!
//! Such a pool counts its space once for each node, holds both replicas of a mirror, and gets uncoordinated changes of LVM's
//! metadata.

use std::{collections::BTreeMap, fmt};

use muster_core::{
    disk_template::DiskTemplate,
    model::Cluster,
    names::NodeName,
    storage::{Pool, PoolName},
};

use crate::leader::state::LeaderState;

/// The nodes that share one directory or volume group of a local pool.
pub(crate) struct Sharing<'a> {
    pool: &'a Pool,
    /// At least two.
    pub(crate) nodes: Vec<&'a NodeName>,
}

impl<'a> Sharing<'a> {
    /// Compares the last reports of the pool's nodes.
    pub(crate) fn find(term: &LeaderState, cluster: &'a Cluster, pool: &'a Pool) -> Vec<Self> {
        if pool.kind.is_shared() {
            return Vec::new();
        }
        let identity = |node: &NodeName| match pool.name == PoolName::FILE {
            true => term.handle.nodes.state(node)?.0.storage_identity.clone(),
            false => term.host_facts.report(node, &pool.name)?.storage_identity,
        };
        let mut by_identity = BTreeMap::<String, Vec<&NodeName>>::new();
        for node in cluster.nodes_of(pool) {
            if let Some(identity) = identity(node) {
                by_identity.entry(identity).or_default().push(node);
            }
        }
        by_identity
            .into_values()
            .filter(|nodes| nodes.len() > 1)
            .map(|nodes| Sharing { pool, nodes })
            .collect()
    }
}

impl fmt::Display for Sharing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, advice) = if self.pool.kind.template == DiskTemplate::File {
            ("directory", "use a pool of the kind sharedfile for it")
        } else {
            ("volume group", "use an ExtStorage provider on a SAN, or run vgchange --uuid on cloned hosts")
        };
        let nodes = Vec::from_iter(self.nodes.iter().map(|node| node.as_str())).join(", ");
        write!(
            f,
            "pool {} must be local to each node, but {nodes} see the same {what}: {advice}",
            self.pool.name
        )
    }
}
