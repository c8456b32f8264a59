//! Asks the nodes about the pools and volumes of an operation.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use muster_core::{
    edit::Edit,
    names::NodeName,
    ops::OpenRoles,
    storage::{PoolName, VolumeId},
    text::visible_line,
};
use muster_proto::transport::unmet;
use tokio::time::timeout;
use tonic::Status;

use super::subject::Subject;
use crate::leader::{
    health::{
        pools::{self, Detail},
        sharing::Sharing,
    },
    state::LeaderState,
};

const MIB: u64 = 1024 * 1024;
/// The wait for a pool that was last seen in trouble. After it, the last report counts.
const REFRESH_LIMIT: Duration = Duration::from_secs(5);

/// Refuses a new pool that none of its nodes can use, which is most likely a typing error, and a local one that they share.
pub(super) async fn check_new_pool(term: &LeaderState, subject: &Subject<'_>) -> Result<(), Status> {
    let (cluster, plan) =
        (subject.cluster, subject.plan().filter(|_| subject.op.properties().probes_new_pool));
    let Some([Edit::PoolsSet { pools }]) = plan.map(|plan| &plan.edits[..]) else { return Ok(()) };
    let Some(pool) = pools.iter().find(|it| cluster.pools.get(&it.name).is_none()) else { return Ok(()) };
    let reports =
        join_all(cluster.nodes_of(pool).map(|node| pools::query(term, pool, node, Detail::Space))).await;
    if let Some(sharing) = Sharing::find(term, cluster, pool).first() {
        return Err(Status::failed_precondition(sharing.to_string()));
    }
    match reports.first().filter(|_| reports.iter().all(|report| report.problem.is_some())) {
        Some(first) => Err(Status::failed_precondition(format!(
            "no node can use the pool (--no-check adds it anyway); {} reports: {}",
            first.node,
            first.problem()
        ))),
        None => Ok(()),
    }
}

/// Asks again about those of an operation's pools that are unknown, failing or full, so that a repair counts at once.
pub(super) async fn refresh_pools(term: &LeaderState, subject: &Subject<'_>) {
    let Some(instance) = subject.op.placement().and(subject.instance()) else { return };
    let used = pools::doubtful(term, subject.cluster)
        .into_iter()
        .filter(|(pool, _)| instance.disks.iter().any(|disk| disk.volume.pool == pool.name));
    let _late_ones_keep_their_report = timeout(
        REFRESH_LIMIT,
        join_all(used.map(|(pool, node)| pools::query(term, pool, node, Detail::Space))),
    )
    .await;
}

/// Refuses new volumes in a local pool that several nodes have come to share. The volumes that it has stay in use.
pub(super) async fn check_local_pools(term: &LeaderState, subject: &Subject<'_>) -> Result<(), Status> {
    let (cluster, Some(after)) = (subject.cluster, subject.instance()) else { return Ok(()) };
    let before = cluster.instances.get(&after.name).into_iter().flat_map(|it| it.owned_volumes());
    let existing = BTreeSet::from_iter(before.map(|(_, volume)| volume.name));
    let mut targets = BTreeMap::<&PoolName, BTreeSet<&NodeName>>::new();
    for (node, volume) in after.owned_volumes().filter(|(_, volume)| !existing.contains(&volume.name)) {
        targets.entry(&volume.pool).or_default().insert(node);
    }
    for (name, nodes) in targets {
        let Some(pool) = cluster.pools.get(name) else { continue };
        // Placement may choose any node.
        let is_target =
            |it: &Sharing<'_>| subject.is_open() || it.nodes.iter().any(|node| nodes.contains(node));
        let find = || Sharing::find(term, cluster, pool).into_iter().find(is_target);
        let Some(suspected) = find() else { continue };
        // A repair counts at once.
        let queries = suspected.nodes.iter().map(|node| pools::query(term, pool, node, Detail::Space));
        let _late_ones_keep_their_report = timeout(REFRESH_LIMIT, join_all(queries)).await;
        if let Some(sharing) = find() {
            return Err(Status::failed_precondition(format!("cannot create a volume: {sharing}")));
        }
    }
    Ok(())
}

/// Finds the sizes of the volumes that an operation adopts.
pub(super) async fn adopted_sizes(
    term: &LeaderState,
    subject: &Subject<'_>,
) -> Result<BTreeMap<VolumeId, u64>, Status> {
    let (cluster, op) = (subject.cluster, subject.op);
    let (adopted, mut sizes) = (op.adopted(), BTreeMap::new());
    if adopted.is_empty() {
        return Ok(sizes);
    }
    let preview = subject.preview.as_ref().map_err(|why| unmet(why.clone()))?;
    let volumes = preview.instance().into_iter().flat_map(|instance| instance.volumes());
    for (node, volume) in volumes.filter(|(_, it)| it.is_adopted() && adopted.contains(&&it.id())) {
        let (id, name) = (volume.id(), &volume.pool);
        let refuse = |why: &str| {
            Status::failed_precondition(format!("cannot adopt volume {id} of pool {name}: {why}"))
        };
        if !volume.is_shared() && op.open_roles(cluster).is_some_and(|roles| roles != OpenRoles::Secondary) {
            return Err(refuse("name its node with -n NODE"));
        }
        let pool = cluster.pools.named(name).map_err(|why| refuse(&why.message))?;
        let mut report = pools::query(term, pool, node, Detail::Volumes(vec![volume.clone()])).await;
        let found = report.volumes.pop().unwrap_or_default();
        let bytes = found.size_bytes.ok_or_else(|| {
            refuse(&report.problem.or(found.problem).unwrap_or(format!("{node} has no such volume")))
        })?;
        if let Some(what) = &found.foreign_format {
            return Err(refuse(&format!(
                "it is {}, not a raw disk: adopt a raw copy, such as that of qemu-img convert -O raw FILE NEW",
                visible_line(what)
            )));
        }
        if !bytes.is_multiple_of(MIB) {
            return Err(refuse(&format!("it has {bytes} bytes: extend it to a whole number of MiB")));
        }
        if sizes.insert(id.clone(), bytes / MIB).is_some_and(|other| other != bytes / MIB) {
            return Err(refuse("another volume of the instance has the same name"));
        }
    }
    Ok(sizes)
}
