//! Requests that change node groups.

use std::collections::HashMap;

use muster_proto::v1::{
    GroupAdd, GroupAssignNodes, GroupModify, GroupRemove, GroupRename, operation::Operation,
};
use serde_json::json;

use super::Change;
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, groups, params::Params, policy},
};

pub(super) async fn add(ask: &ApiRequest, params: &mut Params) -> Result<Operation, Refusal> {
    params.alias("name", "group_name");
    params.only_unchanged(&json!({ "ndparams": cluster::node_parameters() }))?;
    let inherited = policy::complete(&cluster::get(ask).await?.ipolicy, &HashMap::new());
    Ok(Operation::GroupAdd(GroupAdd {
        name: params.required_text("name")?,
        alloc_policy: params.text("alloc_policy")?.unwrap_or_default(),
        ipolicy: policy::take_change(params, &inherited)?,
    }))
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
    let ipolicy = policy::take_change(params, &current["ipolicy"])?;
    params.only_unchanged(&current)?;
    let is_change = wanted.is_some() || !ipolicy.is_empty();
    let with =
        |alloc_policy| Operation::GroupModify(GroupModify { name: name.to_owned(), alloc_policy, ipolicy });
    Ok(match is_change {
        true => Change::Job(with(wanted)),
        false => Change::DryRun(with(current["alloc_policy"].as_str().map(str::to_owned))),
    })
}
