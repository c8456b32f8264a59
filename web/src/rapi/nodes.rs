//! The remote API's node resources, in the form that cluster balancing tools read.

use std::collections::HashMap;

use muster_client::ask as ask_master;
use muster_proto::v1::{ListNodesRequest, NodeInfo, NodeState, RunState};
use serde_json::{Value, json};

use super::{ApiRequest, cluster::node_parameters, groups};
use crate::answer::{Answer, Refusal};

pub(super) async fn list(ask: &ApiRequest, names: &[&str]) -> Result<Vec<NodeInfo>, Refusal> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let list = |master: muster_client::Master| {
        let names = names.clone();
        async move { master.queries().list_nodes(ListNodesRequest { names, live: false }).await }
    };
    Ok(ask_master(&ask.master, list).await?.nodes)
}

pub(super) async fn one(ask: &ApiRequest, name: &str) -> Result<NodeInfo, Refusal> {
    list(ask, &[name]).await?.pop().ok_or_else(Refusal::not_found)
}

pub(super) async fn all(ask: &ApiRequest, names: &[&str]) -> Result<Vec<Value>, Refusal> {
    let groups = groups::list(ask, &[]).await?;
    let groups: HashMap<String, String> = groups.into_iter().map(|group| (group.name, group.uuid)).collect();
    Ok(list(ask, names).await?.iter().map(|node| shown(node, groups.get(&node.group))).collect())
}

fn shown(node: &NodeInfo, group: Option<&String>) -> Value {
    let state = node.state.as_ref().filter(|_| node.not_reached.is_none() && !node.offline);
    let number = |read: fn(&NodeState) -> u64| state.map(read);
    json!({
        "name": node.name, "uuid": node.uuid, "role": role_of(node), "master": node.master, "offline": node.offline, "drained": node.drained,
        "master_candidate": node.master_candidate, "master_capable": true,
        "vm_capable": !node.state.as_ref().is_some_and(|state| state.hooks_only),
        "pip": node.primary_ip, "sip": node.secondary_ip, "secondary_ip": node.secondary_ip,
        "group": node.group, "group.uuid": group, "tags": node.tags, "ndparams": node_parameters(),
        "pinst_cnt": node.primary_instances.len(), "pinst_list": node.primary_instances,
        "sinst_cnt": node.secondary_instances.len(), "sinst_list": node.secondary_instances,
        "mtotal": number(|state| state.memory_total_mib), "mfree": number(|state| state.memory_free_mib),
        "mnode": number(of_the_node),
        "dtotal": number(for_instances), "dfree": number(|state| state.disk_free_mib),
        "ctotal": number(|state| state.cpus.into()), "cnodes": state.map(|_| 1), "csockets": state.map(|_| 1), "cnos": state.map(|_| 0),
        "sptotal": null, "spfree": null, "ctime": null, "mtime": null, "serial_no": null,
    })
}

/// Memory that neither guests use nor anybody could: tools take what is missing for a fault.
fn of_the_node(state: &NodeState) -> u64 {
    let guests =
        state.guests.iter().filter(|guest| matches!(guest.state(), RunState::Running | RunState::Paused));
    let guests: u64 = guests.map(|guest| guest.memory_mib).sum();
    state.memory_total_mib.saturating_sub(state.memory_free_mib).saturating_sub(guests)
}

/// Disk space that instances have or could have. The file system may hold other things, which tools would take for a fault.
fn for_instances(state: &NodeState) -> u64 {
    state.disk_free_mib + state.disks.iter().map(|disk| disk.size_mib).sum::<u64>()
}

/// In one letter.
fn role_of(node: &NodeInfo) -> &'static str {
    match node {
        NodeInfo { master: true, .. } => "M",
        NodeInfo { offline: true, .. } => "O",
        NodeInfo { drained: true, .. } => "D",
        NodeInfo { master_candidate: true, .. } => "C",
        _ => "R",
    }
}

pub(super) async fn role(ask: &ApiRequest, name: &str) -> Answer {
    Ok(json!(match role_of(&one(ask, name).await?) {
        "M" => "master",
        "O" => "offline",
        "D" => "drained",
        "C" => "master-candidate",
        _ => "regular",
    }))
}
