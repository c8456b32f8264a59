//! Guests at a bridge: they have the addresses that the cluster gave them, reach each other, and leave no device behind.

use std::{fs, process::Command};

use crate::{
    cluster::{Cluster, run, wait_for},
    guests::{ask, booted, disk_file, isolated_cluster, pid, powerless_user, process_status},
    tools::not_run,
};

const BRIDGE: &str = "ip link add br0 type bridge; ip link set br0 up";

/// Whether this user may make networks.
fn may_make_networks() -> bool {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-c", "ip link add br0 type bridge && test -c /dev/net/tun"]);
    command.output().is_ok_and(|output| output.status.success())
}

/// How many devices are at the bridge, in the network of this process.
fn devices(of: rustix::process::Pid) -> usize {
    let mut command = Command::new("nsenter");
    command.args(["--target", &of.as_raw_nonzero().to_string(), "--net"]);
    command.args(["ip", "-oneline", "link", "show", "master", "br0"]);
    run(command).exits(0).stdout.lines().count()
}

/// QEMU's bridge helper needs privileges that the sandbox forbids, so a guest on a bridge must work without
/// it.
#[test]
fn guests_at_a_bridge_reach_each_other_and_leave_no_device() {
    if !may_make_networks() {
        return not_run("guests at a bridge: this needs root, `ip`, network namespaces and /dev/net/tun");
    }
    let cluster = isolated_cluster(2, BRIDGE);
    cluster.ok("cluster modify --nic bridge:br0");
    for (node, name) in [(1, "web1"), (2, "web2")] {
        cluster.ok(&format!("instance add -t file -n node{node} -s 16M -m 96M -o tiny {name}"));
    }
    for (node, name) in [(1, "web1"), (2, "web2")] {
        booted(&cluster, node, name, 1);
        let mac = cluster.instance(name).mac;
        ask(&cluster, name, "cat /sys/class/net/eth0/address\n", &mac);
        let up = format!("ifconfig eth0 10.9.8.{node} netmask 255.255.255.0 up && echo network $?\n");
        ask(&cluster, name, &up, "network 0");
    }
    // The first packet may wait too long for the other's address.
    ask(&cluster, "web1", "until ping -c 1 -W 5 10.9.8.2; do sleep 1; done\n", " 0% packet loss");
    each_guest_has_its_own_disks_and_no_others(&cluster);
    let kept = pid(&cluster, 2, "web2");
    assert_eq!(devices(kept), 2);

    cluster.ok("instance shutdown --timeout 1 web1");
    wait_for("the device of a guest goes with it", || devices(kept) == 1);
    a_bridge_that_is_not_there_is_named(&cluster);
}

/// Whoever breaks out of a guest is a user who reaches nothing but this guest's files, which can't grow.
fn each_guest_has_its_own_disks_and_no_others(cluster: &Cluster) {
    let disk = |(node, name): (u32, &str)| {
        disk_file(cluster, &format!("node{node}"), &cluster.instance(name).disks[0].uuid)
    };
    let guests = [(1, "web1"), (2, "web2")];
    for (node, name) in guests {
        let pid = pid(cluster, node, name);
        // The sandbox is on.
        assert_eq!(process_status(pid, "Seccomp"), "2");
        let limits = fs::read_to_string(format!("/proc/{}/limits", pid.as_raw_nonzero())).unwrap();
        let length = limits.lines().find(|line| line.starts_with("Max file size")).unwrap();
        assert!(length.contains(&format!(" {} ", 16 * 1024 * 1024)), "{length}");
        let user = powerless_user(pid);
        for other in guests {
            let mut command = Command::new("setpriv");
            command.args([format!("--reuid={user}"), format!("--regid={user}"), "--clear-groups".to_owned()]);
            command.args(["test", "-r"]).arg(disk(other));
            run(command).exits(i32::from(other != (node, name)));
        }
    }
}

fn a_bridge_that_is_not_there_is_named(cluster: &Cluster) {
    cluster.ok("cluster modify --nic bridge:br7");
    cluster.gnt("instance start web1").exits(1).says(&["br7"]);
    cluster.ok("cluster modify --nic bridge:br0");
    cluster.ok("instance start web1");
    cluster.ok("cluster verify");
}
