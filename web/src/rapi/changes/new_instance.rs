//! The requests that create instances.

use http::StatusCode;
use muster_client::request::new_instance::{parse, parse_batch};
use muster_core::params::{BeParams, Params as _};
use muster_proto::{
    convert::params::{policy, resolved},
    v1::{self, ClusterInfo, InstanceAdd, NodeInfo, operation::Operation},
};

use super::placement;
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, groups, nodes, params::Params},
};

pub(super) async fn add(ask: &ApiRequest, params: &mut Params) -> Result<Operation, Refusal> {
    let cluster = cluster::get(ask).await?;
    let wanted = parse(params, &cluster)?;
    let group = match params.text("group_name")? {
        Some(name) => Some(group_named(ask, &name).await?),
        None => None,
    };
    if let Some(group) = group.as_ref().filter(|_| !wanted.primary.is_empty()) {
        let primary = nodes::one(ask, &wanted.primary).await?;
        if primary.group != *group {
            let (node, other) = (primary.name, primary.group);
            return Err(Refusal::bad(format!("group_name is {group:?}; pnode {node} is in group {other}")));
        }
    }
    let placement = placement::take(params)?.map(|options| v1::PlacementOptions { group, ..options });
    // A confined caller can neither name nor list nodes.
    if wanted.primary.is_empty() && !cluster.caller_confined {
        if placement.is_none() {
            return Err(Refusal::bad("pnode is missing: specify a node, or an iallocator to choose one"));
        }
        check_free_memory(ask, &cluster, &wanted).await?;
    }
    Ok(Operation::InstanceAdd(InstanceAdd { placement, ..wanted }))
}

pub(super) async fn add_batch(ask: &ApiRequest, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["opportunistic_locking"])?;
    let options = v1::PlacementOptions { best_effort: true, ..placement::take(params)?.unwrap_or_default() };
    Ok(Operation::InstanceMultiAlloc(parse_batch(params, &cluster::get(ask).await?, &options)?))
}

async fn group_named(ask: &ApiRequest, name: &str) -> Result<String, Refusal> {
    match groups::list(ask, &[name]).await {
        Err(refusal) if refusal.status != StatusCode::NOT_FOUND => Err(refusal),
        found => found
            .ok()
            .and_then(|mut groups| Some(groups.pop()?.name))
            .ok_or_else(|| Refusal::bad(format!("group_name is {name:?}; there is no such group"))),
    }
}

/// Refuses an instance for which no node has memory free. Where capacity is not enforced, its job would only warn.
async fn check_free_memory(
    ask: &ApiRequest,
    cluster: &ClusterInfo,
    wanted: &InstanceAdd,
) -> Result<(), Refusal> {
    if policy(&cluster.ipolicy).enforces_capacity() {
        return Ok(());
    }
    let mut be: BeParams = resolved(&cluster.be_params);
    wanted.be_params.iter().for_each(|(name, value)| be.set(name, value));
    let (name, memory_mib) = (&wanted.name, be.memory_mib());
    let fits = |node: &NodeInfo| node.state.as_ref().is_some_and(|state| state.memory_free_mib >= memory_mib);
    if nodes::list(ask, &[]).await?.iter().any(fits) {
        return Ok(());
    }
    let explain =
        format!("iallocator cannot place {name}: too few nodes have {memory_mib} MiB of free memory");
    Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, explain))
}
