//! Example clusters. They are the basis of every operation's `examples`, and so of the property tests (laws) that run
//! on all of them.

mod backups;
mod clones;
mod creations;
mod dead_primaries;
mod firewall;
mod guest_setup;
mod standbys;
mod storage;
mod teams;
mod trash;

pub use self::backups::{remote_add, remote_name, schedule_name, with_backups, with_remote, with_snapshot};
pub use self::clones::clones;
pub use self::creations::creations;
pub use self::dead_primaries::{fenced, guarded, lost};
pub use self::firewall::with_firewall;
pub use self::guest_setup::{SECRET, cloud_init, image, private_params, with_image};
pub use self::standbys::{STANDBY, following, offered, standby_update, with_standby};
pub use self::storage::{ceph_on_offline_node, in_pool, pool, with_pools};
pub use self::teams::{BLUE, label, with_team};
pub use self::trash::{trashed_backups, trashed_content, trashed_instance, trashed_snapshot, trashed_writes};

use std::{collections::BTreeMap, net::IpAddr};

use uuid::Uuid;

use super::{InstanceAdd, PendingNode, SubmitContext};
use crate::{
    certificates::ClientRole,
    devices::{
        BUS_SLOT_FIRST, DeviceChange, DeviceName, DeviceRef, DeviceSettings, Mac, Slot, VolumeRef,
        parse_indexed,
    },
    disk_template::DiskTemplate,
    facts::NodeFacts,
    groups::{AllocPolicy, Group},
    hooks::HookPolicy,
    hypervisor::HypervisorKind,
    master_address::MasterAddress,
    model::{
        Client, Cluster, CopyState, Defaults, Disk, Export, ExportedDisk, Instance, InstanceParams, Mirror,
        Nic, Node,
    },
    names::{ClientName, ClusterName, GroupName, InstanceName, NetworkName, NodeName, OsName},
    networks::{Connection, LinkMode, MacPrefix, Network, Subnet},
    node_access::NodeAccess,
    params::{Overrides, ParamChange, ParamSet},
    tags::{Tag, TagObject, Tagged, Tags},
};

/// A node's name from a literal.
pub(crate) fn node_name(text: &str) -> NodeName {
    NodeName::parse(text).expect("examples use good names")
}

/// A group's name from a literal.
pub(crate) fn group_name(text: &str) -> GroupName {
    GroupName::parse(text).expect("examples use good names")
}

/// A network's name from a literal.
pub(crate) fn network_name(text: &str) -> NetworkName {
    NetworkName::parse(text).expect("examples use good names")
}

/// A range from a literal.
pub(crate) fn subnet(text: &str) -> Subnet {
    Subnet::parse(text).expect("examples use good ranges")
}

pub(crate) fn tags(words: &[&str]) -> Tags {
    words.iter().map(|word| Tag::parse(word).expect("examples use good tags")).collect()
}

/// An instance's name from a literal.
pub(crate) fn instance_name(text: &str) -> InstanceName {
    InstanceName::parse(text).expect("examples use good names")
}

/// Parses a list of parameters, such as that of `-B`.
pub(crate) fn params<T: ParamSet>(list: &str) -> ParamChange<T> {
    ParamChange::parse(list).expect("examples use valid parameters")
}

/// Parses a list of parameters into a layer.
pub(crate) fn overrides<T: ParamSet>(list: &str) -> Overrides<T> {
    Overrides::default().changed(&params(list)).expect("examples use few parameters")
}

/// Parses the `--disk` or `--net` values of an addition.
pub(crate) fn devices<S: DeviceSettings>(texts: &[&str]) -> Vec<S> {
    parse_indexed(texts).expect("examples use valid settings")
}

/// Parses the `--disk` or `--net` values of a modification.
pub(crate) fn device_changes<S: DeviceSettings>(texts: &[&str]) -> Vec<DeviceChange<S>> {
    texts.iter().map(|text| DeviceChange::parse(text).expect("examples use valid changes")).collect()
}

/// Parses a reference to a disk or a NIC.
pub(crate) fn device(text: &str) -> DeviceRef {
    DeviceRef::parse(text).expect("examples use valid references")
}

/// Existing things have small uuids, fresh ones large ones.
fn uuid(number: u32) -> Uuid {
    Uuid::from_u128(u128::from(number))
}

fn node(number: u8) -> Node {
    let ip = IpAddr::from([192, 0, 2, number]);
    Node {
        uuid: uuid(u32::from(number)),
        name: node_name(&format!("node{number}")),
        primary_ip: ip,
        secondary_ip: ip,
        port: 1811,
        offline: false,
        drained: false,
        out_of_service: None,
        hooks_only: false,
        master_candidate: false,
        group: Group::first(uuid(1000)).uuid,
        tags: Tags::default(),
        fingerprints: vec![format!("{number:064x}")],
    }
}

/// The names of the disks of released versions, by index.
const DISK_NAMES: [&str; 2] = ["sda", "sdb"];

fn bus_slot(index: usize) -> Slot {
    Slot::Bus(BUS_SLOT_FIRST + u8::try_from(index).expect("examples have few devices"))
}

fn resources(memory_mib: u64, vcpus: u32) -> InstanceParams {
    InstanceParams {
        be: overrides(&format!("maxmem={memory_mib},vcpus={vcpus}")),
        ..InstanceParams::default()
    }
}

/// Builds an instance in the form that those of released versions have. Each disk is the number of its volume, its size,
/// and the state of its replica on node3, if it has one.
fn instance(
    name: &str,
    number: u8,
    primary: &str,
    template: DiskTemplate,
    disks: &[(u32, u64, Option<CopyState>)],
    up: bool,
) -> Instance {
    let own = uuid(100 + u32::from(number));
    let volume = |number| VolumeRef::new(template, uuid(number));
    let mut next_mirror_id = 1;
    let disk = |(index, &(file, size_mib, replica)): (usize, &(u32, u64, Option<CopyState>))| {
        let mirror = replica.map(|state| {
            next_mirror_id += 1;
            Mirror {
                id: next_mirror_id - 1,
                node: node_name("node3"),
                volume: volume(file + 1),
                state,
                guard: None,
            }
        });
        Disk {
            id: Uuid::new_v5(&own, DISK_NAMES[index].as_bytes()),
            name: DeviceName::parse(DISK_NAMES[index]),
            slot: bus_slot(index),
            volume: volume(file),
            size_mib,
            params: Overrides::default(),
            mirrors: mirror.into_iter().collect(),
            origin: None,
            was_recreated: false,
        }
    };
    let nic = Nic {
        id: Uuid::new_v5(&own, b"nic0"),
        name: None,
        slot: bus_slot(disks.len()),
        mac: Mac([0xaa, 0, 0, 0, 0, number]),
        ip: None,
        network: None,
        params: Overrides::default(),
    };
    Instance {
        uuid: own,
        name: instance_name(name),
        primary: node_name(primary),
        template,
        disks: disks.iter().enumerate().map(disk).collect(),
        nics: vec![nic],
        params: resources(256, 1),
        tags: Tags::default(),
        os: OsName::parse("none").expect("examples use good names"),
        up,
        offline: false,
        created_ms: 1_700_000_000_000,
        modified_ms: 1_700_000_000_000,
        serial: 1,
        next_mirror_id,
        generation: 0,
        recovered_ms: Vec::new(),
        notes: Default::default(),
        cloud_init: Default::default(),
        os_is_image: false,
        disks_active: false,
        had_unclean_stop: false,
        standby: None,
        snapshots: Vec::new(),
        project: Default::default(),
    }
}

/// Returns the cluster with one instance changed, and its indexes updated.
pub(crate) fn with_instance(mut cluster: Cluster, name: &str, change: impl FnOnce(&mut Instance)) -> Cluster {
    let mut instance = cluster.instances[&instance_name(name)].clone();
    change(&mut instance);
    cluster.instances.insert(instance_name(name), instance);
    cluster
}

/// The examples' cluster with virtual machines; all nodes see the disks of `web1`, which is up or down.
pub fn shared(up: bool) -> Cluster {
    let mut cluster = in_sync("mail1");
    let web = cluster.instances.get_mut(&instance_name("web1")).expect("it is an example");
    (web.template, web.up) = (DiskTemplate::SharedFile, up);
    for disk in &mut web.disks {
        disk.volume = VolumeRef::new(DiskTemplate::SharedFile, disk.volume.name);
    }
    cluster
}

/// The examples' cluster with virtual machines, and all copies of an instance hold what its disks hold.
pub fn in_sync(name: &str) -> Cluster {
    let mut cluster = cluster();
    cluster.hypervisor = HypervisorKind::Qemu;
    let instance = cluster.instances.get_mut(&instance_name(name)).expect("it is an example");
    for copy in instance.disks.iter_mut().flat_map(|disk| &mut disk.mirrors) {
        copy.state = CopyState::Consistent;
    }
    cluster
}

/// An export with a disk of 128 MiB and one of 64 MiB.
pub(crate) fn export(instance: &str, node: &str) -> Export {
    let disk = |(index, size_mib): (usize, u64)| ExportedDisk {
        serial: None,
        id: None,
        is_blank: false,
        pool: None,
        name: DeviceName::parse(DISK_NAMES[index]),
        slot: bus_slot(index),
        size_mib,
        params: Overrides::default(),
    };
    Export {
        generation: None,
        uuid: uuid(300),
        owner: (instance == "web1").then(|| uuid(101)),
        is_missing: false,
        is_damaged: false,
        instance: instance_name(instance),
        node: node_name(node),
        path: format!("/srv/exports/{instance}"),
        disks: [128, 64].into_iter().enumerate().map(disk).collect(),
        params: resources(512, 2),
        os: OsName::parse("debian").expect("examples use good names"),
        created_ms: 1_700_000_000_000,
        sequence: None,
        did_shutdown: true,
        nics: None,
        tags: Tags::default(),
        cloud_init: Default::default(),
        os_is_image: false,
        project: None,
    }
}

pub fn master_address() -> MasterAddress {
    MasterAddress { netdev: "eth0".to_owned(), ip: "192.0.2.100/24".parse().expect("it is an address") }
}

/// A cluster of one node without instances.
pub fn new_cluster() -> Cluster {
    Cluster {
        uuid: uuid(1000),
        name: ClusterName::parse("dev").expect("examples use good names"),
        serial: 7,
        master: node_name("node1"),
        hooks: HookPolicy::default(),
        hypervisor: HypervisorKind::default(),
        defaults: Defaults::default(),
        ganeti_compat: false,
        fence_command: None,
        master_address: None,
        resume_limit_ms: crate::model::RESUME_LIMIT_DEFAULT_MS,
        roll: None,
        allowed: NodeAccess::default(),
        tags: Tags::default(),
        groups: BTreeMap::from([(Group::first(uuid(1000)).uuid, Group::first(uuid(1000)))]),
        networks: BTreeMap::new(),
        nodes: [(node_name("node1"), node(1))].into(),
        instances: Default::default(),
        exports: Default::default(),
        clients: BTreeMap::new(),
        cleanups: Default::default(),
        trash: Default::default(),
        images: Default::default(),
        pools: Default::default(),
        backup_schedules: Default::default(),
        security_groups: Default::default(),
        offsite: Default::default(),
        transition: None,
        unconfirmed: Default::default(),
        is_upgrading: false,
        access: Default::default(),
    }
}

/// Three nodes, the first being master. `web1`: files on node1, up, exported to node2. `mail1`: mirrored from node2 to
/// node3, up. `db1`: mirrored from node1 to node3, down. `null1`: no disks, on node1, up. And a client, `ci`.
pub fn cluster() -> Cluster {
    let mut cluster = new_cluster();
    cluster.nodes.extend([2, 3].map(node).map(|node| (node.name.clone(), node)));
    let mut web = Instance {
        params: resources(512, 2),
        os: OsName::parse("debian").expect("examples use good names"),
        ..instance("web1", 1, "node1", DiskTemplate::File, &[(200, 128, None), (202, 64, None)], true)
    };
    web.nics[0].ip = Some(IpAddr::from([198, 51, 100, 1]));
    let (stale, consistent) = (Some(CopyState::Stale), Some(CopyState::Consistent));
    let mail =
        instance("mail1", 2, "node2", DiskTemplate::Mirror, &[(210, 256, stale), (212, 32, stale)], true);
    let db = instance("db1", 3, "node1", DiskTemplate::Mirror, &[(220, 512, consistent)], false);
    let null = instance("null1", 4, "node1", DiskTemplate::Diskless, &[], true);
    cluster.instances =
        [web, mail, db, null].map(|instance| (instance.name.clone(), instance)).into_iter().collect();
    let export = export("web1", "node2");
    cluster.exports.insert(export.uuid, export);
    let client = Client {
        name: ClientName::parse("ci").expect("examples use good names"),
        uuid: uuid(400),
        role: ClientRole::Reader,
        is_gateway: false,
        fingerprint: format!("{:064x}", 400),
        created_ms: 1_700_000_000_000,
        project: None,
    };
    cluster.clients.insert(client.name.clone(), client);
    cluster
}

/// The example cluster, with bridges, in three groups: `default` with node1 and node2, `rack2` with node3, and `spare`. The
/// network `lan` is connected to the first two, and web1 and mail1 are in it; `lab` to none. One of each kind has the tag
/// `old`.
pub fn networked() -> Cluster {
    let mut cluster = cluster();
    cluster.defaults.nic = overrides("mode=bridged,link=br0");
    let first = Group::first(cluster.uuid).uuid;
    let [rack, spare] = [("rack2", 600), ("spare", 601)].map(|(name, number)| Group {
        uuid: uuid(number),
        name: group_name(name),
        alloc_policy: AllocPolicy::Preferred,
        ipolicy: Default::default(),
        tags: Tags::default(),
    });
    cluster.nodes.get_mut(&node_name("node3")).expect("it is an example").group = rack.uuid;
    let bridge =
        |link: &str| Connection { mode: LinkMode::Bridged, link: link.to_owned(), vlan: String::new() };
    let lan = Network {
        uuid: uuid(610),
        serial: None,
        name: network_name("lan"),
        subnet: subnet("198.51.100.0/24"),
        gateway: Some([198, 51, 100, 254].into()),
        subnet6: None,
        gateway6: None,
        mac_prefix: Some(MacPrefix::parse("aa:00:55").expect("three octets")),
        reserved: [[198, 51, 100, 2].into()].into(),
        groups: [(first, bridge("br1")), (rack.uuid, bridge("br2"))].into(),
        tags: Tags::default(),
        dns: Default::default(),
        spoof_filter: false,
        security_groups: Default::default(),
    };
    let lab = Network {
        uuid: uuid(611),
        name: network_name("lab"),
        subnet: subnet("203.0.113.0/28"),
        gateway: None,
        mac_prefix: None,
        reserved: Default::default(),
        groups: Default::default(),
        ..lan.clone()
    };
    for (name, last) in [("web1", 1), ("mail1", 7)] {
        cluster = with_instance(cluster, name, |instance| {
            instance.nics[0].network = Some(lan.uuid);
            instance.nics[0].ip = Some(IpAddr::from([198, 51, 100, last]));
        });
    }
    cluster.groups.extend([rack, spare].map(|group| (group.uuid, group)));
    cluster.networks = [lan, lab].map(|network| (network.uuid, network)).into();
    let objects = [
        Tagged::Cluster,
        Tagged::Node(node_name("node2")),
        Tagged::Instance(instance_name("web1")),
        Tagged::Group(uuid(600)),
        Tagged::Network(uuid(610)),
    ];
    for object in &objects {
        cluster.tags_mut(object).expect("it is an example").change(&tags(&["old"]), &Tags::default());
    }
    cluster
}

/// One object of each kind, with the tag `old` in [`networked`].
pub(crate) fn tag_objects() -> [TagObject; 5] {
    [
        TagObject::Cluster,
        TagObject::Node(node_name("node2")),
        TagObject::Instance(instance_name("web1")),
        TagObject::Group(group_name("rack2")),
        TagObject::Network(network_name("lan")),
    ]
}

/// The example cluster with a node changed.
fn with_node(name: &str, change: impl FnOnce(&mut Node)) -> Cluster {
    let mut cluster = cluster();
    change(cluster.nodes.get_mut(&node_name(name)).expect("the example has node1 to node3"));
    cluster
}

/// The example cluster with a node marked offline.
pub fn offline(name: &str) -> Cluster {
    with_node(name, |node| node.offline = true)
}

/// The example cluster with a node drained.
pub fn drained(name: &str) -> Cluster {
    with_node(name, |node| node.drained = true)
}

/// The example cluster with a node that may become the master.
pub fn candidate(name: &str) -> Cluster {
    with_node(name, |node| node.master_candidate = true)
}

/// The cluster with one node that runs hooks only.
pub fn hooks_only(name: &str) -> Cluster {
    with_node(name, |node| node.hooks_only = true)
}

/// The example cluster without the instances that have copies on node3.
pub fn node3_empty() -> Cluster {
    let mut cluster = cluster();
    for name in ["mail1", "db1"] {
        cluster.instances.remove(&instance_name(name));
    }
    cluster
}

/// The example cluster with a second copy, without data, of each mirrored disk of an instance.
pub fn second_copy(name: &str) -> Cluster {
    let mut cluster = cluster();
    let instance = cluster.instances.get_mut(&instance_name(name)).expect("the example has this instance");
    for disk in &mut instance.disks {
        for copy in disk.mirrors.clone() {
            let id = instance.next_mirror_id;
            instance.next_mirror_id += 1;
            let volume = VolumeRef::new(instance.template, uuid(500 + id));
            disk.mirrors.push(Mirror { id, volume, state: CopyState::Inconsistent, ..copy });
        }
    }
    cluster
}

/// What a node says of its host.
pub fn node_facts() -> NodeFacts {
    NodeFacts {
        cpus: Some(8),
        memory_mib: Some(32_768),
        addresses: vec![IpAddr::from([192, 0, 2, 3]), IpAddr::from([198, 51, 100, 3])],
        os_name: "sles".to_owned(),
        os_version: "15.5".to_owned(),
        os_sp: "5".to_owned(),
        os_string: "SUSE Linux Enterprise Server 15 SP5".to_owned(),
        ..NodeFacts::default()
    }
}

/// SubmitContext values, as a driver draws them at submit.
pub fn context() -> SubmitContext {
    SubmitContext {
        seed: Uuid::max(),
        now_ms: 1_800_000_000_000,
        node_facts: Some(node_facts()),
        ..SubmitContext::default()
    }
}

/// SubmitContext values of an addition of a pending host, `nodeK`.
pub fn context_pending(name: &str) -> SubmitContext {
    let number = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(99);
    SubmitContext {
        pending: Some(PendingNode { ip: IpAddr::from([192, 0, 2, number]), port: 1811, hooks_only: false }),
        ..context()
    }
}

/// The addition of `new1` on node2, with a disk `sda` of 1 GiB if the template has disks.
pub fn instance_add(template: DiskTemplate, secondary: Option<&str>) -> InstanceAdd {
    InstanceAdd {
        primary: Some(node_name("node2")),
        secondary: secondary.map(node_name),
        ..InstanceAdd::new(instance_name("new1"), template, 1024)
    }
}

/// Returns the cluster after an operation's commit.
pub(super) fn committed<O: super::Operation>(cluster: &Cluster, op: &O) -> Result<Cluster, super::Refusal> {
    let given =
        super::CheckInput { cluster, context: &context(), local: &cluster.master, undone: &[], hosts: None };
    let (plan, mut slot) = (op.plan(given, &op.check(given)?), Some(cluster.clone()));
    let effects = super::JobEffects::of(given.cluster, &plan);
    super::rules::plan_rules::Subject::of(op).check(given, &plan, &effects)?;
    plan.edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    Ok(slot.expect("the cluster remains"))
}

/// Asserts that a check refuses, in words that hold `text`.
#[cfg(test)]
pub(crate) fn refused<O: super::Operation>(
    op: &O,
    cluster: &Cluster,
    context: &SubmitContext,
    local: &NodeName,
    text: &str,
) {
    let given = super::CheckInput { cluster, context, local, undone: &[], hosts: None };
    let checked = op.check(given).and_then(|checked| {
        let effects = super::JobEffects::of(cluster, &op.plan(given, &checked));
        super::rules::instance_policy::check(given, &effects, op.properties().waives_policy)
    });
    match checked {
        Ok(_) => panic!("{} of {} was not refused with {text:?}", O::ROW.op_id, op.target()),
        Err(refusal) => {
            assert!(refusal.message.contains(text), "{:?} does not hold {text:?}", refusal.message)
        }
    }
}

/// Prepares an operation, without the confirmations that are derived from its plan: a law tests those.
#[cfg(test)]
pub(crate) fn prepared<O: super::Operation>(
    op: &O,
    cluster: &Cluster,
    context: &SubmitContext,
    local: &NodeName,
) -> super::Prepared {
    use crate::calls::{Call, NodeCall};

    let job = super::JobFacts { reason: "because", ..super::JobFacts::example(17) };
    let given = super::CheckInput { cluster, context, local, undone: &[], hosts: None };
    let mut prepared = super::rules::prepare::prepare(op, given, &job).expect("the example is good");
    prepared
        .plan
        .steps
        .retain(|it| !matches!(it.call, Call::Node(_, NodeCall::DiskPresent { expected: Some(_), .. })));
    prepared
}
