//! Bridged and routed NICs of real guests, in a network namespace of the test's own: guests reach each other, and leave
//! nothing behind.

mod frames;
mod spoof_filter;
mod spoof_filter_teams;
pub(crate) mod wire;

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use crate::harness::{
    cluster::{Cluster, run, wait_for, wrapped},
    guests::{ask, booted, disk_file, isolated_cluster, pid, powerless_user, process_status},
    tools::not_run,
};

const BRIDGE: &str = "ip link add br0 type bridge; ip link set br0 up";

/// These affect only the cluster's mount namespace.
pub(crate) const BREAK_NFT: &str = "mount --bind /bin/false $(command -v nft)";
pub(crate) const REPAIR_NFT: &str = "umount --lazy $(command -v nft)";

/// Whether this user may make networks.
pub(crate) fn may_make_networks() -> bool {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-c", "ip link add br0 type bridge && test -c /dev/net/tun"]);
    command.output().is_ok_and(|output| output.status.success())
}

/// Returns a command that runs a program in the cluster's namespaces.
pub(crate) fn entering(cluster: &Cluster) -> Command {
    let master = fs::read_to_string(cluster.dir().join("master/masterd.pid")).unwrap();
    let mut command = Command::new("nsenter");
    command.args(["--target", master.trim(), "--net", "--mount"]);
    command
}

/// Runs a shell command in the cluster's network, and returns its output.
#[track_caller]
pub(crate) fn on_node(cluster: &Cluster, line: &str) -> String {
    let mut command = entering(cluster);
    command.args(["sh", "-ec", line]);
    run(command).exits(0).stdout
}

/// Kills or starts a daemon, within the cluster's namespaces.
pub(crate) fn control(cluster: &Cluster, verb: &str, daemon: &str) {
    run(wrapped(entering(cluster), &cluster.devcluster_command(&[verb, daemon]))).exits(0);
}

/// Counts the ports of the bridge.
fn devices(cluster: &Cluster) -> usize {
    on_node(cluster, "ip -oneline link show master br0").lines().count()
}

fn taps(cluster: &Cluster) -> String {
    on_node(cluster, "ip -oneline link show type tun")
}

/// Gives eth0 of web1 and web2 the addresses 10.9.8.1 and 10.9.8.2, and makes the first ping the second.
fn guests_reach_each_other(cluster: &Cluster) {
    for (number, name) in [(1, "web1"), (2, "web2")] {
        let up = format!("ifconfig eth0 10.9.8.{number} netmask 255.255.255.0 up && echo network $?\n");
        ask(cluster, name, &up, "network 0");
    }
    // The first packet may wait too long for the other's address.
    ask(cluster, "web1", "until ping -c 1 -W 5 10.9.8.2; do sleep 1; done\n", " 0% packet loss");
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
    }
    guests_reach_each_other(&cluster);
    each_guest_has_its_own_disks_and_no_others(&cluster);
    assert_eq!(devices(&cluster), 2);

    cluster.ok("instance shutdown --timeout 1 web1");
    wait_for("the device of a guest goes with it", || devices(&cluster) == 1);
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

#[test]
fn routed_guests_reach_each_other_and_leave_no_route_or_rule() {
    if !may_make_networks() {
        return not_run("routed guests: this needs root, `ip`, network namespaces and /dev/net/tun");
    }
    // The rule of a device that went away while no daemon ran, and one of the site's own.
    let cluster =
        isolated_cluster(2, "ip rule add iif tap0 table 9 protocol 181; ip rule add iif site0 table 8");
    let add = "instance add -t diskless -n node1 -m 96M -o tiny";
    cluster.ok(&format!("{add} --net 0:mode=routed,ip=10.9.8.1 -H virtio_net_queues=2 web1"));
    cluster.ok(&format!(
        "{add} --net 0:mode=routed,ip=10.9.8.2 --net 1:mode=routed,ip=10.9.7.2,link=100 \
         --net 2:mode=routed,ip=2001:db8::2,link=100 web2"
    ));
    for name in ["web1", "web2"] {
        booted(&cluster, 1, name, 1);
    }
    guests_reach_each_other(&cluster);
    assert!(on_node(&cluster, "ip -details link show tap0").contains("multi_queue"));
    let routing = || on_node(&cluster, "ip route show table all; ip -4 rule; ip -6 rule");
    let now = routing();
    for line in [
        "10.9.7.2 dev tap2 table 100",
        "iif tap2 lookup 100",
        "2001:db8::2 dev tap3 table 100",
        "iif tap3 lookup 100",
    ] {
        assert!(now.contains(line), "{line} is not in {now}");
    }
    assert!(!now.contains("lookup 9"), "{now}");
    assert_eq!(on_node(&cluster, "cd /proc/sys/net/ipv6/conf/tap3; cat proxy_ndp forwarding"), "1\n1\n");

    let gateway_mac =
        |tap: &str| on_node(&cluster, &format!("ip -oneline link show {tap} | grep -o 'ether [^ ]*'"));
    let known_to_the_guest = gateway_mac("tap0");

    // The nodes share one network here, so a route that the target added early would replace the source's.
    cluster.faults(1, "[migration]\ndelay_ms = 2000\n");
    let migration = cluster.begin("instance migrate -f -n node2 web1");
    wait_for("the target prepares to receive the guest", || taps(&cluster).contains("alias muster-nic-"));
    assert!(routing().contains("10.9.8.1 dev tap0"));
    cluster.faults(1, "");
    migration.finish().exits(0);
    assert!(routing().contains("10.9.8.1 dev tap4"));
    assert_eq!(gateway_mac("tap4"), known_to_the_guest);
    guests_reach_each_other(&cluster);

    cluster.ok("instance shutdown --timeout 0 web1 web2");
    wait_for("routes and rules go with their devices", || !routing().contains("tap"));
    assert!(routing().contains("iif site0"));
    cluster.ok("instance modify --net 0:modify,link=nowhere web1");
    cluster.gnt("instance start web1").exits(1).says(&["cannot connect NIC 0 of web1", "nowhere"]);
    assert_eq!(taps(&cluster), "");
}

#[test]
fn a_guest_learns_the_mtu_of_its_bridge_and_keeps_it_in_a_migration() {
    if !may_make_networks() {
        return not_run("a bridge's MTU: this needs root, `ip`, network namespaces and /dev/net/tun");
    }
    let cluster = isolated_cluster(2, &format!("{BRIDGE}; ip link set br0 mtu 1400"));
    cluster.ok("instance add -t diskless -n node1 -m 96M -o tiny --net 0:link=br0 web1");
    booted(&cluster, 1, "web1", 1);
    cluster.ok("instance modify --hotplug --net add:link=br0 web1");
    let mtus =
        "until [ -e /sys/class/net/eth1 ]; do sleep 1; done; echo MTU $(cat /sys/class/net/eth?/mtu)\n";
    ask(&cluster, "web1", mtus, "MTU 1400 1400");
    on_node(&cluster, "ip link set br0 mtu 1300");
    cluster.ok("instance migrate -f -n node2 web1").says(&["NIC 1 has the MTU 1400, but br0 has 1300"]);
    ask(&cluster, "web1", mtus, "MTU 1400 1400");
}

#[test]
fn vlans_and_vhost_net_say_what_the_node_lacks() {
    if !may_make_networks() {
        return not_run("VLANs: this needs root, `ip`, network namespaces and /dev/net/tun");
    }
    let cluster = isolated_cluster(1, BRIDGE);
    let add = "instance add -t diskless -n node1 -m 96M -o tiny --no-start";
    cluster.ok(&format!("{add} --net 0:link=br0 --net 1:link=br0,vlan=100 web0"));
    let advice = "ip link set br0 type bridge vlan_filtering 1";
    cluster.gnt("instance start web0").exits(1).says(&["cannot connect NIC 1 of web0", advice]);
    assert_eq!(taps(&cluster), "");

    cluster.ok("instance modify --net 1:remove -H vhost_net=true web0");
    if !Path::new("/dev/vhost-net").exists() {
        cluster.gnt("instance start web0").exits(1).says(&["modprobe vhost_net"]);
    }
}

#[test]
fn the_site_script_sets_up_the_tap_device_instead() {
    if !may_make_networks() {
        return not_run("the tap script: this needs root, `ip`, network namespaces and /dev/net/tun");
    }
    let cluster = isolated_cluster(1, BRIDGE);
    let (script, dump) = (cluster.dir().join("tap-script"), cluster.dir().join("tap-env"));
    let config = cluster.node_dir(1).join("noded.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap() + &format!("tap_script = {script:?}\n")).unwrap();
    for verb in ["kill", "start"] {
        control(&cluster, verb, "node1");
    }
    let write = |body: &str, mode| {
        fs::write(&script, format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(&script, PermissionsExt::from_mode(mode)).unwrap();
    };
    cluster.ok("instance add -t diskless -n node1 -m 96M -o none --no-start --tags a,b --net 0:mode=user \
                --net 1:link=br7,vlan=100:20,ip=10.9.8.1,mac=aa:00:00:12:34:56,name=back web1");
    write("exit 0", 0o644);
    cluster.gnt("instance start web1").exits(1).says(&["cannot join bridge br7"]);
    write("echo no such tenant; exit 3", 0o755);
    cluster
        .gnt("instance start web1")
        .exits(1)
        .says(&["tap-script` failed with exit status 3", "no such tenant"]);
    assert_eq!(taps(&cluster), "");

    write(&format!("env >{}; ip link set $INTERFACE master br0 up", dump.display()), 0o755);
    cluster.ok("instance start web1");
    assert_eq!(devices(&cluster), 1);
    let env = fs::read_to_string(dump).unwrap();
    let expected = "INSTANCE=web1,TAGS=a b,INTERFACE=tap0,INTERFACE_INDEX=1,INTERFACE_NAME=back,MAC=aa:00:00:12:34:56,\
                    IP=10.9.8.1,MODE=bridged,LINK=br7,BRIDGE=br7,VLAN=.100:20";
    for variable in expected.split(',') {
        assert!(env.lines().any(|line| line == variable), "{variable} is not in {env}");
    }
}

/// These need features that some kernels are built without.
mod long {
    use super::*;

    const ADD: &str = "instance add -t diskless -n node1 -m 96M -o tiny";

    /// Tells whether the test can go on here. If a probe of this kernel fails, the test has run under Debian's instead.
    fn kernel_passes(probe: &str) -> bool {
        if !may_make_networks() {
            not_run("vhost-net and VLANs: these need root, `ip`, network namespaces and /dev/net/tun");
            return false;
        }
        let probed = Command::new("unshare").args(["--net", "sh", "-c", probe]).output().unwrap();
        probed.status.success() || crate::storage_lab::enter("kernel").is_some()
    }

    /// A node that uses KVM if it can. On an emulated host, a guest under TCG needs many minutes to boot.
    fn one_node() -> Cluster {
        let cluster = isolated_cluster(1, BRIDGE);
        cluster.ok("cluster modify --accel auto");
        cluster
    }

    /// Waits for the first boot, which takes longer if the host is emulated.
    fn booted_slowly(cluster: &Cluster, name: &str) {
        let is_up = || crate::harness::guests::boots(cluster, 1, name) > 0;
        crate::harness::cluster::wait_until(std::time::Duration::from_secs(480), || {
            std::thread::sleep(std::time::Duration::from_secs(5));
            is_up()
        });
        booted(cluster, 1, name, 1);
    }

    #[test]
    fn a_guest_boots_with_vhost_net() {
        if !kernel_passes("test -e /dev/vhost-net") {
            return;
        }
        let cluster = one_node();
        cluster.ok(&format!("{ADD} --net 0:link=br0 -H vhost_net=true web1"));
        booted_slowly(&cluster, "web1");
    }

    #[test]
    fn guests_in_one_vlan_reach_each_other() {
        if !kernel_passes("ip link add br0 type bridge vlan_filtering 1") {
            return;
        }
        let cluster = one_node();
        on_node(&cluster, "ip link set br0 type bridge vlan_filtering 1");
        for (name, vlan) in [("web1", "100"), ("web2", "100:20")] {
            cluster.ok(&format!("{ADD} --net 0:link=br0,vlan={vlan} {name}"));
            booted_slowly(&cluster, name);
        }
        guests_reach_each_other(&cluster);
        let vlans = on_node(&cluster, "bridge -json vlan show");
        let trunk = r#"[{"vlan":20},{"vlan":100,"flags":["PVID","Egress Untagged"]}]"#;
        assert!(vlans.contains(trunk), "{vlans}");
    }
}
