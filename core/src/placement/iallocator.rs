//! Version 2 of Ganeti's protocol for allocator programs: the request, and the response.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    hosts::Hosts,
    layout::NodeState,
    model::{Guest, Model, Power},
};
use crate::{
    ipolicy::InstancePolicy,
    model::{Cluster, Instance, Nic},
    names::{GroupName, NodeName},
    params::ParamValue,
    text::visible,
};

/// The most characters of an allocator's own words that an error repeats.
const INFO_CHARS_MAX: usize = 1000;

/// The kinds of request that Muster makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Nodes for a new instance: its primary, and its secondary if it has one.
    Allocate,
    /// One node in place of this one.
    Relocate(NodeName),
    /// A secondary for an instance that has none yet.
    AllocateSecondary,
}

/// A question for an allocator.
#[derive(Debug, Clone, PartialEq)]
pub struct Question {
    /// The configuration, with the claims of running jobs applied.
    pub cluster: Cluster,
    pub hosts: Hosts,
    /// The instance as the job would leave it, on arbitrary nodes.
    pub instance: Instance,
    pub task: Task,
    pub group: Option<GroupName>,
    /// The nodes that may be chosen. Others are shown as drained, unless the instance is on them.
    pub candidates: Vec<NodeName>,
}

fn policy(policy: &InstancePolicy) -> Value {
    let InstancePolicy { bounds, std, disk_templates, spindle_ratio, .. } = policy.filled();
    // Without limits Muster allows any size, whereas an allocator enforces those that it is given.
    let mut minmax = json!(bounds);
    for (range, own) in
        minmax.as_array_mut().into_iter().flatten().zip(policy.bounds.iter().map(Some).chain([None]))
    {
        for (name, max) in range["max"].as_object_mut().into_iter().flatten() {
            if !own.is_some_and(|own| own.max.keys().any(|limit| limit.as_str() == name)) {
                *max = json!(crate::amounts::DISK_MIB_MAX);
            }
        }
    }
    let spindle_ratio = policy.spindle_ratio.as_ref().and(spindle_ratio).and_then(|ratio| ratio.parse().ok());
    json!({
        "minmax": minmax, "std": std, "disk-templates": disk_templates,
        "vcpu-ratio": policy.overcommit().vcpus, "spindle-ratio": spindle_ratio.unwrap_or(1_000_000.0),
    })
}

fn instance(cluster: &Cluster, instance: &Instance) -> Value {
    let guest = Guest::of(cluster, instance);
    let nic = |nic: &Nic| {
        let params = cluster.nic_params_of(instance, nic);
        // Allocators reject the modes that Ganeti does not have.
        let mode =
            Some(params.mode.as_str()).filter(|mode| ["bridged", "routed", "openvswitch"].contains(mode));
        json!({ "mac": nic.mac, "ip": nic.ip, "mode": mode, "link": params.link.show(), "network": nic.network })
    };
    let disk = |disk: &crate::model::Disk| json!({ "size": disk.size_mib, "mode": disk.params.get("mode").unwrap_or("rw") });
    json!({
        "memory": guest.size.memory, "vcpus": guest.size.vcpus, "disk_space_total": guest.size.disk,
        "spindle_use": cluster.be_of(instance).spindle_use.0, "disk_template": guest.template,
        "disks": Vec::from_iter(instance.data_disks().iter().map(disk)), "nics": Vec::from_iter(instance.nics.iter().map(nic)),
        "os": instance.os, "tags": instance.tags, "hypervisor": cluster.hypervisor.ganeti_name(),
    })
}

impl Question {
    fn nodes(&self, model: &Model) -> Map<String, Value> {
        let layout = model.layout();
        let mut running = vec![0; layout.nodes.len()];
        for entry in model.entries.iter().filter(|entry| entry.guest.power == Power::Up) {
            running[entry.at.primary] += entry.guest.size.memory;
        }
        let own = model.entry(self.instance.name.as_str()).map(|entry| entry.at);
        let node = |config: &crate::model::Node| {
            let index = layout.node_named(config.name.as_str())?;
            let (node, free) = (&layout.nodes[index], model.usage.free(index));
            let is_open = self.candidates.contains(&config.name) || own.is_some_and(|at| at.has(index));
            // Stopped instances count as using their memory, so it is reported as the host's.
            let used = model.usage.loads[index].used.memory;
            let value = json!({
                "offline": node.state == NodeState::Offline || !node.is_measured,
                "drained": node.state == NodeState::Drained || !is_open,
                "primary_ip": config.primary_ip, "secondary_ip": config.secondary_ip, "tags": config.tags,
                "master_candidate": config.master_candidate, "master_capable": true, "vm_capable": true, "group": config.group,
                "ndparams": { "spindle_count": 1, "exclusive_storage": false, "cpu_speed": 1.0 },
                "total_memory": node.total.memory, "free_memory": free.memory,
                "reserved_memory": node.total.memory - free.memory - running[index],
                "i_pri_memory": used, "i_pri_up_memory": running[index],
                "total_disk": node.total.disk, "free_disk": free.disk, "total_cpus": node.total.vcpus, "reserved_cpus": 0,
                "total_spindles": 0, "free_spindles": 0,
            });
            Some((config.name.to_string(), value))
        };
        self.cluster.nodes.values().filter_map(node).collect()
    }

    fn required_nodes(&self) -> usize {
        if self.task == Task::Allocate && self.instance.template.has_copies() { 2 } else { 1 }
    }

    /// Renders the input file.
    pub fn to_json(&self) -> String {
        let (cluster, model) = (&self.cluster, Model::of(&self.cluster, &self.hosts));
        let groups = model.layout().groups.iter().map(|group| {
            let value = json!({
                "name": group.name, "alloc_policy": group.alloc_policy.as_str(), "networks": group.networks,
                "ipolicy": policy(&group.policy), "tags": group.tags,
            });
            (group.uuid.clone(), value)
        });
        // Disks that are created anew are allocated as a new instance's.
        let others = cluster
            .instances
            .values()
            .filter(|it| self.task != Task::Allocate || it.name != self.instance.name);
        let instances = others.map(|it| {
            let mut value = instance(cluster, it);
            value["nodes"] =
                json!(Vec::from_iter(std::iter::once(it.primary.clone()).chain(it.secondaries())));
            value["admin_state"] = json!(if it.offline {
                "offline"
            } else if it.up {
                "up"
            } else {
                "down"
            });
            value["disks_active"] = json!(it.up);
            (it.name.to_string(), value)
        });
        let mut request = instance(cluster, &self.instance);
        request["name"] = json!(self.instance.name);
        request["required_nodes"] = json!(self.required_nodes());
        match &self.task {
            Task::Allocate => {
                (request["type"], request["group_name"]) = (json!("allocate"), json!(self.group))
            }
            Task::Relocate(from) => {
                (request["type"], request["relocate_from"]) = (json!("relocate"), json!([from]))
            }
            Task::AllocateSecondary => request["type"] = json!("allocate-secondary"),
        }
        let input = json!({
            "version": 2, "cluster_name": cluster.name, "cluster_tags": cluster.tags,
            "enabled_hypervisors": [cluster.hypervisor.ganeti_name()], "ipolicy": policy(&cluster.defaults.ipolicy),
            "nodegroups": Map::from_iter(groups), "nodes": self.nodes(&model), "instances": Map::from_iter(instances),
            "request": request,
        });
        format!("{input:#}\n")
    }
}

#[derive(Deserialize)]
struct Response {
    success: bool,
    #[serde(default)]
    info: String,
    /// Old allocators call it `nodes`.
    #[serde(alias = "nodes")]
    result: Value,
}

/// Parses an allocator's output into the nodes that it chose.
///
/// # Errors
/// If the allocator reports a failure or its output is invalid; the text follows its name.
pub fn parse_response(output: &[u8]) -> Result<Vec<NodeName>, String> {
    let quoted = |text: &str| visible(&text.chars().take(INFO_CHARS_MAX).collect::<String>());
    let invalid = |why: &str| format!("gave an invalid response: {}", quoted(why));
    let response: Response = serde_json::from_slice(output).map_err(|error| invalid(&error.to_string()))?;
    if !response.success {
        return Err(format!("found no place: {}", quoted(&response.info)));
    }
    // The result of `allocate-secondary` is a name, not a list.
    let names = if response.result.is_string() { json!([response.result]) } else { response.result };
    serde_json::from_value(names).map_err(|error| invalid(&format!("result is not a list of nodes: {error}")))
}
