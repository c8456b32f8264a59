//! The remote API's cluster resource, including the Ganeti parameters that Muster lacks.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use muster_client::{ask as ask_master, fields};
use muster_core::params::{BeParams, HvParams, Layer, NicParams, Params, Setting};
use muster_proto::v1::{
    ClusterInfo, GetClusterRequest, GetQueueRequest, ListNodeOsesRequest, OsDefaults, OsInfo, Parameter,
};
use serde_json::{Map, Value, json};

use super::{ApiRequest, policy};
use crate::answer::{Answer, Refusal};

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
    fields::hypervisor(&cluster.hypervisor)
}

/// Returns parameters as an object, with their JSON types.
fn typed<T: Params>(wire: &[Parameter]) -> Value {
    let member = |setting: Setting| (setting.def.name, fields::param_json(setting.def, &setting.value));
    fields::all_settings::<T>(wire).into_iter().map(member).collect()
}

/// Returns the disk parameters that were set. Ganeti has them by template, and they were meant for DRBD.
fn disk_parameters(cluster: &ClusterInfo) -> Value {
    let set = cluster.disk_params.iter().filter(|parameter| parameter.source != Layer::BuiltIn.as_str());
    let set: Map<_, _> =
        set.map(|parameter| (parameter.name.clone(), parameter.value.clone().into())).collect();
    if set.is_empty() { json!({}) } else { json!({ "drbd": set }) }
}

/// Returns one kind of defaults of each OS that has some.
fn by_os(
    cluster: &ClusterInfo,
    kind: fn(&OsDefaults) -> &HashMap<String, String>,
    wrap: impl Fn(Value) -> Value,
) -> Value {
    let set = cluster.os_defaults.iter().filter(|os| !kind(os).is_empty());
    set.map(|os| (os.os.as_str(), wrap(json!(kind(os))))).collect()
}

pub(super) async fn info(ask: &ApiRequest) -> Answer {
    let cluster = get(ask).await?;
    let queue =
        |master: muster_client::Master| async move { master.jobs().get_queue(GetQueueRequest {}).await };
    let queue = if cluster.caller_confined { None } else { Some(ask_master(&ask.master, queue).await?) };
    let hypervisor = hypervisor(&cluster);
    let mut info = json!({
        "name": cluster.name,
        "uuid": cluster.uuid,
        "master": cluster.master,
        "software_version": cluster.version,
        "default_hypervisor": hypervisor,
        "enabled_hypervisors": [hypervisor],
        "tags": cluster.tags,
        "max_running_jobs": queue.map(|queue| queue.running_max),
        "master_netdev": cluster.master_netdev,
        "master_netmask": null,
        "primary_ip_version": 4,
        "architecture": ["64bits", std::env::consts::ARCH],
        "ipolicy": policy::complete(&cluster.ipolicy, &HashMap::new()),
        "ndparams": node_parameters(),
        "enabled_disk_templates": BTreeSet::from_iter(&cluster.disk_templates),
        "hvparams": { hypervisor: typed::<HvParams>(&cluster.hv_params) },
        "beparams": { "default": typed::<BeParams>(&cluster.be_params) },
        "nicparams": { "default": typed::<NicParams>(&cluster.nic_params) },
        "diskparams": disk_parameters(&cluster),
        "os_hvp": by_os(&cluster, |os| &os.hv_params, |set| json!({ hypervisor: set })),
        "osparams": by_os(&cluster, |os| &os.os_params, |set| set),
    });
    let unused = json!({
        "vg_name": cluster.volume_group, "volume_group_name": cluster.volume_group,
        "drbd_helper": null, "drbd_usermode_helper": null, "uid_pool": [], "reserved_lvs": [],
        "hidden_os": [], "blacklisted_os": [], "compression_tools": [], "default_iallocator": "", "default_iallocator_params": {}, "mac_prefix": null, "candidate_pool_size": null,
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

/// Returns the names by which a definition can be installed: its own, and one for each variant.
fn names(os: &OsInfo) -> Vec<String> {
    let variants = os.variants.iter().map(|variant| format!("{}+{variant}", os.name));
    std::iter::once(os.name.clone()).chain(variants).collect()
}

/// Lists the uploaded images, and the OS definitions that every node can install.
pub(super) async fn oses(ask: &ApiRequest) -> Answer {
    let list = |master: muster_client::Master| async move {
        master.queries().list_node_oses(ListNodeOsesRequest::default()).await
    };
    let listed = ask_master(&ask.master, list).await?;
    let reached: Vec<_> = listed.nodes.into_iter().filter(|node| node.not_reached.is_none()).collect();
    let mut counts = BTreeMap::<String, usize>::new();
    for node in &reached {
        let valid: BTreeSet<String> =
            node.oses.iter().filter(|os| os.problem.is_none()).flat_map(names).collect();
        for name in valid {
            *counts.entry(name).or_default() += 1;
        }
    }
    let disks = listed.images.into_iter().filter(|image| !muster_client::suggestions::is_iso(image));
    let images: BTreeSet<String> = disks.map(|image| image.name).collect();
    // An image hides a definition of the same name, with its variants.
    let is_hidden = |name: &str| name.split('+').next().is_some_and(|base| images.contains(base));
    counts.retain(|name, count| *count == reached.len() && !is_hidden(name));
    Ok(counts.into_keys().chain(images).collect::<BTreeSet<_>>().into_iter().collect())
}
