//! Example clusters with storage pools.

use std::sync::Arc;

use super::{in_sync, node_name, with_instance};
use crate::{
    model::Cluster,
    ops::common::volumes,
    storage::{Pool, PoolKind, PoolName, PoolParams, VolumeRequest},
};

const POOLS: [[&str; 3]; 3] = [["xenvg", "lvm", "vg"], ["ceph", "rbd", "pool"], ["san", "ext", "provider"]];

/// Returns the pool `xenvg`, `ceph` or `san`.
pub fn pool(name: &str) -> Pool {
    let [_, kind, param] = POOLS.into_iter().find(|row| row[0] == name).expect("it is an example");
    let pool = || {
        Pool::new(
            PoolName::parse(name)?,
            PoolKind::parse(kind)?,
            PoolParams::from_pairs([(param.to_owned(), name.to_owned())])?,
        )
    };
    pool().expect("it is valid")
}

/// Adds those three pools.
pub fn with_pools(mut cluster: Cluster) -> Cluster {
    for [name, ..] in POOLS {
        Arc::make_mut(&mut cluster.pools).put(pool(name)).expect("there is room");
    }
    cluster
}

/// Returns a cluster whose `web1` has its disks in one of them.
pub fn in_pool(name: &str) -> Cluster {
    let (cluster, request) = (with_pools(in_sync("mail1")), VolumeRequest::in_pool(Some(pool(name).name)));
    with_instance(cluster.clone(), "web1", |web| {
        for index in 0..web.disks.len() {
            let volume = volumes::allocate(&cluster, web, index, &request, web.disks[index].volume.name);
            web.disks[index].volume = volume.expect("the pool exists");
        }
        web.derive_template();
    })
}

/// Returns a cluster whose `web1` is on Ceph, and on node2, which is offline.
pub fn ceph_on_offline_node() -> Cluster {
    let mut cluster = with_instance(in_pool("ceph"), "web1", |web| web.primary = node_name("node2"));
    cluster.nodes.get_mut(&node_name("node2")).expect("it is an example").offline = true;
    cluster
}
