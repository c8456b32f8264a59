//! The remote API's instance resources, including console access.

use std::collections::HashMap;

use http::StatusCode;
use muster_client::ask as ask_master;
use muster_proto::v1::{GroupInfo, InstanceInfo, ListInstancesRequest};
use serde_json::{Value, json};

use super::{ApiRequest, cluster, groups};
use crate::answer::{Answer, Refusal};

async fn list(ask: &ApiRequest, names: &[&str]) -> Result<Vec<InstanceInfo>, Refusal> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let list = |master: muster_client::Master| {
        let names = names.clone();
        async move { master.queries().list_instances(ListInstancesRequest { names, live: false }).await }
    };
    Ok(ask_master(&ask.master, list).await?.instances)
}

pub(super) async fn find(ask: &ApiRequest, name: &str) -> Result<Option<InstanceInfo>, Refusal> {
    match list(ask, &[name]).await {
        Err(refusal) if refusal.status == StatusCode::NOT_FOUND => Ok(None),
        found => Ok(found?.pop()),
    }
}

pub(super) async fn one(ask: &ApiRequest, name: &str) -> Result<InstanceInfo, Refusal> {
    find(ask, name).await?.ok_or_else(Refusal::not_found)
}

pub(super) async fn all(ask: &ApiRequest, names: &[&str]) -> Result<Vec<Value>, Refusal> {
    let instances = list(ask, names).await?;
    // How a guest is connected is one setting for all.
    let nic = cluster::get(ask).await?.nic;
    Ok(instances.iter().map(|instance| shown(instance, nic.strip_prefix("bridge:"))).collect())
}

/// Returns all instances with the fields that only queries have.
pub(super) async fn for_queries(ask: &ApiRequest) -> Result<Vec<Value>, Refusal> {
    let (mut instances, groups) = (all(ask, &[]).await?, groups::list(ask, &[]).await?);
    let cluster = cluster::get(ask).await?;
    let group_of: HashMap<&str, &GroupInfo> =
        groups.iter().flat_map(|group| group.nodes.iter().map(move |node| (node.as_str(), group))).collect();
    let group = |node: &Value| group_of.get(node.as_str()?);
    for instance in &mut instances {
        let secondaries: Vec<_> =
            instance["snodes"].as_array().into_iter().flatten().filter_map(group).collect();
        let (primary, sizes) = (group(&instance["pnode"]), &instance["disk.sizes"]);
        let more = json!({
            "admin_up": instance["admin_state"] == "up", "hypervisor": cluster::hypervisor(&cluster), "forthcoming": false,
            "vcpus": instance["beparams"]["vcpus"], "disk.count": sizes.as_array().map(Vec::len), "sda_size": sizes[0], "sdb_size": sizes[1],
            "nic.count": 1, "ip": instance["nic.ips"][0], "mac": instance["nic.macs"][0], "bridge": instance["nic.bridges"][0],
            "nic_link": instance["nic.links"][0], "nic_mode": instance["nic.modes"][0],
            "pnode.group": primary.map(|group| &group.name), "pnode.group.uuid": primary.map(|group| &group.uuid),
            "snodes.group": secondaries.iter().map(|group| &group.name).collect::<Vec<_>>(),
            "snodes.group.uuid": secondaries.iter().map(|group| &group.uuid).collect::<Vec<_>>(),
        });
        if let (Value::Object(fields), Value::Object(more)) = (instance, more) {
            fields.extend(more);
        }
    }
    Ok(instances)
}

/// Whether the guest runs; nothing where its node does not say.
fn runs(instance: &InstanceInfo) -> Option<bool> {
    match instance.status.as_str() {
        "ERROR_nodedown" | "ERROR_nodeoffline" => None,
        "running" | "paused" | "ERROR_up" | "ERROR_wrongnode" => Some(true),
        _ => Some(false),
    }
}

fn shown(instance: &InstanceInfo, bridge: Option<&str>) -> Value {
    let runs = runs(instance);
    let sizes: Vec<u64> = instance.disks.iter().map(|disk| disk.size_mib).collect();
    let nothing = vec![Value::Null; sizes.len()];
    // Some of the names of Muster's kinds of disks are older.
    let template = if instance.disk_template == "mirror" { "drbd" } else { &instance.disk_template };
    let own =
        json!({ "minmem": instance.memory_mib, "maxmem": instance.memory_mib, "vcpus": instance.vcpus });
    json!({
        "name": instance.name, "uuid": instance.uuid, "os": instance.os, "tags": instance.tags,
        "pnode": instance.primary, "snodes": instance.secondaries,
        "admin_state": if instance.admin_up { "up" } else { "down" }, "status": instance.status,
        "oper_state": runs,
        "oper_ram": runs.filter(|runs| *runs).map(|_| instance.memory_mib),
        "oper_vcpus": runs.filter(|runs| *runs).map(|_| instance.vcpus),
        "disk_template": template, "disk_usage": sizes.iter().sum::<u64>(), "disk.sizes": sizes,
        "disk.uuids": instance.disks.iter().map(|disk| &disk.uuid).collect::<Vec<_>>(),
        "disk.names": nothing, "disk.spindles": nothing,
        "nic.ips": [instance.ip], "nic.macs": [instance.mac], "nic.networks.names": [instance.network], "nic.networks": [null],
        "nic.modes": [bridge.map(|_| "bridged")], "nic.links": [bridge], "nic.bridges": [bridge], "nic.names": [null], "nic.uuids": [null],
        "beparams": {
            "minmem": instance.memory_mib, "maxmem": instance.memory_mib, "memory": instance.memory_mib, "vcpus": instance.vcpus,
            "auto_balance": true, "always_failover": false, "spindle_use": 1,
        },
        "custom_beparams": own, "hvparams": {}, "custom_hvparams": {}, "custom_nicparams": [{}], "network_port": null,
        "ctime": seconds(instance.created_ms), "mtime": null, "serial_no": null,
    })
}

/// Milliseconds as Ganeti writes a time.
fn seconds(ms: u64) -> Value {
    let (whole, rest) = (ms / 1000, ms % 1000);
    serde_json::from_str(&format!("{whole}.{rest:03}")).unwrap_or_default()
}

/// Where to go for a console: it is a command on the master's host.
pub(super) async fn console(ask: &ApiRequest, name: &str) -> Answer {
    let instance = &one(ask, name).await?;
    if runs(instance) != Some(true) {
        let explain = format!("instance {} is not running ({})", instance.name, instance.status);
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, explain));
    }
    let cluster = cluster::get(ask).await?;
    Ok(json!({
        "instance": instance.name, "kind": "ssh", "host": cluster.master, "user": "root",
        "command": ["gnt-instance", "console", instance.name],
    }))
}
