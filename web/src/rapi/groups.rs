//! The remote API's node group resources.

use muster_client::ask as ask_master;
use muster_proto::v1::{GroupInfo, ListGroupsRequest};
use serde_json::{Value, json};

use super::{
    ApiRequest,
    cluster::{self, node_parameters},
    policy,
};
use crate::answer::Refusal;

pub(super) async fn list(ask: &ApiRequest, names: &[&str]) -> Result<Vec<GroupInfo>, Refusal> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let list = |master: muster_client::Master| {
        let names = names.clone();
        async move { master.queries().list_groups(ListGroupsRequest { names }).await }
    };
    Ok(ask_master(&ask.master, list).await?.groups)
}

pub(super) async fn all(ask: &ApiRequest, names: &[&str]) -> Result<Vec<Value>, Refusal> {
    let cluster = cluster::get(ask).await?;
    let shown = list(ask, names).await?.into_iter().map(|group| {
        json!({
            "name": group.name, "uuid": group.uuid, "alloc_policy": group.alloc_policy, "tags": group.tags,
            "node_cnt": group.nodes.len(), "node_list": group.nodes,
            "pinst_cnt": group.primary_instances.len(), "pinst_list": group.primary_instances,
            "ipolicy": policy::complete(&cluster.ipolicy, &group.ipolicy), "custom_ipolicy": policy::own(&group.ipolicy),
            "ndparams": node_parameters(), "custom_ndparams": {},
            "diskparams": {}, "custom_diskparams": {}, "ctime": null, "mtime": null, "serial_no": null,
        })
    });
    Ok(shown.collect())
}
