//! The space in each storage pool. A cluster that has only the built-in pools needs just one amount of disk space for each
//! node, and leaves everything here empty.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    hosts::{Host, PoolState},
    layout::{amount, real, whole},
};
use crate::{
    model::{Cluster, Instance},
    storage::PoolName,
};

/// The space that an instance takes of one pool, in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Share {
    pub(super) primary: i64,
    pub(super) replica: i64,
    /// The part of both that was allocated before the instance got it.
    pub(super) adopted: i64,
}

/// An instance's shares, by the index of the pool.
pub(super) type Shares = Option<Arc<[(usize, Share)]>>;

/// Returns the index of a pool in every model of this configuration.
pub(super) fn index_of(cluster: &Cluster, name: &PoolName) -> Option<usize> {
    cluster.pools.iter().position(|pool| pool.name == *name).filter(|_| !cluster.pools.is_empty())
}

pub(super) fn shares_of(cluster: &Cluster, instance: &Instance) -> Shares {
    let mut shares = BTreeMap::<usize, Share>::new();
    for disk in &instance.disks {
        let (share, size) =
            (shares.entry(index_of(cluster, &disk.volume.pool)?).or_default(), amount(disk.size_mib));
        share.primary += size;
        share.replica += size * amount(disk.mirrors.len());
        share.adopted += size * i64::from(disk.is_adopted());
    }
    (!shares.is_empty()).then(|| shares.into_iter().collect())
}

/// A pool as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Room {
    pub(super) name: PoolName,
    pub(super) is_shared: bool,
    /// The sum of disk sizes that it may hold; `None` if that is unknown.
    pub(super) limit: Option<i64>,
    /// The reason why the node cannot use it.
    pub(super) problem: Option<String>,
    /// Whether it takes no new volumes, whatever its limit.
    pub(super) is_full: bool,
}

/// Describes all pools for a node, by index. `ratio` is the overcommitment of thinly provisioned pools.
pub(super) fn rooms_of(cluster: &Cluster, host: Option<&Host>, ratio: f64) -> Vec<Room> {
    let rooms = cluster.pools.iter().filter(|_| !cluster.pools.is_empty()).map(|pool| {
        let state = match host {
            Some(host) if pool.name == PoolName::FILE => {
                PoolState { capacity_mib: host.disk_mib, is_thin: true, ..PoolState::default() }
            }
            Some(host) => host.pools.get(&pool.name).cloned().unwrap_or_default(),
            None => PoolState::default(),
        };
        Room {
            name: pool.name.clone(),
            is_shared: pool.kind.is_shared(),
            limit: state
                .capacity_mib
                .map(|mib| whole(real(amount(mib)) * if state.is_thin { ratio } else { 1.0 })),
            problem: state.problem,
            is_full: state.is_full,
        }
    });
    rooms.collect()
}
