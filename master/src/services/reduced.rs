//! The answers of the query service for a confined caller, where the reduced configuration alone would say too much.

use muster_core::{model::Cluster, names::OsName};
use muster_proto::{convert::group::network_info, v1};

use super::access::ClientRequest;

/// Keeps what a client needs to create and show instances. A new field is hidden unless it is added here.
pub(super) fn cluster(whole: v1::ClusterInfo) -> v1::ClusterInfo {
    v1::ClusterInfo {
        name: whole.name,
        uuid: whole.uuid,
        master: whole.master,
        serial: whole.serial,
        version: whole.version,
        level: whole.level,
        hosts_to_upgrade: whole.hosts_to_upgrade,
        nodes: whole.nodes,
        instances: whole.instances,
        hypervisor: whole.hypervisor,
        accel: whole.accel,
        nic: whole.nic,
        ca_pem: whole.ca_pem,
        master_addresses: whole.master_addresses,
        hv_params: whole.hv_params,
        be_params: whole.be_params,
        nic_params: whole.nic_params,
        disk_params: whole.disk_params,
        ipolicy: whole.ipolicy,
        ganeti_compat: whole.ganeti_compat,
        disk_templates: whole.disk_templates,
        caller_role: whole.caller_role,
        caller_confined: true,
        ..v1::ClusterInfo::default()
    }
}

/// Returns a copy without the node groups that the caller may not use, and without the tags of anything but instances.
pub(super) fn without_hosts(call: &ClientRequest, visible: &Cluster) -> Cluster {
    let mut cluster = visible.clone();
    if call.is_confined() {
        cluster.groups.retain(|uuid, _| call.sees(visible, |project| project.node_groups.contains(uuid)));
        cluster.groups.values_mut().for_each(|it| it.tags = Default::default());
        cluster.networks.values_mut().for_each(|it| it.tags = Default::default());
        let nodes = visible.nodes.iter().filter(|(_, node)| cluster.groups.contains_key(&node.group));
        cluster.nodes = nodes.map(|(name, node)| (name.clone(), node.clone())).collect();
        cluster.nodes.update(|it| it.tags = Default::default());
    }
    cluster
}

/// Counts the addresses of all projects as taken.
pub(super) fn networks(whole: &Cluster, infos: &mut [v1::NetworkInfo]) {
    for info in infos {
        let network = info.uuid.parse().ok().and_then(|uuid| whole.networks.get(&uuid));
        info.free_count = network.map_or(0, |network| network_info(whole, network).free_count);
    }
}

pub(super) fn oses(call: &ClientRequest, visible: &Cluster, nodes: &mut [v1::NodeOses]) {
    let is_allowed =
        |name: &str| OsName::parse(name).is_ok_and(|os| call.sees(visible, |it| it.allows_os(&os)));
    for node in nodes {
        node.image_uuids.retain(|uuid| visible.images.values().any(|it| it.uuid.to_string() == *uuid));
        node.oses.retain_mut(|os| {
            os.path.clear();
            os.variants.retain(|variant| is_allowed(&format!("{}+{variant}", os.name)));
            is_allowed(&os.name) || !os.variants.is_empty()
        });
    }
}
