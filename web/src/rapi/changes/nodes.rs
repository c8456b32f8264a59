//! Requests that change a node, or move its instances away.

use muster_proto::v1::{NodeEvacuate, NodeMigrate, NodeModify, operation::Operation};

use super::{Change, instances::take_migration_mode, placement};
use crate::{
    answer::Refusal,
    rapi::{
        ApiRequest, nodes,
        params::{Params, WHOLE_BODY},
    },
};

pub(super) fn migrate(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    take_migration_mode(params)?;
    let placement = placement::take(params)?;
    params.only_text(
        "target_node",
        &[],
        "Muster chooses the target nodes: to specify one, migrate each instance separately",
    )?;
    Ok(Operation::NodeMigrate(NodeMigrate { name: name.to_owned(), placement, ..NodeMigrate::default() }))
}

pub(super) fn evacuate(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["early_release", "ignore_soft_errors"])?;
    let modes = [("all", "all"), ("primary-only", "primaries"), ("secondary-only", "secondaries")];
    Ok(Operation::NodeEvacuate(NodeEvacuate {
        name: name.to_owned(),
        which: params.choice("mode", &modes)?.unwrap_or("all").to_owned(),
        new_secondary: params.text("remote_node")?,
        placement: placement::take(params)?,
        ..NodeEvacuate::default()
    }))
}

/// Takes the flags that override checks which Muster does not make: of the number of master candidates, and of the nodes' addresses.
fn take_overrides(params: &mut Params) -> Result<(), Refusal> {
    params.alias("auto-promote", "auto_promote");
    Ok(params.without_effect(&["force", "auto-promote"])?)
}

pub(super) async fn set_role(
    ask: &ApiRequest,
    name: &str,
    params: &mut Params,
) -> Result<Operation, Refusal> {
    take_overrides(params)?;
    let roles = [
        ("drained", (false, true, None)),
        ("master-candidate", (false, false, Some(true))),
        ("offline", (true, false, None)),
        ("regular", (false, false, Some(false))),
    ];
    let (offline, drained, candidate) =
        params.choice(WHOLE_BODY, &roles)?.ok_or_else(|| params.missing(WHOLE_BODY))?;
    let node = nodes::one(ask, name).await?;
    Ok(Operation::NodeModify(NodeModify {
        name: name.to_owned(),
        offline: Some(offline),
        drained: Some(drained),
        // Only admins may name it.
        master_candidate: candidate.filter(|candidate| *candidate != node.master_candidate),
        ..NodeModify::default()
    }))
}

/// Flags are passed on even if the node has them now: a queued job may still change them.
pub(super) async fn modify(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Change, Refusal> {
    take_overrides(params)?;
    let node = nodes::one(ask, name).await?;
    let offline = params.flag("offline")?;
    let change = NodeModify {
        name: name.to_owned(),
        offline,
        // A client that marks a drained node offline may send back the flag that it has read.
        drained: params.flag("drained")?.filter(|_| !(node.drained && offline == Some(true))),
        // Only admins may name it.
        master_candidate: params
            .flag("master_candidate")?
            .filter(|candidate| *candidate != node.master_candidate),
        primary_ip: None,
        secondary_ip: params.text("secondary_ip")?,
    };
    params.only_flag("powered", true, "Muster does not record whether a node is powered on")?;
    params.only_unchanged(&nodes::all(ask, &[name]).await?.pop().unwrap_or_default())?;
    Ok(match change == (NodeModify { name: name.to_owned(), ..NodeModify::default() }) {
        true => Change::DryRun(Operation::NodeModify(NodeModify { offline: Some(node.offline), ..change })),
        false => Change::Job(Operation::NodeModify(change)),
    })
}
