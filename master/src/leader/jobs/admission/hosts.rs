//! Checks that the nodes of a plan answer, and that their hosts can do their part.

use std::{collections::BTreeSet, sync::Arc};

use muster_core::{
    disk_template::DiskTemplate, model::Cluster, names::NodeName, ops::Plan, params::NicMode,
    refusal::Refusal,
};
use muster_proto::{convert::host::node_facts, transport::unmet, v1};
use tonic::Status;

use super::Patience;
use crate::{
    leader::{cluster_handle::ClusterHandle, state::LeaderState},
    nodes::CallError,
};

fn is_online(cluster: &Cluster, name: &NodeName) -> bool {
    cluster.nodes.get(name).is_some_and(|node| !node.offline)
}

async fn fresh_state(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    patience: Patience,
) -> Option<Arc<v1::NodeState>> {
    if !is_online(cluster, node) {
        return None;
    }
    patience.fresh_state(handle, node).await
}

/// Refuses an operation because of a node that it needs.
pub(super) fn unavailable(node: &NodeName, message: String) -> Status {
    unmet(Refusal::node_unavailable(message).about("node", node))
}

/// Nothing is stopped or made for an operation that can only fail, as a node that it needs is silent. Only those count that are
/// known to be, and still are.
pub(super) async fn check_reachable(
    handle: &ClusterHandle,
    cluster: &Cluster,
    plans: &[&Plan],
    patience: Patience,
) -> Result<(), Status> {
    let mut needed = BTreeSet::from_iter(plans.iter().flat_map(|plan| plan.needs()));
    needed.retain(|name| is_online(cluster, name) && handle.nodes.not_reached(name).is_some());
    for name in needed {
        let Ok(client) = handle.nodes.node(name) else { continue };
        let Some(answer) = patience.wait(name, client.hello(false)).await else { continue };
        match answer {
            Ok(_) => {}
            Err(CallError::NotReached(why)) => {
                return Err(unavailable(
                    name,
                    format!(
                        "{name} is needed for this operation, but is unreachable: {why}; if its host is down: gnt-node \
                     modify --offline yes {name}"
                    ),
                ));
            }
            Err(CallError::Incompatible(why)) => {
                return Err(unavailable(name, format!("{name} is needed for this operation, but {why}")));
            }
            Err(CallError::Refused { message, .. }) => {
                let text = format!("{name} is needed for this operation, but rejects this master: {message}");
                return Err(unavailable(name, text));
            }
        }
    }
    Ok(())
}

/// Checks that the nodes which get an instance on the shared directory have that directory.
pub(super) async fn check_shared_dir(
    handle: &ClusterHandle,
    cluster: &Cluster,
    plans: &[&Plan],
    patience: Patience,
) -> Result<(), Status> {
    let template = DiskTemplate::SharedFile.as_str();
    let nodes = BTreeSet::from_iter(plans.iter().flat_map(|plan| plan.shared_dir_arrivals(cluster)));
    for node in nodes {
        let Some(state) = fresh_state(handle, cluster, node, patience).await else { continue };
        if !state.disk_templates.iter().any(|kept| kept == template) {
            return Err(unavailable(
                node,
                format!(
                    "{node} cannot store disks of the template {template}: in its configuration file, set \
                 shared_storage_dir to the directory that all nodes share, and restart its daemon"
                ),
            ));
        }
    }
    Ok(())
}

/// Checks that the hosts have QEMU's programs, and KVM where a guest insists on it.
pub(super) async fn check_programs(
    term: &LeaderState,
    cluster: &Cluster,
    plans: &[&Plan],
    patience: Patience,
) -> Result<(), Status> {
    let needs = BTreeSet::from_iter(plans.iter().flat_map(|plan| plan.host_needs(cluster)));
    for (node, need) in needs {
        if term.host_facts.get(node).and_then(|kept| need.lacking(cluster, &kept.facts)).is_none() {
            continue;
        }
        let host =
            fresh_state(&term.handle, cluster, node, patience).await.and_then(|state| state.host.clone());
        if let Some(lacking) = host.and_then(|host| need.lacking(cluster, &node_facts(host))) {
            return Err(unavailable(node, format!("{node} cannot run instances: it lacks {lacking}")));
        }
    }
    Ok(())
}

/// Checks that the nodes which get a NIC with security groups can enforce them.
pub(super) async fn check_firewalls(
    handle: &ClusterHandle,
    cluster: &Cluster,
    plans: &[&Plan],
    patience: Patience,
) -> Result<(), Status> {
    let lacking = |state: &v1::NodeState, mode| match &state.firewall {
        None => Some("it has reported no firewall".to_owned()),
        Some(firewall) if mode == NicMode::Bridged => firewall.lacks_bridged.clone(),
        Some(firewall) => firewall.lacks_routed.clone(),
    };
    for (node, mode) in plans.iter().flat_map(|plan| plan.firewall_arrivals(cluster)) {
        if handle.nodes.state(&node).is_some_and(|(state, _)| lacking(&state, mode).is_none()) {
            continue;
        }
        let state = fresh_state(handle, cluster, &node, patience).await;
        if let Some(why) = state.and_then(|state| lacking(&state, mode)) {
            return Err(unavailable(
                &node,
                format!("{node} cannot enforce security groups on a {} NIC: {why}", mode.as_str()),
            ));
        }
    }
    Ok(())
}
