//! The master address: the master's host has it, and no other one, whatever becomes of the master before.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::time::Instant;

use muster_core::hooks::VARIABLE_PREFIX;
use muster_proto::transport::LEASE_LIMIT;
use muster_tests::hook_reference::differences;
use rustix::process::Signal;

use super::{
    hosts::{Hosts, daemon, others, soon, took},
    network::{NET, Network, hardware_address},
};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        tools::not_run,
    },
    tidy::hook_reference::documented,
};

const ADDRESS: &str = "10.64.0.100";
const ADDRESS_V6: &str = "fd00::64";
const HOSTS: u32 = 3;

#[test]
fn m8_one_host_has_the_master_address() {
    let Some(hosts) = Hosts::up(HOSTS) else {
        return not_run("the master address: this needs root, `ip`, network namespaces and bridges");
    };
    is_taken(&hosts);
    let old = moves(&hosts, "its daemon is killed", |old| {
        hosts.cluster.devcluster(&["kill", &daemon(old)]).exits(0);
    });
    scripts_ran(&hosts, old);
    hosts.cluster.devcluster(&["start", &daemon(old)]).exits(0);
    stays(&hosts);
    let old = moves(&hosts, "all on its host is killed", |old| hosts.signal(old, Signal::KILL));
    for daemon in [format!("node{old}"), daemon(old)] {
        hosts.cluster.devcluster(&["start", &daemon]).exits(0);
    }
    stays(&hosts);
    let old = moves(&hosts, "its host freezes", |old| hosts.signal(old, Signal::STOP));
    hosts.signal(old, Signal::CONT);
    stays(&hosts);
    let old = moves(&hosts, "its host is cut off", |old| hosts.network.cut(&[old], &others(&[old])));
    hosts.network.heal(&[old], &others(&[old]));
    is_missed_and_given_up(&hosts, stays(&hosts));
}

/// The hosts that have it now; never more than one.
#[track_caller]
fn holders(hosts: &Hosts) -> Vec<u32> {
    let look =
        || (1..=HOSTS).filter(|host| hosts.network.has_address(*host, ADDRESS)).collect::<BTreeSet<_>>();
    // It may move between two looks at two hosts.
    let (first, second) = (look(), look());
    let both: Vec<u32> = first.intersection(&second).copied().collect();
    assert!(both.len() <= 1, "the master address is on hosts {both:?}");
    second.into_iter().collect()
}

fn is_taken(hosts: &Hosts) {
    let all = others(&[]);
    hosts.gnt(&all, "cluster modify --hooks-version 2").exits(0);
    let missing = format!("cluster modify --master-netdev eth9 --master-ip {ADDRESS}");
    hosts.gnt(&all, &missing).exits(1).says(&["there is no network device eth9"]);
    let (master, take) =
        (hosts.master(&all), format!("cluster modify --master-netdev eth0 --master-ip {ADDRESS}"));
    hosts.network.add_address(master, ADDRESS);
    hosts.gnt(&all, &take).exits(1).says(&["eth0 already has this address"]);
    hosts.network.remove_address(master, ADDRESS);
    hosts.gnt(&all, "cluster info").exits(0).says(&["master_ip:            none"]);
    let dir = hosts.cluster.dir().display();
    hosts.gnt(&all, &format!("cluster client-cert sign --role reader --out {dir} reader")).exits(0);
    hosts.cluster.install_dumps(HOSTS, &["master-ip-turnup", "master-ip-turndown"]);
    hosts.gnt(&all, &take).exits(0);
    hosts.gnt(&all, "cluster info").exits(0).says(&[ADDRESS, "eth0"]);
    assert_eq!(holders(hosts), [hosts.master(&all)]);
    let fact = |name: &str| {
        let path = hosts.cluster.node_dir(2).join("state/data").join(name);
        std::fs::read_to_string(path).unwrap_or_default()
    };
    wait_for("nodes know it", || {
        fact("ssconf_master_ip") == format!("{ADDRESS}\n") && fact("ssconf_master_netdev") == "eth0\n"
    });
}

/// Something happens to the master's host: another one has the address soon, and clients on the third host reach the new master there.
/// Gives the old one.
fn moves(hosts: &Hosts, what: &str, happens: impl Fn(u32)) -> u32 {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    for host in &rest {
        // From now on it knows where the address is.
        hosts.gnt_through(*host, ADDRESS, "cluster info").exits(0).says(&[&format!("node{old}")]);
    }
    happens(old);
    let since = Instant::now();
    let new =
        soon("another host has the master address", || holders(hosts).pop().filter(|host| *host != old));
    took(&format!("another host has the master address after {what}"), since);
    assert_eq!(hosts.master(&rest), new);
    let third = others(&[old, new])[0];
    soon("the third host was told where it is", || {
        (hosts.network.neighbour(third, ADDRESS)? == hardware_address(new)).then_some(())
    });
    hosts.gnt_through(third, ADDRESS, "cluster info").exits(0).says(&[&format!("node{new}")]);
    took("a client on the third host was answered through it", since);
    old
}

/// The old master's host is back: never do two hosts have the address, and soon the master does, which is given.
fn stays(hosts: &Hosts) -> u32 {
    let back = Instant::now();
    while back.elapsed() < LEASE_LIMIT {
        holders(hosts);
    }
    let master = hosts.master(&others(&[]));
    soon("the master has the address", || (holders(hosts) == [master]).then_some(master))
}

/// On the old master's host before and after it took the address, and gave it up.
fn scripts_ran(hosts: &Hosts, old: u32) {
    let (document, old) = (documented(), format!("node{old}"));
    let (mut seen, mut dumps) = (BTreeSet::new(), Vec::new());
    let all = ["turndown-post", "turndown-pre", "turnup-post", "turnup-pre"];
    let all = BTreeSet::from(all.map(|name| format!("master-ip-{name}.d")));
    wait_for("all scripts to have run", || {
        let more = hosts.cluster.take_dumps();
        seen.extend(more.iter().filter(|dump| dump.node == old).map(|dump| dump.directory.clone()));
        dumps.extend(more);
        seen == all
    });
    for dump in dumps {
        let names = dump.env.keys().filter_map(|name| name.strip_prefix(VARIABLE_PREFIX)).map(str::to_owned);
        let differ = differences(&document.points[&dump.directory], &[names.collect()], false);
        assert_eq!(differ, Vec::<String>::new(), "{}", dump.directory);
        for (name, right) in [
            ("CLUSTER", "dev"),
            ("OBJECT_TYPE", "CLUSTER"),
            ("HOST_NAME", &dump.node),
            ("MASTER_NETDEV", "eth0"),
            ("MASTER_IP", ADDRESS),
            ("MASTER_NETMASK", "32"),
            ("CLUSTER_IP_VERSION", "4"),
        ] {
            assert_eq!(dump.env[&format!("{VARIABLE_PREFIX}{name}")], right, "{name} in {}", dump.directory);
        }
    }
}

fn is_missed_and_given_up(hosts: &Hosts, master: u32) {
    let all = others(&[]);
    hosts.network.add_device(master, "second");
    hosts.gnt(&all, "cluster modify --master-netdev second").exits(0);
    assert_eq!(holders(hosts), [master]);
    let new = others(&[master])[0];
    let missing = "there is no network device second";
    hosts.gnt(&[new], "cluster master-failover -f").exits(1).says(&[missing]);
    assert_eq!(hosts.master(&all), new, "it is the master all the same");
    hosts.gnt(&all, "cluster verify").exits(1).says(&["ENODENET", missing]);
    hosts.gnt(&all, "cluster modify --master-netdev eth0").exits(0);
    assert_eq!(holders(hosts), [new]);
    hosts.network.add_address(master, ADDRESS);
    let found = format!("node{master}: ENODENET: has the master address {ADDRESS}");
    hosts.gnt(&all, "cluster verify").exits(1).says(&[&found]);
    hosts.network.remove_address(master, ADDRESS);
    hosts.network.mislead(master, ADDRESS_V6);
    hosts.gnt(&all, &format!("cluster modify --master-ip {ADDRESS_V6}")).exits(0);
    soon("others are told of an IPv6 address, too", || {
        (hosts.network.neighbour(master, ADDRESS_V6)? == hardware_address(new)).then_some(())
    });
    hosts.gnt(&all, "cluster modify --master-ip none").exits(0);
    assert!(holders(hosts).is_empty());
}

#[test]
fn a_new_cluster_has_its_master_address() {
    let Some(network) = Network::new(1).filter(|_| rustix::process::geteuid().is_root()) else {
        return not_run("a new master address: this needs root, `ip`, network namespaces and bridges");
    };
    let cluster = Cluster::with_prepared(&["--nodes", "1", "--hosts", NET, "--bare"], |cluster| {
        std::fs::create_dir(cluster.node_dir(1)).unwrap();
        symlink(network.path(1), cluster.node_dir(1).join("netns")).unwrap();
    });
    let init = |netdev: &str| {
        let address = format!("--master-netdev {netdev} --master-ip {ADDRESS}/24");
        cluster.gnt(&format!("cluster init --hypervisor fake {address} dev"))
    };
    // The cluster is there all the same.
    init("eth9").exits(1).says(&["there is no network device eth9"]);
    cluster.ok("cluster destroy -f dev");
    init("eth0").exits(0);
    assert!(network.has_address(1, ADDRESS));
    cluster.ok("cluster verify");
    cluster.ok("cluster destroy -f dev");
    assert!(!network.has_address(1, ADDRESS));
}
