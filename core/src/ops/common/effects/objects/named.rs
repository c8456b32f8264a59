//! The objects that an operation can name.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::LazyLock,
};

use serde::Serialize;
use uuid::Uuid;

use crate::{
    cloud_init::SshKey,
    devices::{DeviceName, Mac},
    firewall::{GroupNames, Peer, PortRange, Protocol, Rule, SecurityGroup},
    groups::Group,
    model::{Cluster, CopyState, Disk, Instance, Nic, Node},
    names::{GroupName, NetworkName, NodeName, OsName, ProjectName, ScheduleName, SecurityGroupName},
    networks::{Connection, Network, Subnet, Subnet6},
    os_image::{OsImage, Sha256Hex},
    params::{HvParams, Params},
    tags::Tags,
};

/// An object of any kind.
#[derive(Serialize)]
pub(crate) struct Object<'a> {
    name: &'a str,
    uuid: Uuid,
    tags: &'a Tags,
    #[serde(flatten)]
    fields: Fields<'a>,
}

impl Object<'_> {
    pub(crate) fn uuid(&self) -> Uuid {
        self.uuid
    }
}

type ParamMap = BTreeMap<String, String>;

#[derive(Serialize)]
#[serde(untagged)]
#[expect(clippy::large_enum_variant, reason = "most objects are instances")]
enum Fields<'a> {
    Cluster {
        master: &'a NodeName,
        master_ip: Option<IpAddr>,
        be_params: ParamMap,
        hv_params: ParamMap,
    },
    Node {
        primary_ip: IpAddr,
        secondary_ip: IpAddr,
        group: Option<&'a GroupName>,
        offline: bool,
        drained: bool,
        master_candidate: bool,
        hooks_only: bool,
    },
    Instance {
        project: &'a str,
        primary_node: &'a NodeName,
        secondary_nodes: Vec<NodeName>,
        admin_state: &'static str,
        standby: bool,
        os: &'a str,
        disk_template: &'static str,
        memory_mib: u64,
        vcpus: u32,
        disks: Vec<DiskObject<'a>>,
        nics: Vec<NicObject<'a>>,
        be_params: ParamMap,
        hv_params: ParamMap,
        os_params: ParamMap,
        nodes: Vec<NodeLabels<'a>>,
        schedules: Vec<&'a ScheduleName>,
        ssh_keys: Vec<SshKey>,
        image: Option<ImageRef>,
        media: Vec<ImageRef>,
    },
    Group {
        alloc_policy: &'static str,
    },
    Network {
        subnet: &'a Subnet,
        gateway: Option<Ipv4Addr>,
        subnet6: Option<&'a Subnet6>,
        gateway6: Option<Ipv6Addr>,
        groups: BTreeMap<&'a str, ConnectionObject<'a>>,
        security_groups: &'a GroupNames,
    },
    SecurityGroup {
        project: Option<ProjectName>,
        rules: Vec<RuleObject<'a>>,
    },
}

#[derive(Serialize)]
struct DiskObject<'a> {
    uuid: Uuid,
    name: Option<&'a DeviceName>,
    size_mib: u64,
    pool: &'a str,
    replicas: Vec<ReplicaObject<'a>>,
}

#[derive(Serialize)]
struct ReplicaObject<'a> {
    node: &'a NodeName,
    state: CopyState,
}

/// The properties by which a guard chooses nodes.
#[derive(Serialize)]
pub(crate) struct NodeLabels<'a> {
    name: &'a NodeName,
    group: Option<&'a GroupName>,
    tags: &'a Tags,
}

impl<'a> NodeLabels<'a> {
    pub(crate) fn of(cluster: &'a Cluster, name: &NodeName) -> Option<Self> {
        let node = cluster.nodes.get(name)?;
        Some(NodeLabels {
            name: &node.name,
            group: cluster.group_of(name).map(|it| &it.name),
            tags: &node.tags,
        })
    }
}

/// An uploaded image, or without a digest an OS definition or a file on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct ImageRef {
    name: String,
    digest: Option<Sha256Hex>,
}

impl ImageRef {
    pub(crate) fn of(name: &str, image: Option<&OsImage>) -> Self {
        ImageRef { name: name.to_owned(), digest: image.and_then(OsImage::digest).cloned() }
    }
}

#[derive(Serialize)]
struct NicObject<'a> {
    uuid: Uuid,
    name: Option<&'a DeviceName>,
    mac: &'a Mac,
    ip: Option<IpAddr>,
    network: Option<&'a NetworkName>,
    params: BTreeMap<&'static str, String>,
    security_groups: GroupNames,
}

#[derive(Serialize)]
struct ConnectionObject<'a> {
    mode: &'static str,
    link: &'a str,
    vlan: &'a str,
}

#[derive(Serialize)]
pub(crate) struct RuleObject<'a> {
    text: &'a Rule,
    direction: &'static str,
    protocol: String,
    /// Inclusive ranges. A rule for all ports has one, so that a guard needs no special case.
    ports: Vec<[u16; 2]>,
    /// Both IP versions' shortest prefixes stand for `any`.
    prefixes: Vec<String>,
    group: Option<&'a SecurityGroupName>,
}

impl<'a> RuleObject<'a> {
    pub(crate) fn of(rule: &'a Rule) -> Self {
        let ports = match (rule.service.protocol(), rule.service.ports()) {
            (Protocol::Any | Protocol::Tcp | Protocol::Udp, []) => &[PortRange::ALL],
            (_, ports) => ports,
        };
        RuleObject {
            text: rule,
            direction: rule.direction.as_str(),
            protocol: rule.service.protocol().to_string(),
            ports: ports.iter().map(|range| [range.first, range.last]).collect(),
            prefixes: match &rule.peer {
                Peer::Any => vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()],
                Peer::Prefix(prefix) => vec![format!("{}/{}", prefix.first(), prefix.mask().count_ones())],
                Peer::Group(_) => Vec::new(),
            },
            group: rule.peer.group(),
        }
    }
}

pub(crate) fn security_group_object(group: &SecurityGroup) -> Object<'_> {
    static NO_TAGS: LazyLock<Tags> = LazyLock::new(Tags::default);
    let rules = group.rules.iter().map(RuleObject::of).collect();
    let fields = Fields::SecurityGroup { project: group.name.project(), rules };
    Object { name: group.name.as_str(), uuid: group.uuid, tags: &NO_TAGS, fields }
}

pub(crate) fn cluster_object(cluster: &Cluster) -> Object<'_> {
    let fields = Fields::Cluster {
        master: &cluster.master,
        master_ip: cluster.master_address.as_ref().map(|address| address.ip.ip()),
        be_params: cluster.defaults.be.to_map(),
        hv_params: cluster.defaults.hv.to_map(),
    };
    Object { name: cluster.name.as_str(), uuid: cluster.uuid, tags: &cluster.tags, fields }
}

pub(crate) fn node_object<'a>(cluster: &'a Cluster, node: &'a Node) -> Object<'a> {
    let fields = Fields::Node {
        primary_ip: node.primary_ip,
        secondary_ip: node.secondary_ip,
        group: cluster.group_of(&node.name).map(|group| &group.name),
        offline: node.offline,
        drained: node.drained,
        master_candidate: node.master_candidate,
        hooks_only: node.hooks_only,
    };
    Object { name: node.name.as_str(), uuid: node.uuid, tags: &node.tags, fields }
}

pub(crate) fn instance_object<'a>(cluster: &'a Cluster, instance: &'a Instance) -> Object<'a> {
    let disk = |disk: &'a Disk| DiskObject {
        uuid: disk.id,
        name: disk.name.as_ref(),
        size_mib: disk.size_mib,
        pool: disk.volume.pool.as_str(),
        replicas: disk.mirrors.iter().map(|it| ReplicaObject { node: &it.node, state: it.state }).collect(),
    };
    let nic = |nic: &'a Nic| NicObject {
        uuid: nic.id,
        name: nic.name.as_ref(),
        mac: &nic.mac,
        ip: nic.ip,
        network: cluster.network_of(nic).map(|network| &network.name),
        params: cluster
            .nic_params_of(instance, nic)
            .entries()
            .map(|(def, value)| (def.name, value))
            .collect(),
        security_groups: cluster.enforced_groups(instance, nic),
    };
    let be = cluster.be_of(instance);
    let hv_params = merged(&cluster.defaults.hv_layers(instance));
    let secondaries = instance.secondaries();
    let nodes = std::iter::once(&instance.primary).chain(&secondaries);
    let own_keys = instance.cloud_init.as_ref().map(|seed| &seed.ssh_keys);
    let ssh_keys = own_keys.map(|own| SshKey::unique(own.iter().chain(&cluster.defaults.ssh_keys)));
    let image = cluster.images.get(&instance.os.base()).filter(|_| instance.os_is_image);
    let fields = Fields::Instance {
        project: cluster.project_name(instance.project),
        primary_node: &instance.primary,
        nodes: nodes.filter_map(|name| NodeLabels::of(cluster, name)).collect(),
        secondary_nodes: secondaries,
        admin_state: match (instance.offline, instance.up) {
            (true, _) => "offline",
            (false, true) => "up",
            (false, false) => "down",
        },
        standby: instance.standby.is_some(),
        os: instance.os.as_str(),
        disk_template: instance.template.as_str(),
        memory_mib: be.memory_mib(),
        vcpus: be.vcpus.0,
        disks: instance.data_disks().iter().map(disk).collect(),
        nics: instance.nics.iter().map(nic).collect(),
        be_params: merged(&cluster.defaults.be_layers(instance)),
        media: media(cluster, &hv_params),
        hv_params,
        os_params: cluster.os_params_of(instance).to_map(),
        schedules: cluster.schedules_of(instance).collect(),
        ssh_keys: ssh_keys.unwrap_or_default(),
        image: image.map(|it| ImageRef::of(it.name.as_str(), Some(it))),
    };
    Object { name: instance.name.as_str(), uuid: instance.uuid, tags: &instance.tags, fields }
}

/// Lists the contents of the CD-ROM drives.
fn media(cluster: &Cluster, hv_params: &ParamMap) -> Vec<ImageRef> {
    let values = HvParams::CDROMS.iter().filter_map(|name| hv_params.get(*name)).filter(|it| !it.is_empty());
    let image = |value: &str| cluster.images.get(&OsName::parse(value).ok()?);
    values.map(|value| ImageRef::of(value, image(value))).collect()
}

/// Returns the values that any layer sets, without the built-in ones.
fn merged<T>(layers: &crate::model::Layers<'_, T>) -> ParamMap {
    layers.iter().flat_map(|(_, layer)| layer.to_map()).collect()
}

pub(crate) fn group_object(group: &Group) -> Object<'_> {
    let fields = Fields::Group { alloc_policy: group.alloc_policy.as_str() };
    Object { name: group.name.as_str(), uuid: group.uuid, tags: &group.tags, fields }
}

pub(crate) fn network_object<'a>(cluster: &'a Cluster, network: &'a Network) -> Object<'a> {
    let connection = |(group, it): (&Uuid, &'a Connection)| {
        let connection = ConnectionObject { mode: it.mode.as_str(), link: &it.link, vlan: &it.vlan };
        Some((cluster.groups.get(group)?.name.as_str(), connection))
    };
    let fields = Fields::Network {
        subnet: &network.subnet,
        gateway: network.gateway,
        subnet6: network.subnet6.as_ref(),
        gateway6: network.gateway6,
        groups: network.groups.iter().filter_map(connection).collect(),
        security_groups: &network.security_groups,
    };
    Object { name: network.name.as_str(), uuid: network.uuid, tags: &network.tags, fields }
}
