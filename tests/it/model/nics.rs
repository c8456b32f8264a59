//! Several NICs on the fake hypervisor, which needs none of their bridges: modes, defaults and pending changes.

use crate::harness::cluster::Cluster;

/// Returns list fields of web1, separated by `|`.
fn fields(cluster: &Cluster, names: &str) -> String {
    cluster.ok(&format!("instance list --no-headers --separator | -o {names} web1")).stdout.trim().to_owned()
}

fn pending(cluster: &Cluster) -> Vec<String> {
    cluster.ok("instance info --live web1");
    cluster.instance("web1").running.unwrap().pending.into_iter().map(|change| change.field).collect()
}

#[test]
fn without_hotplug_nic_changes_are_pending_until_the_next_start() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify -N mode=bridged,link=br0");
    cluster.ok("instance add -t diskless -n node1 -o none --net 1:link=br1,vlan=100:7,name=back web1");
    assert_eq!(fields(&cluster, "nic.count,nic.link/0,nic.link/1,nic.vlan/1"), "2|br0|br1|.100:7");
    assert_eq!(pending(&cluster), [""; 0]);

    cluster.ok("cluster modify -N link=br2");
    cluster.ok(
        "instance modify --no-hotplug --net back:modify,vlan=200 --net add:mode=routed,ip=192.0.2.7 web1",
    );
    assert_eq!(fields(&cluster, "nic.mode/2,nic.ip/2"), "routed|192.0.2.7");
    let changes = ["nic.link/0", "nic.vlan/1", "nic/2"];
    assert_eq!(pending(&cluster), changes);
    cluster.ok("instance reboot -t soft web1");
    assert_eq!(pending(&cluster), changes, "a soft reboot keeps the guest's process");
    cluster.ok("instance reboot -t full web1");
    assert_eq!(pending(&cluster), [""; 0]);

    let mac = fields(&cluster, "nic.mac/1");
    cluster.ok("instance modify --no-hotplug --net back:remove web1");
    assert_eq!(pending(&cluster), [format!("nic/{mac}")]);
}

#[test]
fn nics_that_no_node_could_connect_are_refused() {
    let cluster = Cluster::up(1);
    let before = cluster.snapshot();
    for (settings, words) in [
        ("mode=routed", ["routed", "ip="]),
        ("mode=bridged", ["bridged", "link="]),
        ("mode=routed,ip=192.0.2.7,vlan=100", ["vlan", "bridged"]),
    ] {
        cluster
            .gnt(&format!("instance add -t diskless -n node1 -o none --net 0:{settings} web1"))
            .exits(1)
            .says(&words);
    }
    assert_eq!(cluster.snapshot(), before);
}
