//! The remote API's node resources, in the form that cluster balancing tools read.

use muster_client::{
    ask as ask_master,
    fields::{Context, node_fields, node_report, node_role},
};
use muster_proto::v1::{ClusterInfo, ListNodesRequest, NodeInfo};
use serde_json::{Value, json};

use super::{ApiRequest, cluster::node_parameters, groups};
use crate::answer::{Answer, Refusal};

/// The members that come from the shared table.
const FIELDS: &str = "name uuid role master offline drained master_candidate master_capable vm_capable \
    pip sip group group.uuid tags pinst_cnt pinst_list sinst_cnt sinst_list mtotal mfree mnode dtotal dfree \
    ctotal";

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
    let context = Context::new(ClusterInfo::default(), groups::list(ask, &[]).await?);
    Ok(list(ask, names).await?.iter().map(|node| shown(node, &context)).collect())
}

fn shown(node: &NodeInfo, context: &Context) -> Value {
    // Muster lacks these, but Ganeti's tools require them.
    let constant = |number: u32| node_report(node).map(|_| number);
    let mut shown = json!({
        "ndparams": node_parameters(), "cnodes": constant(1), "csockets": constant(1), "cnos": constant(0),
        "sptotal": null, "spfree": null, "ctime": null, "mtime": null, "serial_no": null,
    });
    for field in node_fields().iter().filter(|field| FIELDS.split(' ').any(|name| name == field.name)) {
        shown[&field.name] = field.value(node, context);
    }
    shown["secondary_ip"] = shown["sip"].clone();
    shown
}

pub(super) async fn role(ask: &ApiRequest, name: &str) -> Answer {
    Ok(json!(match node_role(&one(ask, name).await?) {
        "M" => "master",
        "O" => "offline",
        "D" => "drained",
        "C" => "master-candidate",
        _ => "regular",
    }))
}
