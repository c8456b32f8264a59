//! Translates the cluster-wide part of Ganeti's configuration.

use std::{collections::BTreeSet, net::IpAddr};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{AdminState, Assessment, GanetiConfig, SourcePool, Verdict, config::Policy, params};
use crate::{
    calls::GanetiRecord,
    devices::Mac,
    disk_template::DiskTemplate,
    groups::Group,
    ipolicy::{InstancePolicy, PolicyChange},
    model::{Defaults, OsDefaults},
    names::{ClusterName, GroupName, NodeName, OsName},
    networks::Network,
    node_access::FilePath,
    params::{HvParams, ParamSet, resolve},
    tags::Tags,
};

/// The settings that Muster lacks, each with its default in JSON, and with advice.
const LACKING: [(&str, &str, &str); 14] = [
    ("mac_prefix", "\"aa:00:00\"", "a network can have a MAC prefix"),
    ("default_iallocator", "\"hail\"", "give -I to each command"),
    ("hidden_os", "[]", "every OS definition is listed"),
    ("blacklisted_os", "[]", "an instance-add hook can deny an OS"),
    ("prealloc_wipe_disks", "false", "new disks read as zeros, except on ExtStorage"),
    ("use_external_mip_script", "false", "use the master-ip-turnup and master-ip-turndown hooks"),
    ("instance_communication_network", "\"\"", "use cloud-init instead of the metadata service"),
    ("uid_pool", "[]", "see guest_uids in noded.toml"),
    ("ndparams/oob_program", "\"\"", "see gnt cluster modify --fence-command"),
    ("ndparams/exclusive_storage", "false", "use a storage pool for each device"),
    ("ndparams/ovs", "false", "set up Open vSwitch ports in the tap script"),
    ("diskparams/plain/stripes", "1", "new logical volumes are linear"),
    ("diskparams/drbd/data-stripes", "1", "new logical volumes are linear"),
    ("diskparams/drbd/protocol", "\"C\"", "mirrors are always synchronous"),
];

/// A Ganeti cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceCluster {
    pub uuid: Uuid,
    pub name: ClusterName,
    pub master: NodeName,
    pub master_ip: IpAddr,
    /// The last port that was assigned to VNC or DRBD.
    pub highest_port: u32,
    pub defaults: Defaults,
    pub tags: Tags,
    pub groups: Vec<Group>,
    pub networks: Vec<Network>,
    pub nodes: Vec<SourceNode>,
    /// The default volume group first.
    pub pools: Vec<SourcePool>,
    /// The files that hypervisor parameters name.
    pub paths: BTreeSet<FilePath>,
    pub instances: Vec<Listed>,
    /// Everything that is not imported.
    pub notes: Assessment,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceNode {
    pub name: NodeName,
    pub group: Uuid,
    /// Set if it differs from the primary address.
    pub secondary_ip: Option<IpAddr>,
    /// Whether it is drained, or not `vm_capable`.
    pub is_closed: bool,
    pub tags: Tags,
}

/// The identity and the addresses of an instance of Ganeti.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub record: GanetiRecord,
    pub state: AdminState,
    pub macs: Vec<Mac>,
    pub ips: Vec<IpAddr>,
}

impl GanetiConfig {
    pub fn cluster(&self) -> SourceCluster {
        let (cluster, instances, mut notes) = (&self.cluster, self.instances(), Assessment::default());
        let default = cluster.volume_group_name.as_deref().filter(|vg| !vg.is_empty());
        let mut pools = Vec::from_iter(default.and_then(|vg| SourcePool::new(DiskTemplate::Plain, vg)));
        for disk in instances.iter().flat_map(|it| &it.disks) {
            for volume in std::iter::once(&disk.volume).chain(disk.drbd.as_ref().map(|it| &it.metadata)) {
                if !pools.contains(&volume.pool) {
                    pools.push(volume.pool.clone());
                }
            }
        }
        let networks = self.importable_networks(&mut notes);
        let nodes = Vec::from_iter(self.nodes.values().map(|node| SourceNode {
            name: node.name.clone(),
            group: node.group,
            secondary_ip: Some(node.secondary_ip).filter(|ip| *ip != node.primary_ip),
            is_closed: node.drained || node.vm_capable == Some(false),
            tags: notes.tags(&node.tags),
        }));
        let defaults = self.defaults(&mut notes);
        let layers = [&defaults.hv]
            .into_iter()
            .chain(defaults.os.values().map(|it| &it.hv))
            .chain(instances.iter().map(|it| &it.params.hv));
        let paths =
            layers.flat_map(|hv| resolve(&[hv]).paths()).filter_map(|(_, path)| path.parse().ok()).collect();
        let listed = instances.into_iter().map(|it| Listed {
            macs: it.nics.iter().map(|nic| nic.mac).collect(),
            ips: it.nics.iter().filter_map(|nic| nic.ip).collect(),
            record: it.record,
            state: it.state,
        });
        self.note_lacking(&mut notes);
        SourceCluster {
            uuid: cluster.uuid,
            name: cluster.cluster_name.clone(),
            master: self.nodes[&cluster.master_node].name.clone(),
            master_ip: cluster.master_ip,
            highest_port: cluster.highest_used_port,
            defaults,
            paths,
            tags: notes.tags(&cluster.tags),
            groups: self.groups(&mut notes),
            networks,
            nodes,
            pools,
            instances: listed.collect(),
            notes,
        }
    }

    /// Iterates over the nodes, each with its primary address.
    pub(crate) fn node_addresses(&self) -> impl Iterator<Item = (&NodeName, IpAddr)> {
        self.nodes.values().map(|node| (&node.name, node.primary_ip))
    }

    fn defaults(&self, notes: &mut Assessment) -> Defaults {
        let (cluster, mut found) = (&self.cluster, Assessment::default());
        let hv = params::hypervisor(self.inherited_hv("")).assess("-H ", &mut found);
        let mut defaults = Defaults {
            hv: hv.without(|name| HvParams::def(name).map(|def| def.default) == hv.get(name)),
            be: params::translate(&params::merge([&cluster.beparams.default])).assess("", &mut found),
            nic: params::translate(&params::merge([&cluster.nicparams.default])).assess("", &mut found),
            ipolicy: policy(&cluster.ipolicy, notes),
            ..Defaults::default()
        };
        // Ganeti's default is the first enabled template, and Muster's the first one of the policy.
        let enabled = cluster.others.get("enabled_disk_templates").and_then(Value::as_array);
        let rank = |name: &String| enabled?.iter().position(|it| it == name);
        if let Some(names) = &mut defaults.ipolicy.disk_templates {
            names.sort_by_key(|name| rank(name).unwrap_or(usize::MAX));
        }
        for name in cluster.os_hvp.keys().chain(cluster.osparams.keys()) {
            let own = params::hypervisor(self.inherited_hv(name)).assess("-H ", &mut found);
            let of_os = OsDefaults {
                hv: own.without(|name| own.get(name) == hv.get(name)),
                params: params::translate(&params::merge(cluster.osparams.get(name))).assess("", &mut found),
                ..OsDefaults::default()
            };
            match OsName::parse(name) {
                Ok(name) => defaults.os.extend((of_os != OsDefaults::default()).then_some((name, of_os))),
                Err(why) => found.refuse(why.to_string(), ""),
            }
        }
        for it in found.0 {
            match it.allows {
                Verdict::Live => notes.note(it.reason, it.remedy),
                Verdict::Reboot | Verdict::Refused => notes
                    .note(format!("a default is not imported: {}", it.reason), "new instances get Muster's"),
            }
        }
        defaults
    }

    fn groups(&self, notes: &mut Assessment) -> Vec<Group> {
        let groups = self.nodegroups.iter().filter_map(|(uuid, group)| {
            let name = GroupName::parse(&group.name)
                .map_err(|why| notes.note(format!("not imported: {why}"), "rename the group in Ganeti"))
                .ok()?;
            Some(Group {
                uuid: *uuid,
                name,
                alloc_policy: group.alloc_policy,
                tags: notes.tags(&group.tags),
                ipolicy: policy(&group.ipolicy, notes),
            })
        });
        groups.collect()
    }

    fn note_lacking(&self, notes: &mut Assessment) {
        let mut others = Value::from_iter(self.cluster.others.clone());
        others["diskparams"] = serde_json::json!(self.cluster.diskparams);
        for (path, default, advice) in LACKING {
            let value = others.pointer(&format!("/{path}")).map(Value::to_string);
            if let Some(value) = value.filter(|it| ![default, "null", "\"\""].contains(&it.as_str())) {
                notes.note(format!("{path}={value} is not imported"), advice);
            }
        }
        let of_groups = self.nodegroups.values().map(|it| (it.name.as_str(), &it.ndparams));
        for (owner, names) in of_groups.chain(self.nodes.values().map(|it| (it.name.as_str(), &it.ndparams)))
        {
            names.keys().for_each(|name| {
                notes.note(
                    format!("the node parameter {name} of {owner} is not imported"),
                    "Muster has no node parameters",
                )
            });
        }
        for (os, names) in &self.cluster.osparams_private_cluster {
            names.keys().for_each(|name| {
                notes.note(
                    format!("the private parameter {name} of OS {os} is not imported"),
                    "set it with gnt os modify --os-parameters-private",
                )
            });
        }
        let attached = BTreeSet::from_iter(self.instances.values().flat_map(|it| it.disks.iter().flatten()));
        for disk in self.disks.keys().filter(|disk| !attached.contains(disk)) {
            notes.note(
                format!("the detached disk {disk} is not imported"),
                "attach it to an instance in Ganeti",
            );
        }
        if !self.filters.is_empty() {
            notes.note("job filters are not imported", "add them with gnt filter add");
        }
    }
}

fn policy(source: &Policy, notes: &mut Assessment) -> InstancePolicy {
    let unchecked = InstancePolicy {
        bounds: source.minmax.clone(),
        std: source.std.clone(),
        disk_templates: source.disk_templates.clone(),
        vcpu_ratio: source.vcpu_ratio.map(|it| it.to_string()),
        spindle_ratio: source.spindle_ratio.map(|it| it.to_string()),
        ..InstancePolicy::default()
    };
    let checked = PolicyChange::from_pairs(unchecked.to_pairs())
        .and_then(|change| InstancePolicy::default().changed(&change));
    checked
        .map_err(|why| {
            notes.note(
                format!("an instance policy is not imported: {why}"),
                "set one with the --ipolicy options",
            )
        })
        .unwrap_or_default()
}
