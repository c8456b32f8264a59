//! Frees entries of the trash when their space is needed.
//!
//! Guests fill a thinly provisioned pool at any time, so it is watched, and keeps trash only below a limit. Only calls take the
//! space of a thick pool, so its trash gives way when one of them fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use muster_core::{
    calls::{BackupCall, NodeCall, VolumeCall},
    model::{TrashCandidate, next_to_go},
    storage::{Pool, PoolName, VolumeRef},
};
use muster_host::{error_chain, tasks};
use muster_proto::v1;
use tokio::{
    runtime::Handle,
    task::{JoinHandle, spawn_blocking},
    time::sleep,
};
use uuid::Uuid;

use crate::{
    calls,
    cancel::Cancel,
    node::Node,
    storage::{MIB, PoolQuery, PoolSet, Task},
    trash_records::{Record, State},
};

/// Between two looks at the node's own directories, which cost one system call each.
const PERIOD: Duration = Duration::from_secs(1);
/// Other pools are asked at every so many of them, because that runs their tools.
const PERIODS_PER_POLL: u64 = 5;
const QUERY_LIMIT: Duration = Duration::from_secs(15);

/// Watches the places that have trash, for as long as the node exists. Each pool has its own thread, because it may hang.
pub(crate) async fn watch(node: Weak<Node>) {
    let mut running = BTreeMap::<PoolName, JoinHandle<bool>>::new();
    for pass in 0_u64.. {
        tasks::pass();
        sleep(PERIOD).await;
        let Some(node) = node.upgrade() else { return };
        running.retain(|_, task| !task.is_finished());
        let mut pools = BTreeMap::new();
        node.trash.collect(|record| -> Option<()> {
            for pool in pools_of(record).filter(|_| record.state != State::Freed) {
                pools.entry(pool.clone()).or_insert_with(|| record.pool_set());
            }
            None
        });
        for (pool, set) in pools {
            if (pool == PoolName::FILE || pass % PERIODS_PER_POLL == 0) && !running.contains_key(&pool) {
                let node = Arc::clone(&node);
                running.insert(pool.clone(), spawn_blocking(move || relieve(&node, &pool, &set)));
            }
        }
    }
}

/// Backups are watched with the pool `file`. Both are often on one file system, and must then give way in one order.
fn pools_of(record: &Record) -> impl Iterator<Item = &PoolName> {
    let of_backups = record.data.volumes.is_empty().then_some(&PoolName::FILE);
    record.data.volumes.iter().map(|volume| &volume.pool).chain(of_backups)
}

fn query(node: &Node, pool: &PoolName, set: &PoolSet, inspect: Vec<VolumeRef>) -> Option<v1::PoolReport> {
    let query = PoolQuery {
        set: set.clone(),
        pool: pool.clone(),
        list: false,
        identify: None,
        inspect,
        limit: QUERY_LIMIT,
    };
    let report = Handle::current().block_on(node.disks.query(query, |_| true));
    report
        .inspect_err(
            |error| tracing::debug!(%pool, error = error_chain(error), "cannot measure a pool with trash"),
        )
        .ok()
}

/// Frees entries until a pool is below the limit. Returns whether it has freed any.
fn relieve(node: &Arc<Node>, pool: &PoolName, set: &PoolSet) -> bool {
    let mut has_freed = false;
    loop {
        let space = query(node, pool, set, Vec::new()).and_then(|report| report.space);
        let is_full = space.is_some_and(|space| space.too_full_for_trash);
        let backups_are_full = *pool == PoolName::FILE && node.disks.is_too_full_for_trash(&node.export_dir);
        let must_go = |record: &Record| {
            let is_needed = if record.data.volumes.is_empty() { backups_are_full } else { is_full };
            pools_of(record).any(|own| own == pool) && (is_needed || record.state == State::Freeing)
        };
        if !free_next(node, must_go) {
            return has_freed;
        }
        has_freed = true;
        // Shared storage reports the freed space only after a while.
        if Pool::built_in(pool)
            .into_iter()
            .chain(&set.pools)
            .any(|it| it.name == *pool && it.kind.is_shared())
        {
            return true;
        }
    }
}

/// Lists the volumes that a call creates or grows, each with its size in MiB.
fn allocations(call: &NodeCall) -> Vec<(VolumeRef, u64)> {
    if let NodeCall::DiskCreate { size_mib, .. } | NodeCall::DiskResize { size_mib, .. } = call {
        return call.volumes().into_iter().map(|volume| (volume, *size_mib)).collect();
    }
    if let NodeCall::Backup(BackupCall::Snapshot { copies, .. } | BackupCall::Restore { copies, .. }) = call {
        return copies.iter().map(|copy| (copy.to.clone(), copy.size_mib)).collect();
    }
    Vec::new()
}

/// Frees the space that a failed call lacks. Returns whether it has freed any.
pub(super) fn make_room(node: &Arc<Node>, call: &NodeCall, set: &PoolSet) -> bool {
    if node.trash.collect(|record| (record.state != State::Freed).then_some(())).is_empty() {
        return false;
    }
    let wanted = allocations(call);
    let mut pools = BTreeSet::from_iter(wanted.iter().map(|(volume, _)| &volume.pool));
    if let NodeCall::Volume(VolumeCall::CheckPool { pool }) = call {
        pools.insert(pool);
    }
    let mut has_freed = false;
    for pool in pools {
        let own = Vec::from_iter(wanted.iter().filter(|(volume, _)| volume.pool == *pool));
        let Some(report) = query(node, pool, set, own.iter().map(|(volume, _)| volume.clone()).collect())
        else {
            continue;
        };
        has_freed |= match &report.space {
            Some(space) if space.thin => relieve(node, pool, set),
            Some(space) => {
                let present_mib: u64 =
                    report.volumes.iter().filter_map(|volume| volume.size_bytes).sum::<u64>() / MIB;
                let wanted_mib: u64 = own.iter().map(|(_, size_mib)| size_mib).sum();
                let missing_mib = wanted_mib.saturating_sub(present_mib + space.free_mib);
                set.pools
                    .iter()
                    .find(|it| it.name == *pool)
                    .is_some_and(|pool| free_thick(node, pool, missing_mib))
            }
            None => false,
        };
    }
    has_freed
}

/// Frees one entry in the storage of a thick pool, unless all of them together would not make the call succeed.
fn free_thick(node: &Arc<Node>, pool: &Pool, missing_mib: u64) -> bool {
    // Several pools may share a volume group.
    let is_beside = |other: &Pool| {
        other.kind == pool.kind
            && other.selector() == pool.selector()
            && other.param("thinpool") == pool.param("thinpool")
    };
    let size_mib = |record: &Record| -> u64 {
        let own = record
            .data
            .volumes
            .iter()
            .filter(|volume| record.pools.iter().any(|it| it.name == volume.pool && is_beside(it)));
        own.filter_map(|volume| Some(volume.info.as_ref()?.size_mib)).sum()
    };
    let sizes = node.trash.collect(|record| (record.state != State::Freed).then(|| size_mib(record)));
    missing_mib > 0
        && sizes.iter().sum::<u64>() >= missing_mib
        && free_next(node, |record| size_mib(record) > 0)
}

/// Frees the next of the entries that must go. Returns whether there was one, and its data is gone.
fn free_next(node: &Arc<Node>, must_go: impl Fn(&Record) -> bool) -> bool {
    let mut records = node
        .trash
        .collect(|record| (record.state != State::Freed && must_go(record)).then(|| record.clone()));
    records.retain(|record| !record.data.volumes.iter().any(|volume| node.uses(volume.name)));
    let candidates = Vec::from_iter(records.iter().map(|record| TrashCandidate {
        entry: record.data.entry,
        project: record.data.project,
        created_ms: record.created_ms,
    }));
    let unfinished =
        records.iter().find(|record| record.state == State::Freeing).map(|record| record.data.entry);
    let Some(entry) = unfinished.or_else(|| next_to_go(&candidates)) else { return false };
    let freed = free(node, entry);
    match &freed {
        Ok(()) => tracing::info!(%entry, "freed an entry of the trash, because its space is needed"),
        Err(error) => tracing::warn!(%entry, error, "cannot free an entry of the trash"),
    }
    freed.is_ok()
}

fn free(node: &Arc<Node>, entry: Uuid) -> Result<(), String> {
    let Some(record) = node.trash.begin_freeing(entry).map_err(|error| error_chain(&error))? else {
        return Ok(());
    };
    let volumes = record.data.volumes.iter().map(|volume| NodeCall::DiskRemove { disk: volume.clone() });
    let exports = record.data.exports.iter().map(|export| NodeCall::ExportRemove { export: *export });
    let chains =
        record.data.generations.chunk_by(|one, other| one.directory == other.directory).map(|chain| {
            let names = chain.iter().map(|generation| generation.name.clone()).collect();
            NodeCall::Backup(BackupCall::Prune { directory: chain[0].directory, names })
        });
    for call in volumes.chain(exports).chain(chains) {
        calls::perform(&call, node, 0, &record.pool_set(), Task::new(&drop, &Cancel::default()))?;
    }
    node.trash.end_freeing(entry);
    Ok(())
}
