//! The remote API's instance resources, including console access.

use http::StatusCode;
use muster_client::{
    ask as ask_master,
    fields::{self, Context},
};
use muster_proto::v1::{InstanceInfo, ListInstancesRequest};
use serde_json::{Value, json};

use super::{ApiRequest, cluster, groups};
use crate::answer::{Answer, Refusal};

/// The fields of an instance's resource. None of them needs the node groups.
const FIELDS: &str = "name uuid os tags pnode snodes admin_state status oper_state oper_ram oper_vcpus disk_template \
    disk_usage disk.sizes disk.uuids disk.names disk.spindles nic.ips nic.macs nic.networks nic.networks.names nic.modes \
    nic.links nic.bridges nic.vlans nic.names nic.uuids beparams hvparams osparams custom_beparams custom_hvparams \
    custom_osparams custom_nicparams network_port ctime mtime serial_no project";

async fn list(ask: &ApiRequest, names: &[&str]) -> Result<Vec<InstanceInfo>, Refusal> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let list = |master: muster_client::Master| {
        let names = names.clone();
        async move {
            master
                .queries()
                .list_instances(ListInstancesRequest { names, live: false, ask_agents: false })
                .await
        }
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

/// Returns an object with those of `names` that are fields.
fn object(instance: &InstanceInfo, names: &[&str], context: &Context) -> Value {
    let member = |name: &&str| {
        let mut value = fields::instance_field(name)?.value(instance, context);
        if *name == "disk_template" && value == "mirror" {
            value = json!("drbd");
        }
        // Ganeti has these members only if the instance sets them.
        if *name == "custom_beparams" && !context.cluster().ganeti_compat {
            for member in ["maxmem", "minmem", "vcpus"] {
                value[member] = fields::instance_field(&format!("be/{member}"))?.value(instance, context);
            }
        }
        Some(((*name).to_owned(), value))
    };
    names.iter().filter_map(member).collect()
}

pub(super) async fn all(ask: &ApiRequest, names: &[&str]) -> Result<Vec<Value>, Refusal> {
    let fields: Vec<&str> = FIELDS.split_whitespace().collect();
    let context = Context::new(cluster::get(ask).await?, Vec::new());
    Ok(list(ask, names).await?.iter().map(|instance| object(instance, &fields, &context)).collect())
}

/// Returns the named fields of all instances.
pub(super) async fn for_queries(ask: &ApiRequest, fields: &[&str]) -> Result<Vec<Value>, Refusal> {
    let context = Context::new(cluster::get(ask).await?, groups::list(ask, &[]).await?);
    Ok(list(ask, &[]).await?.iter().map(|instance| object(instance, fields, &context)).collect())
}

/// Returns the way to an instance's console: a command on the master's host, or a VNC port.
pub(super) async fn console(ask: &ApiRequest, name: &str) -> Answer {
    let instance = &one(ask, name).await?;
    if fields::is_running(instance) != Some(true) {
        let explain = format!("instance {} is not running ({})", instance.name, instance.status);
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, explain));
    }
    let context = Context::new(cluster::get(ask).await?, Vec::new());
    Ok(object(instance, &["console"], &context)["console"].take())
}
