//! Reads the output of `instance-place.d` for the nodes that an instance is on already.

use std::collections::BTreeMap;

use super::scripts::read_vetoes;
use crate::{hooks::ScriptResult, model::Cluster, names::NodeName, placement::by_reason};

/// Returns a line for each reason for which a script rules out some of these nodes, or for output that would fail a job.
pub(in crate::engine) fn vetoes_of(
    script: &ScriptResult,
    cluster: &Cluster,
    nodes: &[NodeName],
) -> Vec<String> {
    let mut vetoes = BTreeMap::new();
    if let Err(why) = read_vetoes(script, cluster, &mut vetoes) {
        return vec![why];
    }
    vetoes.retain(|node, _| nodes.contains(node));
    by_reason(&vetoes.into_iter().map(|(node, why)| (node.to_string(), why)).collect())
}
