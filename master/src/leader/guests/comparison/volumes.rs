//! Finds out which of the volumes that the configuration or a label names exist.

use std::collections::{BTreeMap, HashMap};

use futures::{StreamExt, stream};
use muster_core::{
    comparison::Evidence,
    model::Cluster,
    names::NodeName,
    storage::{PoolName, VolumeRef},
};
use muster_proto::v1;
use uuid::Uuid;

use super::gather::Reports;
use crate::leader::cluster_handle::ClusterHandle;

/// All nodes may share one storage cluster.
const QUERIES_AT_ONCE: usize = 32;
const MIB: u64 = 1024 * 1024;

/// The volumes of a pool by their names in it, with their sizes in MiB where the pool tells.
type Listing = HashMap<String, Option<u64>>;

/// Drops the copies that do not exist. A node that cannot tell counts as silent for the instances in that pool.
pub(super) async fn keep_existing(
    handle: &ClusterHandle,
    cluster: &Cluster,
    reports: &Reports,
    all: &mut BTreeMap<Uuid, Evidence>,
) {
    let mut wanted: BTreeMap<(NodeName, PoolName), Vec<VolumeRef>> = BTreeMap::new();
    for copy in all.values().flat_map(|it| &it.copies) {
        wanted.entry((copy.node.clone(), copy.volume.pool.clone())).or_default().push(copy.volume.clone());
    }
    let queries = Vec::from_iter(wanted.into_iter().map(|((node, pool), volumes)| async move {
        let listing = list(handle, cluster, &node, &reports.answered[&node].state, volumes).await;
        ((node, pool), listing)
    }));
    let listings: BTreeMap<_, _> = stream::iter(queries).buffer_unordered(QUERIES_AT_ONCE).collect().await;
    for Evidence { copies, silent, .. } in all.values_mut() {
        copies.retain_mut(|copy| match &listings[&(copy.node.clone(), copy.volume.pool.clone())] {
            Ok(listing) => {
                let found = listing.get(copy.volume.id().as_str());
                // Other pools round up. A file that is too small is damaged, and no reason to shrink its disk.
                let exact = found.copied().flatten().filter(|_| copy.volume.info.is_none());
                copy.size_mib = copy.size_mib.max(exact.unwrap_or(0));
                found.is_some()
            }
            Err(why) => {
                silent.insert(
                    copy.node.clone(),
                    format!("cannot list storage pool {}: {why}", copy.volume.pool),
                );
                false
            }
        });
    }
}

/// Looks up volumes of one pool.
async fn list(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    state: &v1::NodeState,
    volumes: Vec<VolumeRef>,
) -> Result<Listing, String> {
    if volumes.iter().all(|it| it.is_in_storage_dir()) && state.problems.is_empty() {
        return Ok(state.disks.iter().map(|it| (format!("{}.raw", it.uuid), Some(it.size_mib))).collect());
    }
    let pool = cluster.pools.get(&volumes[0].pool).ok_or("the configuration lacks it, so add it again")?;
    let list = pool.kind.lists;
    let inspect = volumes.into_iter().filter(|_| !list).map(Into::into).collect();
    let request = v1::QueryPoolRequest { context: None, pool: Some(pool.into()), list, inspect };
    let report =
        async { handle.nodes.node(node)?.query_pool(request).await }.await.map_err(|it| it.to_string())?;
    report.problem.map_or(Ok(()), Err)?;
    Ok(report.volumes.into_iter().map(|it| (it.id, it.size_bytes.map(|bytes| bytes / MIB))).collect())
}
