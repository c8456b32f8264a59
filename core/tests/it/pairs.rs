//! A law of locks: two operations that may hold theirs at once, both prepared before either is committed, leave a
//! configuration that keeps the rules of groups and networks, whichever is committed first.

#![expect(
    clippy::unwrap_used,
    reason = "all of this file is test code, helpers outside of test functions too"
)]

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use muster_core::{
    change::IpChange,
    devices::{DeviceChange, DeviceRef, NicSettings, parse_indexed},
    disk_template::DiskTemplate,
    engine::{Engine, Now, Stage, Submission},
    groups::AllocPolicy,
    model::Cluster,
    names::{GroupName, InstanceName, NetworkName, NodeName},
    networks::{Connection, LinkMode, Subnet},
    ops::{
        Change, GroupAdd, GroupAssignNodes, GroupRemove, GroupRename, InstanceAdd, InstanceModify,
        InstanceRemove, MirrorAdd, NetworkAdd, NetworkConnect, NetworkDisconnect, NetworkModify,
        NetworkRemove, NodeAdd, NodeModify, NodeRemove, ObjectKind, Op, Prepared, SubmitContext,
        all_examples, examples,
    },
};
use uuid::Uuid;

fn node(text: &str) -> NodeName {
    NodeName::parse(text).unwrap()
}

fn group(text: &str) -> GroupName {
    GroupName::parse(text).unwrap()
}

fn network(text: &str) -> NetworkName {
    NetworkName::parse(text).unwrap()
}

fn lan(last: u8) -> IpAddr {
    IpAddr::from([198, 51, 100, last])
}

/// The networked example; `lab` is connected to the groups with nodes, and nobody is in it.
fn cluster() -> Cluster {
    let mut cluster = examples::networked();
    let connected: Vec<Uuid> = cluster.nodes.values().map(|node| node.group).collect();
    let lab = cluster.networks.values_mut().find(|it| it.name.as_str() == "lab").unwrap();
    for group in connected {
        lab.groups.insert(
            group,
            Connection { mode: LinkMode::Bridged, link: "lab0".to_owned(), vlan: String::new() },
        );
    }
    cluster
}

/// An addition on node2, with these `--net` values.
fn add(name: &str, nics: &[&str]) -> Op {
    Op::InstanceAdd(InstanceAdd {
        name: InstanceName::parse(name).unwrap(),
        nics: parse_indexed(nics).unwrap(),
        ..examples::instance_add(DiskTemplate::Diskless, None)
    })
}

fn modify(name: &str, in_network: &str, ip: IpChange) -> Op {
    let settings = NicSettings {
        ip: Some(ip),
        network: Some(Change::Set(network(in_network))),
        ..NicSettings::default()
    };
    Op::InstanceModify(InstanceModify {
        nics: vec![DeviceChange::Modify { device: DeviceRef::Index(0), settings }],
        ..InstanceModify::new(InstanceName::parse(name).unwrap())
    })
}

fn reserve(name: &str, ip: Ipv4Addr) -> Op {
    Op::NetworkModify(NetworkModify {
        name: network(name),
        gateway: None,
        subnet6: None,
        gateway6: None,
        mac_prefix: None,
        reserve: vec![ip],
        release: Vec::new(),
        dns: Default::default(),
        spoof_filter: Default::default(),
        security_groups: Default::default(),
    })
}

fn node_add(name: &str, ip: IpAddr, into: &str) -> Op {
    let group = Some(group(into));
    Op::NodeAdd(NodeAdd { name: node(name), primary_ip: Some(ip), secondary_ip: None, readd: false, group })
}

/// Returns operations on instances that compete for addresses and networks.
fn instance_operations() -> Vec<Op> {
    let instance = |name: &str| InstanceName::parse(name).unwrap();
    vec![
        add("new1", &["0:network=lan,ip=pool"]),
        add("new2", &["0:network=lab", "1:network=lan,ip=pool"]),
        add("new3", &["0:network=lan,ip=198.51.100.3"]),
        add("new4", &["0:network=lab,ip=pool"]),
        add("new5", &["0:ip=203.0.114.5"]),
        add("new6", &["1:mac=aa:00:00:00:06:06"]),
        add("new7", &["0:mac=aa:00:00:00:06:06"]),
        modify("null1", "lab", IpChange::Pool),
        modify("db1", "lan", IpChange::Pool),
        modify("db1", "lab", IpChange::Set(IpAddr::from([203, 0, 113, 1]))),
        Op::InstanceRemove(InstanceRemove { instance: instance("web1"), shutdown_timeout_s: None }),
        Op::MirrorAdd(MirrorAdd {
            instance: instance("web1"),
            disk: DeviceRef::Index(0),
            node: node("node3"),
            placement: Default::default(),
        }),
    ]
}

/// Those that share something, and the examples of all that are about groups or networks.
fn operations() -> Vec<Op> {
    let range = |text: &str| {
        Op::NetworkAdd(NetworkAdd {
            name: network("new"),
            subnet: Subnet::parse(text).unwrap(),
            gateway: None,
            subnet6: None,
            gateway6: None,
            mac_prefix: None,
            reserved: Vec::new(),
            tags: Default::default(),
            dns: Default::default(),
            spoof_filter: Default::default(),
            security_groups: Default::default(),
        })
    };
    let address = Op::NodeModify(NodeModify {
        name: node("node2"),
        offline: None,
        drained: None,
        master_candidate: None,
        primary_ip: Some(lan(3)),
        secondary_ip: None,
    });
    let assign = |into: &str, name: &str| {
        Op::GroupAssignNodes(GroupAssignNodes { group: group(into), nodes: vec![node(name)] })
    };
    let disconnect = |name: &str, from: &str| {
        Op::NetworkDisconnect(NetworkDisconnect { network: network(name), group: group(from) })
    };
    let mut operations = vec![
        reserve("lan", Ipv4Addr::from([198, 51, 100, 3])),
        reserve("lab", Ipv4Addr::from([203, 0, 113, 1])),
        range("203.0.114.0/24"),
        range("198.18.0.0/16"),
        Op::NetworkRemove(NetworkRemove { name: network("lab") }),
        Op::NetworkConnect(NetworkConnect {
            network: network("lan"),
            group: group("spare"),
            mode: LinkMode::Bridged,
            link: "br9".to_owned(),
            vlan: String::new(),
        }),
        disconnect("lab", "default"),
        disconnect("lab", "rack2"),
        assign("rack2", "node1"),
        assign("default", "node3"),
        Op::GroupAdd(GroupAdd {
            name: group("new"),
            alloc_policy: AllocPolicy::Preferred,
            ipolicy: Default::default(),
        }),
        Op::GroupAdd(GroupAdd {
            name: group("room7"),
            alloc_policy: AllocPolicy::Preferred,
            ipolicy: Default::default(),
        }),
        Op::GroupRename(GroupRename { name: group("spare"), new_name: group("room7") }),
        Op::GroupRemove(GroupRemove { name: group("spare") }),
        node_add("node4", lan(3), "spare"),
        node_add("node5", IpAddr::from([192, 0, 2, 5]), "rack2"),
        Op::NodeRemove(NodeRemove { name: node("node3") }),
        address,
    ];
    operations.extend(instance_operations());
    let of_table = all_examples().into_iter().map(|(_, _, op)| op);
    operations.extend(of_table.filter(|op| match op.row().object {
        ObjectKind::Group | ObjectKind::Network | ObjectKind::SecurityGroup => true,
        ObjectKind::Instance | ObjectKind::Node | ObjectKind::Cluster => false,
    }));
    operations
}

/// Submits a job, and returns its plan if it starts. It then waits for its hooks.
fn start(engine: &mut Engine, id: u64, op: &Op) -> Option<Prepared> {
    let seed = Uuid::from_u128(u128::MAX - u128::from(id));
    let context = SubmitContext { seed, ..examples::context_pending("node4") };
    engine.handle(Submission { context, ..Submission::example(id, op.clone()) }.into(), Now::default());
    engine.job(id).filter(|job| job.stage() == Some(&Stage::PreHooks))?.prepared().cloned()
}

/// The rules of groups and networks.
fn check(cluster: &Cluster) -> Result<(), String> {
    let names: BTreeSet<&GroupName> = cluster.groups.values().map(|group| &group.name).collect();
    if names.is_empty() || names.len() != cluster.groups.len() {
        return Err("groups have one name each".to_owned());
    }
    let names: BTreeSet<&NetworkName> = cluster.networks.values().map(|network| &network.name).collect();
    if names.len() != cluster.networks.len() {
        return Err("networks have one name each".to_owned());
    }
    let mut owners: BTreeMap<IpAddr, String> = BTreeMap::new();
    for node in cluster.nodes.values() {
        if !cluster.groups.contains_key(&node.group) {
            return Err(format!("node {} is in no group", node.name));
        }
        owners.insert(node.primary_ip, format!("node {}", node.name));
    }
    for network in cluster.networks.values() {
        if let Some(group) = network.groups.keys().find(|group| !cluster.groups.contains_key(group)) {
            return Err(format!("network {} is connected to {group}, which is none", network.name));
        }
        let overlaps = cluster.networks.values().filter(|it| it.subnet.overlaps(network.subnet)).count();
        if overlaps > 1 {
            return Err(format!("network {} shares addresses", network.name));
        }
    }
    let mut macs = BTreeSet::new();
    for (instance, nic) in cluster.instances.values().flat_map(|it| it.nics.iter().map(move |nic| (it, nic)))
    {
        let name = &instance.name;
        if !macs.insert(nic.mac) {
            return Err(format!("instance {name} shares the MAC address {}", nic.mac));
        }
        if let Some(ip) = nic.ip {
            if let Some(owner) = owners.insert(ip, format!("instance {name}")) {
                return Err(format!("{owner} and instance {name} have the address {ip}"));
            }
            let of = cluster.networks.values().find(|network| network.contains(ip));
            if of.map(|network| network.uuid) != nic.network {
                return Err(format!("instance {name} has {ip}, which is not of its network"));
            }
        }
        let Some(uuid) = nic.network else { continue };
        let network = cluster.networks.get(&uuid).ok_or(format!("the network of {name} is gone"))?;
        if let Some(ip) = nic.ip.filter(|ip| network.withheld(*ip).is_some()) {
            return Err(format!("instance {name} has {ip}, which is withheld"));
        }
        for place in instance.secondaries().iter().chain([&instance.primary]) {
            let group = cluster.nodes.get(place).map(|node| node.group).unwrap_or_default();
            if !network.groups.contains_key(&group) {
                return Err(format!("instance {name} has no network on {place}"));
            }
        }
    }
    Ok(())
}

#[test]
fn what_may_go_on_at_once_keeps_the_rules_in_either_order() {
    let before = cluster();
    check(&before).unwrap();
    let (operations, mut pairs) = (operations(), 0);
    for first in &operations {
        let mut engine = Engine::new(before.master.clone(), Some(before.clone()));
        let Some(one) = start(&mut engine, 1, first) else { continue };
        for second in &operations {
            let Some(other) = start(&mut engine.clone(), 2, second) else { continue };
            pairs += 1;
            let mut slot = Some(before.clone());
            for edit in one.plan.edits.iter().chain(&other.plan.edits) {
                edit.clone().apply(&mut slot);
            }
            if let Err(why) = check(&slot.unwrap()) {
                panic!("{first:?}\nand\n{second:?}:\n{why}");
            }
        }
    }
    assert!(pairs > 200, "only {pairs} pairs may go on at once");
}
