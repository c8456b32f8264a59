//! Node selection for requests with an `iallocator`. This module ranks the nodes; the master's checks decide which are allowed.

use std::{cmp::Reverse, collections::BTreeMap};

use http::StatusCode;
use muster_client::ask as ask_master;
use muster_proto::v1::{self, ExplainRequest, InstanceInfo, NodeInfo, operation::Operation};

use crate::{
    answer::Refusal,
    rapi::{ApiRequest, groups, nodes, params::Params},
};

/// Nodes of one group that are tried. What rules out the best of a group, such as a missing network, rules out the others too.
const TRIED_PER_GROUP: usize = 3;
/// Each try is a call to the master.
const TRIES_MAX: usize = 100;

/// Takes `iallocator`, and returns whether it is there. `.` is Ganeti's name for the default one.
pub(super) fn is_requested(params: &mut Params) -> Result<bool, Refusal> {
    params.only_text(
        "iallocator",
        &["hail", "."],
        "Muster does not run allocator programs: use hail to select its built-in placement",
    )
}

pub(super) fn free_mib(node: &NodeInfo) -> u64 {
    node.state.as_ref().map_or(0, |state| state.memory_free_mib)
}

/// Returns the most promising of the answering nodes that `is_wanted` accepts, best first.
pub(super) async fn ranked(
    ask: &ApiRequest,
    is_wanted: impl Fn(&NodeInfo) -> bool,
) -> Result<Vec<NodeInfo>, Refusal> {
    let policies: BTreeMap<String, String> =
        groups::list(ask, &[]).await?.into_iter().map(|group| (group.name, group.alloc_policy)).collect();
    let mut nodes = nodes::list(ask, &[]).await?;
    nodes.retain(|node| node.state.is_some() && node.not_reached.is_none() && is_wanted(node));
    nodes.sort_by_key(|node| {
        let policy = policies.get(&node.group).map_or("", String::as_str);
        let is_idle =
            node.offline || node.drained || node.state.as_ref().is_some_and(|state| state.hooks_only);
        (is_idle || policy == "unallocable", policy != "preferred", Reverse(free_mib(node)))
    });
    let mut counts = BTreeMap::<String, usize>::new();
    nodes.retain(|node| {
        let count = counts.entry(node.group.clone()).or_default();
        *count += 1;
        *count <= TRIED_PER_GROUP
    });
    Ok(nodes)
}

/// Returns the ranked nodes of the group of an instance's primary node, except `excluded`.
pub(super) async fn in_group_of(
    ask: &ApiRequest,
    instance: &InstanceInfo,
    excluded: &[String],
) -> Result<Vec<NodeInfo>, Refusal> {
    let primary = nodes::one(ask, &instance.primary).await?;
    ranked(ask, |node| node.group == primary.group && !excluded.contains(&node.name)).await
}

/// Chooses a node that the instance does not use yet, and returns `operation` for it.
pub(super) async fn on_other_node(
    ask: &ApiRequest,
    instance: &InstanceInfo,
    operation: impl Fn(String) -> Operation,
) -> Result<Operation, Refusal> {
    let own = [std::slice::from_ref(&instance.primary), &instance.secondaries].concat();
    let nodes = in_group_of(ask, instance, &own).await?;
    let candidates = nodes.into_iter().map(|node| operation(node.name)).collect();
    first_allowed(ask, candidates).await?.ok_or_else(|| no_node(instance))
}

pub(super) fn no_node(instance: &InstanceInfo) -> Refusal {
    let (name, primary) = (&instance.name, &instance.primary);
    Refusal::new(
        StatusCode::CONFLICT,
        format!("iallocator cannot place {name}: too few reachable nodes in the group of {primary}"),
    )
}

/// Returns the names of all pairs of different nodes; pairs within one group come first.
pub(super) fn pairs(primaries: &[NodeInfo], secondaries: &[NodeInfo]) -> Vec<(String, String)> {
    let all =
        primaries.iter().flat_map(|primary| secondaries.iter().map(move |secondary| (primary, secondary)));
    let mut pairs: Vec<_> = all.filter(|(primary, secondary)| primary.name != secondary.name).collect();
    pairs.sort_by_key(|(primary, secondary)| primary.group != secondary.group);
    let names = |(primary, secondary): (&NodeInfo, &NodeInfo)| (primary.name.clone(), secondary.name.clone());
    pairs.into_iter().take(TRIES_MAX).map(names).collect()
}

/// Returns the first candidate that passes the master's checks. If none does, returns the first, whose job will say why not.
pub(super) async fn first_allowed(
    ask: &ApiRequest,
    candidates: Vec<Operation>,
) -> Result<Option<Operation>, Refusal> {
    for candidate in candidates.iter().take(TRIES_MAX) {
        if is_allowed(ask, candidate).await? {
            return Ok(Some(candidate.clone()));
        }
    }
    Ok(candidates.into_iter().next())
}

/// Runs an operation's check on the master, without a job and without hooks.
pub(super) async fn is_allowed(ask: &ApiRequest, operation: &Operation) -> Result<bool, Refusal> {
    let explain = |master: muster_client::Master| {
        let operation = Some(v1::Operation { operation: Some(operation.clone()) });
        async move { master.queries().explain(ExplainRequest { operation, ..ExplainRequest::default() }).await }
    };
    match ask_master(&ask.master, explain).await.map_err(Refusal::from) {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.status == StatusCode::CONFLICT => Ok(false),
        Err(refusal) => Err(refusal),
    }
}
