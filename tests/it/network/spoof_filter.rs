//! The spoof filter on the nodes, with real tap devices and nftables in a network namespace of the test's own.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use super::{
    BREAK_NFT, REPAIR_NFT, control,
    frames::{self, ALLOWED, FOREIGN, MAC, NIC, OWN, Passes},
    may_make_networks, on_node, taps,
    wire::{Neighbour, Tap},
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::isolated_cluster,
    tools::not_run,
};

/// A bridge that forwards even malformed packets, so that only the filter drops any.
const BRIDGE: &str = "ip link add br0 type bridge mcast_snooping 0; ip link set br0 up
    for it in /proc/sys/net/bridge/bridge-nf-call-* /proc/sys/net/ipv4/conf/*/rp_filter; do [ ! -e $it ] || echo 0 >$it; done";
const ADD: &str = "instance add -t diskless -m 64M -o none -H nic_type=e1000";

/// Starts two nodes with the filtered network `lan`.
fn filtered_cluster() -> Option<(Cluster, Neighbour)> {
    let probe =
        Command::new("unshare").args(["--net", "nft", "add table netdev probe { flags owner; }"]).output();
    if !may_make_networks() || !probe.is_ok_and(|it| it.status.success()) {
        not_run("the spoof filter: this needs root, `ip`, `nft`, network namespaces and /dev/net/tun");
        return None;
    }
    let cluster = isolated_cluster(2, BRIDGE);
    cluster.ok("cluster modify -N link=br0");
    cluster.ok("network add --network 192.0.2.0/24 --network6 2001:db8::/64 --spoof-filter yes lan");
    cluster.ok("network connect -N link=br0 lan default");
    let neighbour = Neighbour::new(&cluster);
    Some((cluster, neighbour))
}

fn tables(cluster: &Cluster) -> String {
    on_node(cluster, "nft list tables")
}

#[test]
fn only_a_nics_own_frames_pass_and_changes_apply_at_once() {
    let Some((cluster, neighbour)) = filtered_cluster() else { return };
    cluster.ok(&format!("{ADD} -n node1 --no-nics web1"));
    cluster.ok(&format!("instance modify --hotplug --net add:network=lan,{NIC} web1"));
    let tap = Tap::of(&cluster, 1, "web1");
    neighbour.check(&tap, &frames::all(), Passes::Always);
    let modify = |change: &str| cluster.ok(&format!("instance modify --hotplug --net 0:{change} web1"));
    modify(&format!("allowed_addresses={ALLOWED}"));
    neighbour.check(&tap, &frames::all(), Passes::IfAllowed);
    cluster.ok("network modify --spoof-filter no lan").says(&["for 1 running instance"]);
    modify("allowed_addresses=default");
    neighbour.check(&tap, &frames::all(), Passes::Unfiltered);
    assert_eq!(tables(&cluster), "");
    cluster.ok("network modify --spoof-filter yes lan");
    cluster.ok("instance info web1").says(&["nic.spoof_filter/0"]);
    modify("spoof_filter=true");
    neighbour.check(&tap, &frames::all(), Passes::Always);

    // The node of a routed NIC learns the senders of the ARP requests that reach it.
    on_node(&cluster, "ip address add 192.0.2.1/24 dev br0");
    modify("network=none,mode=routed,ip=198.51.100.7");
    let learned = |last: &str| {
        let known = || on_node(&cluster, "ip -4 neighbour show dev tap0");
        wait_for("the node learns the address", || {
            for sender in [OWN, FOREIGN, last] {
                tap.send([0xff; 6], &frames::arp(MAC, sender));
            }
            known().contains(last)
        });
        known().lines().count()
    };
    assert_eq!(learned("198.51.100.7"), 1);
    modify("allowed_addresses=0.0.0.0/0+::/0");
    assert_eq!(learned(FOREIGN), 3);
    drop(tap);
    cluster.ok("instance shutdown --timeout 0 web1");
    wait_for("the tables go with the last device", || tables(&cluster).is_empty());
}

#[test]
fn a_flush_or_a_restart_of_the_daemon_opens_no_gap() {
    let Some((cluster, neighbour)) = filtered_cluster() else { return };
    cluster.ok(&format!("{ADD} -n node1 --net 0:network=lan,{NIC} web1"));
    cluster.ok(&format!("{ADD} -n node2 --net 0:network=lan,ip=pool web2"));
    let tap = Tap::of(&cluster, 1, "web1");
    let is_filtered = || neighbour.check(&tap, &frames::all(), Passes::Always);
    let chains = || on_node(&cluster, "nft list ruleset").matches("ether saddr").count();
    for flush in ["nft flush table netdev muster-node1", "nft flush ruleset"] {
        on_node(&cluster, flush);
        is_filtered();
        wait_for("both nodes have both tables", || {
            chains() == 4 && tables(&cluster).lines().filter(|it| !it.contains("owned")).count() == 2
        });
    }
    control(&cluster, "kill", "node1");
    wait_for("the owned table ends with its daemon", || !tables(&cluster).contains("node1-owned"));
    is_filtered();

    on_node(&cluster, &format!("nft delete table netdev muster-node1; {BREAK_NFT}"));
    control(&cluster, "start", "node1");
    let verify = || cluster.gnt("cluster verify");
    wait_for("verify reports the failure", || verify().stdout.contains("node1: ENODEFILTER"));
    verify().exits(1).says(&["guests may be unfiltered"]);
    on_node(&cluster, REPAIR_NFT);
    wait_for("the filter is restored", || !verify().stdout.contains("ENODEFILTER"));
    is_filtered();
}

#[test]
fn without_nft_only_unfiltered_guests_start_or_migrate() {
    let Some((cluster, neighbour)) = filtered_cluster() else { return };
    cluster.ok(&format!("{ADD} -n node1 --net 0:network=lan,{NIC} web1"));
    on_node(&cluster, BREAK_NFT);
    let refused =
        |line: &str| cluster.gnt(line).exits(1).says(&["NIC 0 of web1", "spoof filter", "`nft` failed"]);
    refused("instance migrate -f -n node2 web1");
    refused(&format!("instance modify --hotplug --net 0:allowed_addresses={ALLOWED} web1"));
    neighbour.check(&Tap::of(&cluster, 1, "web1"), &frames::all(), Passes::Always);
    cluster.ok("instance shutdown --timeout 0 web1");
    refused("instance start web1");
    wait_for("no device is left", || taps(&cluster).is_empty());

    // The chains for the first tap0 could not be removed.
    cluster.ok("instance modify --net 0:spoof_filter=false web1");
    cluster.ok("instance start web1");
    assert!(taps(&cluster).contains("tap0"));
    neighbour.check(&Tap::of(&cluster, 1, "web1"), &frames::all(), Passes::Unfiltered);
}

#[test]
fn a_trunk_is_filtered_before_the_site_script_connects_it() {
    let Some((cluster, neighbour)) = filtered_cluster() else { return };
    let (script, config) = (cluster.dir().join("tap-script"), cluster.node_dir(1).join("noded.toml"));
    let body = "#!/bin/sh -e\nnft list table netdev muster-node1 | grep $INTERFACE\nip link set $INTERFACE master br0 up\n";
    fs::write(&script, body).unwrap();
    fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
    fs::write(&config, fs::read_to_string(&config).unwrap() + &format!("tap_script = {script:?}\n")).unwrap();
    control(&cluster, "kill", "node1");
    control(&cluster, "start", "node1");
    cluster
        .ok(&format!("{ADD} -n node1 --net 0:mac=aa:00:00:00:00:01,vlan=:20,spoof_filter=true web1"))
        .says(&["NIC 0 has no IP address"]);
    let tap = Tap::of(&cluster, 1, "web1");
    neighbour.check(&tap, &frames::trunk_cases(), Passes::Always);
    cluster.ok("instance modify --hotplug --net 0:spoof_filter=false web1");
    neighbour.check(&tap, &frames::trunk_cases(), Passes::Unfiltered);
}

mod labs {
    use super::{
        frames::{FOREIGN_MAC, FOREIGN6, SLAAC, octets},
        *,
    };
    use crate::harness::guests::{ask, booted};

    /// Has the guest send from foreign addresses and its own, and names those that reach the neighbour.
    fn reaching(cluster: &Cluster, neighbour: &Neighbour) -> Vec<&'static str> {
        neighbour.received();
        let ping = "ping -q -c 1 -W 1";
        let script = format!(
            "ip link set eth0 address aa:00:00:00:00:66; {ping} 192.0.2.255; ip link set eth0 address aa:00:00:00:00:01; \
             arping -U -c 1 -w 1 -I eth0 {FOREIGN} & {ping} -I {FOREIGN} 192.0.2.255 & \
             {ping} -I {FOREIGN6} ff05::1 & {ping} -I {SLAAC} ff05::1; wait; \
             until {ping} 192.0.2.9; do sleep 1; done; echo answered $?\n"
        );
        ask(cluster, "web1", &script, "answered 0");
        let frames = neighbour.received();
        let sources = [
            ("own IPv4", 26, octets(OWN)),
            ("own IPv6", 22, octets(SLAAC)),
            ("MAC", 6, FOREIGN_MAC.into()),
            ("ARP", 28, octets(FOREIGN)),
            ("IPv4", 26, octets(FOREIGN)),
            ("IPv6", 22, octets(FOREIGN6)),
        ];
        let seen = sources
            .iter()
            .filter(|(_, offset, source)| frames.iter().any(|it| it[*offset..].starts_with(source)));
        seen.map(|(name, ..)| *name).collect()
    }

    #[test]
    fn a_real_guest_cannot_spoof_before_or_after_a_migration() {
        let Some((cluster, neighbour)) = filtered_cluster() else { return };
        cluster
            .ok(&format!("instance add -t diskless -n node1 -m 96M -o tiny --net 0:network=lan,{NIC} web1"));
        booted(&cluster, 1, "web1", 1);
        let setup = format!(
            "ip link set eth0 up; for it in {OWN}/24 {FOREIGN}/24 {SLAAC}/64 {FOREIGN6}/64; do ip address add $it dev eth0; done; \
             while ip address | grep -q tentative; do sleep 0.2; done; echo configured $?\n"
        );
        ask(&cluster, "web1", &setup, "configured 0");
        assert_eq!(reaching(&cluster, &neighbour), ["own IPv4", "own IPv6"]);

        cluster.ok("instance migrate -f -n node2 web1");
        wait_for("QEMU's RARP arrives", || neighbour.received().iter().any(|it| it[12..14] == [0x80, 0x35]));
        wait_for("the source removes its tables", || !tables(&cluster).contains("node1"));
        assert_eq!(reaching(&cluster, &neighbour), ["own IPv4", "own IPv6"]);

        cluster.ok("instance modify --hotplug --net 0:spoof_filter=false web1");
        assert_eq!(reaching(&cluster, &neighbour), ["own IPv4", "own IPv6", "MAC", "ARP", "IPv4", "IPv6"]);
    }
}
