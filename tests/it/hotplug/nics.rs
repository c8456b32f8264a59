//! Real guests whose NICs change.

use std::{fs, net::TcpListener, process::Command};

use super::{HANDLE_HOTPLUG, IGNORE_HOTPLUG, hotplug, migrate, pending, shell};
use crate::harness::{
    cluster::{Cluster, run, wait_for, wait_until},
    guests::{BOOT_LIMIT, ask, booted, cluster, folder, isolated_cluster},
    tools::not_run,
};

/// Two bridges, at which the node has the addresses 10.9.0.254 and 10.9.1.254.
const BRIDGES: &str = "for n in 0 1; do ip link add br$n type bridge; ip address add 10.9.$n.254/24 dev br$n; \
                       ip link set br$n up; done";
const MACS: [&str; 3] = ["aa:00:00:00:00:01", "aa:00:00:00:00:02", "aa:00:00:00:00:03"];

fn may_make_networks() -> bool {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-c", "ip link add br0 type bridge && test -c /dev/net/tun"]);
    command.output().is_ok_and(|output| output.status.success())
}

/// Runs a shell command in the cluster's network, and returns its output.
#[track_caller]
fn on_node(cluster: &Cluster, line: &str) -> String {
    let master = fs::read_to_string(cluster.dir().join("master/masterd.pid")).unwrap();
    let mut command = Command::new("nsenter");
    command.args(["--target", master.trim(), "--net", "sh", "-ec", line]);
    run(command).exits(0).stdout
}

/// Waits until the guest has exactly these NICs.
#[track_caller]
fn has_nics(cluster: &Cluster, macs: &[&str]) {
    let seen = || shell(cluster, "for a in $(cat /sys/class/net/eth*/address | sort); do echo =$a; done");
    assert!(wait_until(BOOT_LIMIT, || seen() == macs), "{:?} instead of {macs:?}", seen());
}

/// Gives the NIC with this MAC address an IP address.
fn configure(cluster: &Cluster, mac: &str, ip: &str) {
    let name = format!("$(grep -l {mac} /sys/class/net/*/address | cut -d/ -f5)");
    assert_eq!(shell(cluster, &format!("ifconfig {name} {ip} netmask 255.255.255.0 up; echo =$?")), ["0"]);
}

#[track_caller]
fn reaches(cluster: &Cluster, ip: &str) {
    ask(cluster, "web1", &format!("until ping -c 1 -W 5 {ip}; do sleep 1; done\n"), " 0% packet loss");
}

#[test]
fn user_mode_nics_keep_their_networks_through_migrations() {
    let cluster = cluster(2);
    let first = format!("--net 0:mac={} --cloud-init", MACS[0]);
    cluster.ok(&format!("instance add -t diskless -n node1 -m 128M -o tiny {first} web1"));
    booted(&cluster, 1, "web1", 1);
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = busy.local_addr().unwrap().port();
    cluster.ok(&format!("instance modify --net 0:ssh_port={port} web1")).says(&["choose another port"]);
    hotplug(&cluster, &format!("--net 0:ssh_port=default --net add:mac={}", MACS[1]));
    has_nics(&cluster, &MACS[..2]);
    hotplug(&cluster, "--net 0:remove");
    configure(&cluster, MACS[1], "10.0.3.15");
    reaches(&cluster, "10.0.3.2");
    let seed = |node| fs::read(folder(&cluster, node, "web1").join("seed.img")).unwrap();
    let on_source = seed(1);
    migrate(&cluster);
    assert!(seed(2) == on_source, "the guest's seed has changed under it");
    reaches(&cluster, "10.0.3.2");
    hotplug(&cluster, &format!("--net add:mac={}", MACS[2]));
    has_nics(&cluster, &MACS[1..]);
    configure(&cluster, MACS[2], "10.0.4.15");
    migrate(&cluster);
    ["10.0.3.2", "10.0.4.2"].into_iter().for_each(|ip| reaches(&cluster, ip));
}

mod labs {
    use super::*;

    #[test]
    fn a_tap_nic_is_plugged_rewired_migrated_replaced_and_unplugged() {
        if !may_make_networks() {
            return not_run(
                "hotplug of bridged NICs: this needs root, `ip`, network namespaces and /dev/net/tun",
            );
        }
        let cluster = isolated_cluster(2, BRIDGES);
        let taps = || on_node(&cluster, "ip -oneline link show type tun").lines().count();
        cluster.ok("instance add -t diskless -n node1 -m 128M -o tiny --no-nics -H virtio_net_queues=2 web1");
        booted(&cluster, 1, "web1", 1);
        cluster.gnt("instance modify --hotplug --net add:link=br7 web1").exits(1).says(&["br7"]);
        assert_eq!(taps(), 0);
        cluster.ok("instance modify --net remove web1");
        hotplug(&cluster, &format!("--net add:link=br0,mac={}", MACS[0]));
        has_nics(&cluster, &MACS[..1]);
        configure(&cluster, MACS[0], "10.9.0.1");
        reaches(&cluster, "10.9.0.254");
        migrate(&cluster);
        reaches(&cluster, "10.9.0.254");

        // A wrong link leaves the NIC as it was, also where its device would be replaced.
        for change in ["link=br7".to_owned(), format!("mac={}", MACS[2])] {
            cluster.ok(&format!("instance modify --net 0:{change} web1")).says(&["br7", "next start"]);
            reaches(&cluster, "10.9.0.254");
        }
        // The guest's device stays, so it keeps its address.
        hotplug(&cluster, &format!("--net 0:mode=routed,link=,ip=10.9.0.1,mac={}", MACS[0]));
        assert_eq!(on_node(&cluster, "ip -oneline link show master br0"), "");
        shell(&cluster, "ip neigh flush dev eth0");
        reaches(&cluster, "10.9.0.254");

        hotplug(&cluster, &format!("--net 0:mac={}", MACS[1]));
        has_nics(&cluster, &MACS[1..2]);
        configure(&cluster, MACS[1], "10.9.0.1");
        reaches(&cluster, "10.9.0.254");
        hotplug(&cluster, "--net 0:mode=bridged,link=br1");
        assert!(!on_node(&cluster, "ip route").contains("tap"));
        configure(&cluster, MACS[1], "10.9.1.1");
        migrate(&cluster);
        reaches(&cluster, "10.9.1.254");
        assert_eq!(taps(), 1);
        hotplug(&cluster, "--net remove");
        has_nics(&cluster, &[]);
        wait_for("the tap device is gone", || taps() == 0);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_nic_that_is_released_late_is_replaced_then() {
        let cluster = cluster(1);
        cluster
            .ok(&format!("instance add -t diskless -n node1 -m 128M -o tiny --net 0:mac={} web1", MACS[0]));
        booted(&cluster, 1, "web1", 1);
        shell(&cluster, IGNORE_HOTPLUG);
        cluster.ok(&format!("instance modify --net 0:mac={} web1", MACS[1])).says(&["did not release"]);
        assert_eq!(pending(&cluster), ["nic.mac/0"]);
        shell(&cluster, HANDLE_HOTPLUG);
        has_nics(&cluster, &MACS[1..2]);
        wait_for("the replacement is reported", || pending(&cluster).is_empty());
    }

    /// A migration fails if a root port differs, which with UEFI depends on the NICs at the start.
    #[test]
    fn emulated_nics_are_plugged_in_and_migrate() {
        let cluster = cluster(2);
        for hv in ["nic_type=e1000,firmware=uefi", "nic_type=rtl8139,machine_version=pc"] {
            cluster.ok(&format!("instance add -t diskless -n node1 -m 128M -o none -H {hv} web1"));
            hotplug(&cluster, "--net add");
            migrate(&cluster);
            assert_eq!(pending(&cluster), [""; 0]);
            cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        }
    }
}
