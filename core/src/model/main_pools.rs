//! The pool whose space stands for a node's, as `dtotal` and `dfree`.
//!
//! It is not a sum, because pools can share a file system, and a disk cannot use another pool's space. It is
//! the same for a whole group, because balancing tools compare the nodes.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Cluster, Node};
use crate::{
    disk_template::DiskTemplate,
    storage::{Pool, PoolName},
};

/// The main pool of each node group.
#[derive(Debug)]
pub struct MainPools<'a>(BTreeMap<Uuid, &'a Pool>);

impl<'a> MainPools<'a> {
    /// Chooses the local pool with the most disk space in use. Among equals, an added pool that is a
    /// template's default wins, and then the built-in one.
    pub fn new(cluster: &'a Cluster) -> Self {
        if cluster.pools.is_empty() {
            return MainPools(BTreeMap::new());
        }
        let mut used_mib = BTreeMap::<(Uuid, &PoolName), u64>::new();
        for instance in cluster.instances.values() {
            let Some(node) = cluster.nodes.get(&instance.primary) else { continue };
            for disk in &instance.disks {
                *used_mib.entry((node.group, &disk.volume.pool)).or_default() += disk.size_mib;
            }
        }
        let is_default =
            |pool| DiskTemplate::ALL.into_iter().any(|it| cluster.pools.default_for(it) == Some(pool));
        let choose = |group: Uuid| {
            let local =
                cluster.pools.iter().filter(|pool| !pool.kind.is_shared() && pool.is_reached_by(group));
            let best = local.max_by_key(|&pool| {
                let is_built_in = pool.name.is_built_in();
                (used_mib.get(&(group, &pool.name)), !is_built_in && is_default(pool), is_built_in)
            });
            Some((group, best?))
        };
        MainPools(cluster.groups.keys().copied().filter_map(choose).collect())
    }

    /// Returns a node's main pool, unless that is the built-in one.
    pub fn added(&self, node: &Node) -> Option<&'a Pool> {
        self.0.get(&node.group).copied().filter(|pool| !pool.name.is_built_in() && !node.hooks_only)
    }
}
