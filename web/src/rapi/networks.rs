//! The remote API's network resources.

use muster_client::ask as ask_master;
use muster_proto::v1::{ListNetworksRequest, NetworkInfo};
use serde_json::{Value, json};

use super::ApiRequest;
use crate::answer::Refusal;

pub(super) async fn all(ask: &ApiRequest, names: &[&str]) -> Result<Vec<Value>, Refusal> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let list = |master: muster_client::Master| {
        let names = names.clone();
        async move { master.queries().list_networks(ListNetworksRequest { names }).await }
    };
    Ok(ask_master(&ask.master, list).await?.networks.into_iter().map(shown).collect())
}

fn shown(network: NetworkInfo) -> Value {
    let groups: Vec<Value> =
        network.groups.iter().map(|group| json!([group.group, group.mode, group.link, group.vlan])).collect();
    let mut instances: Vec<&String> = network.instances.iter().map(|instance| &instance.name).collect();
    // An instance is listed for each of its NICs.
    instances.dedup();
    json!({
        "name": network.name, "uuid": network.uuid, "network": network.subnet, "gateway": network.gateway,
        "network6": network.subnet6, "gateway6": network.gateway6, "mac_prefix": network.mac_prefix, "tags": network.tags,
        "external_reservations": network.reserved.join(", "),
        "free_count": network.free_count, "reserved_count": network.pool_count.saturating_sub(network.free_count),
        "group_cnt": groups.len(), "group_list": groups, "inst_cnt": instances.len(), "inst_list": instances,
        "map": null, "ctime": null, "mtime": null, "serial_no": Some(network.serial).filter(|serial| *serial > 0),
    })
}
