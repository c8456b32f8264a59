//! Requests that change node groups.

use muster_proto::v1::{
    GroupAdd, GroupAssignNodes, GroupModify, GroupRemove, GroupRename, operation::Operation,
};
use serde_json::json;

use super::Change;
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, groups, params::Params},
};

pub(super) fn add(params: &mut Params) -> Result<Operation, Refusal> {
    params.alias("name", "group_name");
    params
        .only_unchanged(&json!({ "ndparams": cluster::node_parameters(), "ipolicy": cluster::policy() }))?;
    let name = params.required_text("name")?;
    Ok(Operation::GroupAdd(GroupAdd { name, alloc_policy: params.text("alloc_policy")?.unwrap_or_default() }))
}

pub(super) fn remove(name: &str) -> Operation {
    Operation::GroupRemove(GroupRemove { name: name.to_owned() })
}

pub(super) fn rename(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::GroupRename(GroupRename {
        name: name.to_owned(),
        new_name: params.required_text("new_name")?,
    }))
}

pub(super) fn assign_nodes(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // Muster always lets the nodes of an instance be in different groups.
    params.without_effect(&["force"])?;
    let nodes = params.texts("nodes")?.ok_or_else(|| params.missing("nodes"))?;
    Ok(Operation::GroupAssignNodes(GroupAssignNodes { group: name.to_owned(), nodes }))
}

pub(super) async fn modify(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Change, Refusal> {
    let current = groups::all(ask, &[name]).await?.pop().ok_or_else(Refusal::not_found)?;
    let wanted = params.text("alloc_policy")?;
    params.only_unchanged(&current)?;
    let with = |alloc_policy| Operation::GroupModify(GroupModify { name: name.to_owned(), alloc_policy });
    Ok(match wanted {
        Some(_) => Change::Job(with(wanted)),
        None => Change::DryRun(with(current["alloc_policy"].as_str().map(str::to_owned))),
    })
}
