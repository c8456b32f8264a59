//! Descriptions of instances and networks. An unset field is neither compared nor changed.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use serde::{Deserialize, Serialize};

use super::difference::all_values;
use crate::{
    change::{Change, IpChange},
    cloud_init::CloudInitChange,
    devices::{DiskSettings, MacRequest, NicSettings},
    disk_template::DiskTemplate,
    firewall::GroupNames,
    model::{Cluster, Disk, Instance, Nic},
    names::{GroupName, NodeName, OsName, ProjectName},
    networks::{Connection, MacPrefix, Network, Subnet, Subnet6},
    notes::Notes,
    params::{BeParams, HvParams, OsParams, ParamChange},
    storage::VolumeRequest,
    tags::Tags,
};

/// The desired state of an instance, without its name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceDescription {
    pub project: Option<ProjectName>,
    pub os: Option<OsName>,
    pub template: Option<DiskTemplate>,
    pub node: Option<NodeName>,
    pub running: Option<bool>,
    pub disks: Option<Vec<DiskSettings>>,
    pub nics: Option<Vec<NicSettings>>,
    pub hv: ParamChange<HvParams>,
    pub be: ParamChange<BeParams>,
    pub os_params: ParamChange<OsParams>,
    pub tags: Option<Tags>,
    pub cloud_init: CloudInitChange,
    pub notes: Option<Notes>,
}

impl InstanceDescription {
    /// The backend parameters that have a field of their own on the wire, with that field.
    pub const SHORT_FORMS: [(&str, &str); 3] =
        [("maxmem", "memory"), ("vcpus", "vcpus"), ("protected", "protected")];

    /// Whether it sets the value of a pending change, such as `be/maxmem` or `nic.mac/0`.
    pub(super) fn covers(&self, field: &str) -> bool {
        match field.split_once(['/', '.']).unwrap_or((field, "")) {
            ("be", name) => self.be.get(name).is_some(),
            ("hv", name) => self.hv.get(name).is_some(),
            ("disk", _) => self.disks.is_some(),
            ("nic", _) => self.nics.is_some(),
            ("cloud_init", _) => self.cloud_init != CloudInitChange::default(),
            _ => false,
        }
    }

    /// Describes an instance as it is, without its user data.
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let mut be = all_values(&cluster.be_of(instance));
        be.retain(|name, _| Self::SHORT_FORMS.iter().any(|(short, _)| short == name));
        be.extend(instance.params.be.to_map());
        let ssh_keys = instance.cloud_init.iter().flat_map(|seed| seed.ssh_keys.clone()).collect();
        InstanceDescription {
            project: cluster.project(instance.project).map(|project| project.name.clone()),
            os: Some(instance.os.clone()),
            template: Some(instance.template),
            node: Some(instance.primary.clone()),
            running: Some(instance.up),
            disks: Some(instance.data_disks().iter().map(describe_disk).collect()),
            nics: Some(instance.nics.iter().map(|nic| describe_nic(cluster, nic)).collect()),
            hv: instance.params.hv.clone().into(),
            be: ParamChange::from_pairs(be).expect("stored parameters are valid"),
            os_params: instance.params.os.clone().into(),
            tags: Some(instance.tags.clone()),
            cloud_init: CloudInitChange { ssh_keys: Some(ssh_keys), ..CloudInitChange::default() },
            notes: Some(instance.notes.clone()),
        }
    }
}

pub(super) fn describe_disk(disk: &Disk) -> DiskSettings {
    DiskSettings {
        size_mib: Some(disk.size_mib),
        name: disk.name.clone().map(Change::Set),
        params: disk.params.clone().into(),
        volume: VolumeRequest::in_pool(Some(disk.volume.pool.clone())),
    }
}

pub(super) fn describe_nic(cluster: &Cluster, nic: &Nic) -> NicSettings {
    NicSettings {
        mac: Some(MacRequest::Address(nic.mac)),
        ip: nic.ip.map(IpChange::Set),
        network: cluster.network_of(nic).map(|network| Change::Set(network.name.clone())),
        name: nic.name.clone().map(Change::Set),
        params: nic.params.clone().into(),
    }
}

/// The desired state of a network, without its name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkDescription {
    pub subnet: Option<Subnet>,
    pub gateway: Option<Change<Ipv4Addr>>,
    pub subnet6: Option<Change<Subnet6>>,
    pub gateway6: Option<Change<Ipv6Addr>>,
    pub mac_prefix: Option<Change<MacPrefix>>,
    pub dns: Option<Vec<IpAddr>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spoof_filter: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub security_groups: Option<GroupNames>,
    pub reserved: Option<Vec<Ipv4Addr>>,
    pub tags: Option<Tags>,
    pub connections: Option<BTreeMap<GroupName, Connection>>,
}

impl NetworkDescription {
    /// Describes a network as it is.
    pub fn of(cluster: &Cluster, network: &Network) -> Self {
        fn exactly<T>(value: Option<T>) -> Option<Change<T>> {
            Some(value.map_or(Change::Clear, Change::Set))
        }
        let connections = network.groups.iter();
        let connections =
            connections.filter_map(|(group, it)| Some((cluster.groups.get(group)?.name.clone(), it.clone())));
        NetworkDescription {
            subnet: Some(network.subnet),
            gateway: exactly(network.gateway),
            subnet6: exactly(network.subnet6),
            gateway6: exactly(network.gateway6),
            mac_prefix: exactly(network.mac_prefix.clone()),
            dns: Some(network.dns.clone()),
            spoof_filter: Some(network.spoof_filter),
            security_groups: Some(network.security_groups.clone()),
            reserved: Some(network.reserved.iter().copied().collect()),
            tags: Some(network.tags.clone()),
            connections: Some(connections.collect()),
        }
    }
}
