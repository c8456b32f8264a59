//! The node states that are recent enough to act on.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use muster_core::{model::Cluster, names::NodeName};
use muster_proto::v1;

use crate::nodes::NodeRegistry;

/// An older state proves nothing: nodes push theirs at least every 10 s.
const STATE_AGE_MAX: Duration = Duration::from_secs(12);

pub(crate) type NodeStates = BTreeMap<NodeName, Arc<v1::NodeState>>;

/// Returns the cached states of the nodes that run guests and are online and reachable.
pub(crate) fn fresh_states(nodes: &NodeRegistry, cluster: &Cluster) -> NodeStates {
    let online = cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only);
    let states = online.filter_map(|node| {
        let (state, age) = nodes.state(&node.name)?;
        (age < STATE_AGE_MAX && nodes.not_reached(&node.name).is_none()).then(|| (node.name.clone(), state))
    });
    states.collect()
}

/// Refreshes the cached states of these nodes in parallel, and returns the nodes that did not answer.
pub(crate) async fn ask_again(nodes: &NodeRegistry, names: &BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    let answers = nodes.refresh_live(&Vec::from_iter(names.iter().cloned())).await;
    answers.into_iter().filter_map(|(name, answer)| answer.is_err().then_some(name)).collect()
}
