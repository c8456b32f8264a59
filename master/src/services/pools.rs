//! Lists the storage pools, with the nodes' current reports.

use std::collections::BTreeMap;

use futures::future::join_all;
use muster_core::{
    disk_template::DiskTemplate,
    model::Cluster,
    names::NodeName,
    storage::{Pool, PoolName},
};
use muster_proto::{transport::refusal_status, v1};
use tonic::Status;

use crate::leader::{
    health::pools::{self, Detail},
    state::LeaderState,
};

const MIB: u64 = 1024 * 1024;

/// Lists the requested pools as `nodes` see them.
pub(super) async fn list(
    term: &LeaderState,
    cluster: &Cluster,
    request: &v1::ListPoolsRequest,
    nodes: &[&NodeName],
) -> Result<v1::ListPoolsResponse, Status> {
    let named = |name: &String| {
        PoolName::parse(name)
            .map_err(Into::into)
            .and_then(|name| cluster.pools.named(&name))
            .map_err(|why| refusal_status(tonic::Code::NotFound, why))
    };
    let mut pools = request.names.iter().map(named).collect::<Result<Vec<_>, _>>()?;
    if pools.is_empty() {
        pools.extend(cluster.pools.iter());
    }
    let described = pools.into_iter().map(|pool| async move {
        // A node without `shared_storage_dir` is not a part of the built-in pool.
        let lacks = |node: &NodeName| {
            pool.name == PoolName::SHARED_FILE
                && term.host_facts.host(node).is_some_and(|it| it.lacks_shared_storage)
        };
        let asked =
            cluster.nodes_of(pool).filter(|node| nodes.contains(node) && !lacks(node)).enumerate().map(
                |(index, node)| {
                    let lists = request.with_volumes && (index == 0 || !pool.kind.is_shared());
                    pools::query(term, pool, node, if lists { Detail::Listing } else { Detail::Space })
                },
            );
        let mut reports = join_all(Vec::from_iter(asked)).await;
        if request.with_volumes {
            name_owners(cluster, pool, &mut reports);
        }
        v1::PoolInfo { reports, ..configured(cluster, pool) }
    });
    Ok(v1::ListPoolsResponse { pools: join_all(Vec::from_iter(described)).await })
}

/// Lists a confined caller's pools, without what the hosts have in them.
pub(super) fn list_confined(
    call: &super::access::ClientRequest,
    visible: &Cluster,
    names: &[String],
) -> Result<v1::ListPoolsResponse, Status> {
    let usable = visible.pools.iter().filter(|pool| call.sees(visible, |it| it.pools.contains(&pool.name)));
    if let Some(name) = names.iter().find(|name| usable.clone().all(|pool| pool.name.as_str() != *name)) {
        return Err(super::query::unknown("pool", name, usable.map(|pool| pool.name.as_str())));
    }
    let wanted =
        usable.filter(|pool| names.is_empty() || names.iter().any(|name| name == pool.name.as_str()));
    let mut pools = Vec::from_iter(wanted.map(|pool| configured(visible, pool)));
    pools.iter_mut().flat_map(|info| &mut info.pool).for_each(|pool| pool.params.clear());
    Ok(v1::ListPoolsResponse { pools })
}

fn configured(cluster: &Cluster, pool: &Pool) -> v1::PoolInfo {
    let instances = Vec::from_iter(cluster.instances_in_pool(&pool.name));
    let disks =
        instances.iter().flat_map(|instance| &instance.disks).filter(|disk| disk.volume.pool == pool.name);
    let defaults =
        DiskTemplate::ALL.into_iter().filter(|template| cluster.pools.default_for(*template) == Some(pool));
    v1::PoolInfo {
        pool: Some(pool.into()),
        shared: pool.kind.is_shared(),
        groups: pool
            .groups
            .iter()
            .filter_map(|uuid| Some(cluster.groups.get(uuid)?.name.to_string()))
            .collect(),
        default_for: defaults.map(|template| template.as_str().to_owned()).collect(),
        instances: instances.iter().map(|instance| instance.name.to_string()).collect(),
        committed_mib: disks
            .flat_map(|disk| std::iter::repeat_n(disk.size_mib, 1 + disk.mirrors.len()))
            .sum(),
        reports: Vec::new(),
    }
}

/// Completes the listings from the configuration, which is all that is known of a pool that cannot list.
fn name_owners(cluster: &Cluster, pool: &Pool, reports: &mut [v1::PoolReport]) {
    let place = |node: &str| (!pool.kind.is_shared()).then(|| node.to_owned());
    let mut owners = BTreeMap::new();
    for instance in cluster.instances_in_pool(&pool.name) {
        let saved = instance.snapshot_disks().map(|(snapshot, disk)| (&snapshot.node, disk));
        let disks = instance.disks.iter().map(|disk| (&instance.primary, disk)).chain(saved);
        for (node, disk) in disks.filter(|(_, disk)| disk.volume.pool == pool.name) {
            owners.extend(disk.volumes(node).map(|(node, it)| {
                ((it.id().to_string(), place(node.as_str())), (&instance.name, disk.size_mib))
            }));
        }
    }
    if let Some(first) = reports.first_mut().filter(|_| !pool.kind.lists) {
        first.volumes.extend(
            owners.keys().map(|(id, _)| v1::VolumeReport { id: id.clone(), ..v1::VolumeReport::default() }),
        );
    }
    for report in reports {
        for volume in &mut report.volumes {
            let owner = owners.get(&(volume.id.clone(), place(&report.node)));
            volume.instance = owner.map(|(name, _)| name.to_string());
            volume.size_bytes = volume.size_bytes.or(owner.map(|(_, mib)| mib * MIB));
        }
    }
}
