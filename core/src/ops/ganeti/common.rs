//! Lookups and calls that the operations of a move from Ganeti share.

use std::{collections::BTreeSet, path::Path};

use crate::{
    calls::{Call, GanetiCall, NodeCall},
    ganeti::{AdminState, Listed, SourceCluster, SourcePool},
    model::{Cluster, Custody, Tracked, Transition},
    names::NodeName,
    node_access::FilePath,
    ops::Refusal,
    storage::{Pool, Pools},
};

pub(super) fn call(node: &NodeName, call: GanetiCall) -> Call {
    Call::Node(node.clone(), NodeCall::Ganeti(call))
}

/// Returns what the master has read from Ganeti.
pub(super) fn read<T>(found: Option<&T>) -> Result<&T, Refusal> {
    found.ok_or_else(|| {
        Refusal::invalid(
            "Ganeti's configuration is read only when the job is submitted: use --dry-run".to_owned(),
        )
    })
}

pub(super) fn transition(cluster: &Cluster) -> Result<&Transition, Refusal> {
    cluster.transition.as_deref().ok_or_else(|| {
        Refusal::wrong_state(
            "no move from Ganeti is in progress: gnt import ganeti cluster begins one".to_owned(),
        )
    })
}

/// Returns the transition with the instances that Ganeti has now.
pub(super) fn updated(cluster: &Cluster, source: &SourceCluster) -> Result<Transition, Refusal> {
    if let Some(other) = cluster.transition.as_ref().filter(|it| it.uuid != source.uuid) {
        return Err(Refusal::wrong_state(format!(
            "the move from the Ganeti cluster {} is not finished, and this is {}",
            other.name, source.name
        )));
    }
    let here = BTreeSet::from_iter(cluster.instances.values().map(|it| it.uuid));
    let listed = source.instances.iter().cloned().map(|Listed { record, state, macs, ips }| {
        let (uuid, is_here) = (record.uuid, here.contains(&record.uuid));
        // Ganeti may revive an instance that was removed in Muster.
        let kept = cluster
            .tracked(uuid)
            .filter(|it| it.custody != Custody::Ganeti && (is_here || state == AdminState::Offline));
        let custody = if is_here { Custody::Finished } else { Custody::Ganeti };
        (uuid, kept.cloned().unwrap_or(Tracked { record, macs, ips, custody }))
    });
    Ok(Transition {
        uuid: source.uuid,
        name: source.name.clone(),
        master: source.master.clone(),
        instances: listed.collect(),
    })
}

/// Finds the pool on the storage of Ganeti's volumes. For a file, that is the pool with the nearest directory above it.
pub(super) fn pool_of<'a>(
    pools: &'a Pools,
    source: &SourcePool,
    file: Option<&FilePath>,
) -> Option<&'a Pool> {
    let holds = |place: &str| {
        place == source.place || file.is_some_and(|file| Path::new(file.as_str()).starts_with(place))
    };
    let is_whole = |pool: &Pool| {
        pool.kind.params.iter().skip(1).all(|def| !def.is_fixed || pool.param(def.name).is_none())
            && pool.passed_params().next().is_none()
    };
    let fitting = pools.iter().filter(|pool| {
        pool.kind == source.kind && is_whole(pool) && pool.param(source.key()).is_some_and(holds)
    });
    fitting.max_by_key(|pool| pool.param(source.key()).map(str::len))
}
