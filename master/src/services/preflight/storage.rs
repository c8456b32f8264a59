//! Asks the nodes about the pools and volumes of an operation, before it becomes a job.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use muster_core::{
    edit::Edit,
    model::Cluster,
    ops::{Op, Prepared, Refusal},
    placement::Host,
    storage::VolumeId,
};
use tokio::time::timeout;
use tonic::Status;

use crate::{
    leader::{
        pools::{self, Detail},
        state::LeaderState,
    },
    services::explain,
};

const MIB: u64 = 1024 * 1024;
/// The wait for a pool that was last seen in trouble. After it, the last report counts.
const REFRESH_LIMIT: Duration = Duration::from_secs(5);

/// Refuses a new pool that none of its nodes can use, which is most likely a typing error.
pub(super) async fn check_new_pool(term: &LeaderState, cluster: &Cluster, op: &Op) -> Result<(), Status> {
    let Op::StorageAdd(add) = op else { return Ok(()) };
    // The job reports a refusal.
    let edits = explain::prepared_now(&term.handle, cluster, op).map(|it| it.plan.edits).unwrap_or_default();
    let [Edit::PoolsSet { pools }] = &edits[..] else { return Ok(()) };
    let Some(pool) = pools.get(&add.name).filter(|_| !add.no_check) else { return Ok(()) };
    let reports =
        join_all(cluster.nodes_of(pool).map(|node| pools::query(term, pool, node, Detail::Space))).await;
    match reports.first().filter(|_| reports.iter().all(|report| report.problem.is_some())) {
        Some(first) => Err(Status::failed_precondition(format!(
            "no node can use the pool (--no-check adds it anyway); {} reports: {}",
            first.node,
            first.problem()
        ))),
        None => Ok(()),
    }
}

/// Plans an operation to learn which pools it uses, whatever their last reports say.
fn planned(term: &LeaderState, cluster: &Cluster, op: &Op) -> Result<Prepared, Refusal> {
    let mut hosts = term.hosts();
    let without_pools = |host: &Host| Arc::new(Host { pools: BTreeMap::new(), ..host.clone() });
    hosts.known = hosts.known.iter().map(|(name, host)| (name.clone(), without_pools(host))).collect();
    explain::prepared_on(&term.handle, cluster, op, op.open_roles(cluster).map(|_| &hosts))
}

/// Asks again about those of an operation's pools that are unknown, failing or full, so that a repair counts at once.
pub(super) async fn refresh_pools(term: &LeaderState, cluster: &Cluster, op: &Op) {
    if op.placement().is_none() {
        return;
    }
    let doubtful = pools::doubtful(term, cluster);
    let prepared = (!doubtful.is_empty()).then(|| planned(term, cluster, op).ok()).flatten();
    let Some(instance) = prepared.as_ref().and_then(|prepared| prepared.plan.claim()) else { return };
    let used = doubtful
        .into_iter()
        .filter(|(pool, _)| instance.disks.iter().any(|disk| disk.volume.pool == pool.name));
    let _late_ones_keep_their_report = timeout(
        REFRESH_LIMIT,
        join_all(used.map(|(pool, node)| pools::query(term, pool, node, Detail::Space))),
    )
    .await;
}

/// Finds the sizes of the volumes that an operation adopts.
pub(super) async fn adopted_sizes(
    term: &LeaderState,
    cluster: &Cluster,
    op: &Op,
) -> Result<BTreeMap<VolumeId, u64>, Status> {
    let (adopted, mut sizes) = (op.adopted(), BTreeMap::new());
    if adopted.is_empty() {
        return Ok(sizes);
    }
    // The plan has stand-ins for the sizes, to which the policy must not apply.
    let mut lenient = op.clone();
    if let Op::InstanceAdd(add) = &mut lenient {
        add.ignore_ipolicy = true;
    } else if let Op::InstanceModify(modify) = &mut lenient {
        modify.ignore_ipolicy = true;
    }
    let prepared = planned(term, cluster, &lenient).map_err(|why| Status::failed_precondition(why.0))?;
    let volumes = prepared.plan.claim().into_iter().flat_map(|instance| instance.volumes());
    for (node, volume) in volumes.filter(|(_, it)| it.is_adopted() && adopted.contains(&&it.id())) {
        let (id, name) = (volume.id(), &volume.pool);
        let refuse = |why: &str| {
            Status::failed_precondition(format!("cannot adopt volume {id} of pool {name}: {why}"))
        };
        if !volume.is_shared() && matches!(op, Op::InstanceAdd(add) if add.primary.is_none()) {
            return Err(refuse("name its node with -n NODE"));
        }
        let pool = cluster.pools.named(name).map_err(|why| refuse(&why.0))?;
        let mut report = pools::query(term, pool, node, Detail::Volumes(vec![volume.clone()])).await;
        let found = report.volumes.pop().unwrap_or_default();
        let bytes = found.size_bytes.ok_or_else(|| {
            refuse(&report.problem.or(found.problem).unwrap_or(format!("{node} has no such volume")))
        })?;
        if !bytes.is_multiple_of(MIB) {
            return Err(refuse(&format!("it has {bytes} bytes: extend it to a whole number of MiB")));
        }
        if sizes.insert(id.clone(), bytes / MIB).is_some_and(|other| other != bytes / MIB) {
            return Err(refuse("another volume of the instance has the same name"));
        }
    }
    Ok(sizes)
}
