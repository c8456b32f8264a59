//! The remote API's cluster resource, including the Ganeti parameters that Muster lacks.

use std::collections::{BTreeMap, BTreeSet};

use muster_client::ask as ask_master;
use muster_proto::v1::{ClusterInfo, GetClusterRequest, GetQueueRequest, ListNodeOsesRequest};
use serde_json::{Value, json};

use super::ApiRequest;
use crate::answer::{Answer, Refusal};

/// Limits for instances, by which tools decide where one may go. Muster has none: the largest are more than hosts have, and the
/// smallest those of Ganeti, since tools count how often one fits.
pub(super) fn policy() -> Value {
    json!({
        "minmax": [{
            "min": { "memory-size": 4, "disk-size": 0, "disk-count": 0, "cpu-count": 1, "nic-count": 0, "spindle-use": 0 },
            "max": { "memory-size": 1 << 24, "disk-size": 1 << 30, "disk-count": 2, "cpu-count": 1 << 10, "nic-count": 1, "spindle-use": 12 },
        }],
        "std": { "memory-size": 128, "disk-size": 1024, "disk-count": 1, "cpu-count": 1, "nic-count": 1, "spindle-use": 1 },
        "vcpu-ratio": 64,
        "spindle-ratio": 1 << 10,
        "disk-templates": templates(),
    })
}

fn templates() -> Value {
    json!(["diskless", "drbd", "file", "sharedfile"])
}

pub(super) fn node_parameters() -> Value {
    json!({ "exclusive_storage": false, "spindle_count": 1, "oob_program": "", "ovs": false, "ovs_name": "", "ovs_link": "", "ssh_port": 22, "cpu_speed": 1 })
}

pub(super) async fn get(ask: &ApiRequest) -> Result<ClusterInfo, Refusal> {
    let get = |master: muster_client::Master| async move {
        master.queries().get_cluster(GetClusterRequest {}).await
    };
    Ok(ask_master(&ask.master, get).await?)
}

/// Returns Ganeti's name for the cluster's hypervisor.
pub(super) fn hypervisor(cluster: &ClusterInfo) -> &str {
    if cluster.hypervisor == "qemu" { "kvm" } else { &cluster.hypervisor }
}

pub(super) async fn info(ask: &ApiRequest) -> Answer {
    let cluster = get(ask).await?;
    let queue =
        |master: muster_client::Master| async move { master.jobs().get_queue(GetQueueRequest {}).await };
    let queue = ask_master(&ask.master, queue).await?;
    let hypervisor = hypervisor(&cluster);
    let mut info = json!({
        "name": cluster.name,
        "uuid": cluster.uuid,
        "master": cluster.master,
        "software_version": cluster.version,
        "default_hypervisor": hypervisor,
        "enabled_hypervisors": [hypervisor],
        "tags": cluster.tags,
        "max_running_jobs": queue.running_max,
        "master_netdev": cluster.master_netdev,
        "master_netmask": null,
        "primary_ip_version": 4,
        "architecture": ["64bits", std::env::consts::ARCH],
        "ipolicy": policy(),
        "ndparams": node_parameters(),
        "enabled_disk_templates": templates(),
        "beparams": { "default": { "minmem": 128, "maxmem": 128, "vcpus": 1, "auto_balance": true, "always_failover": false, "spindle_use": 1 } },
    });
    let unused = json!({
        "vg_name": null, "volume_group_name": null, "drbd_helper": null, "drbd_usermode_helper": null, "uid_pool": [], "reserved_lvs": [],
        "hidden_os": [], "blacklisted_os": [], "compression_tools": [], "hvparams": {}, "os_hvp": {}, "osparams": {}, "diskparams": {},
        "nicparams": { "default": {} }, "default_iallocator": "", "default_iallocator_params": {}, "mac_prefix": null, "candidate_pool_size": null,
        "max_tracked_jobs": null, "maintain_node_health": false, "prealloc_wipe_disks": false, "use_external_mip_script": false,
        "file_storage_dir": null, "shared_file_storage_dir": null, "gluster_storage_dir": null, "install_image": "",
        "instance_communication_network": "", "zeroing_image": "", "enabled_user_shutdown": true, "enabled_data_collectors": {},
        "data_collector_interval": {}
    });
    if let (Value::Object(info), Value::Object(unused)) = (&mut info, unused) {
        info.extend(unused);
    }
    Ok(info)
}

/// The names of what every node can install.
pub(super) async fn oses(ask: &ApiRequest) -> Answer {
    let list = |master: muster_client::Master| async move {
        master.queries().list_node_oses(ListNodeOsesRequest::default()).await
    };
    let nodes = ask_master(&ask.master, list).await?.nodes;
    let reached: Vec<_> = nodes.into_iter().filter(|node| node.not_reached.is_none()).collect();
    let mut counts = BTreeMap::<String, usize>::new();
    for node in &reached {
        let valid: BTreeSet<&String> =
            node.oses.iter().filter(|os| os.problem.is_none()).map(|os| &os.name).collect();
        for name in valid {
            *counts.entry(name.clone()).or_default() += 1;
        }
    }
    Ok(counts.into_iter().filter(|(_, count)| *count == reached.len()).map(|(name, _)| name).collect())
}
