//! A project's members cannot lift or evade the spoof filter.

use crate::{harness::cluster::Cluster, teams::Member};

const ADD: &str = "instance add -t file -s 1M -m 64M -o none --no-start";

/// Starts a cluster with the filtered network `lan` and the unfiltered one `open`.
fn cluster() -> Cluster {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify -N link=br0");
    cluster.ok("network add --network 192.0.2.0/24 --gateway 192.0.2.1 --network6 2001:db8::/64 --spoof-filter yes lan");
    cluster.ok("network add --network 198.51.100.0/24 open");
    cluster.ok("network connect -N link=br0 lan default");
    cluster.ok("network connect -N link=br1 open default");
    cluster
}

/// Returns the filter's parameters of an instance's first NIC, each with its layer.
fn filter(cluster: &Cluster, name: &str) -> Vec<String> {
    let params = cluster.instance(name).nics.remove(0).params.into_iter();
    let params = params.filter(|it| ["spoof_filter", "allowed_addresses"].contains(&it.name.as_str()));
    params.map(|it| format!("{} {}", it.value, it.source)).collect()
}

#[test]
fn a_member_cannot_copy_or_restore_an_exemption() {
    let cluster = cluster();
    let team = Member::team(&cluster, "blue", "--networks lan,open");
    team.ok(&format!("{ADD} --net 0:network=lan,ip=pool web1"));
    for change in ["spoof_filter=false", "spoof_filter=default", "allowed_addresses=192.0.2.1"] {
        team.refused(&format!("instance modify --net 0:{change} web1"), "role operator on the whole cluster");
    }
    team.refused("network modify --spoof-filter no lan", "role");
    cluster.ok("instance modify --net 0:spoof_filter=false,allowed_addresses=192.0.2.9 web1");
    team.ok("instance modify --net 0:name=uplink,mode=default web1");
    assert_eq!(filter(&cluster, "web1"), ["192.0.2.9 instance", "False instance"]);
    team.ok("instance snapshot create web1 exempt");
    team.ok("backup export -n node1 web1");
    team.ok("instance clone --no-start web1 cloned");
    team.ok("backup import -t file --src-node node1 --src-dir web1 imported");
    cluster.ok("instance modify --net 0:spoof_filter=default,allowed_addresses=default web1");
    team.ok("instance snapshot rollback -f web1 exempt");
    cluster.ok(&format!("{ADD} --project blue --net 0:network=open,spoof_filter=false moved"));
    team.ok("instance modify --net 0:network=lan moved");
    for name in ["web1", "cloned", "imported", "moved"] {
        assert_eq!(filter(&cluster, name), ["True network"], "{name}");
    }
}

#[test]
fn a_member_cannot_shed_the_filter_of_a_nic() {
    let cluster = cluster();
    let team = Member::team(&cluster, "blue", "--networks lan,open");
    team.ok(&format!("{ADD} --net 0:network=open,ip=pool web1"));
    team.ok("instance snapshot create web1 unfiltered");
    cluster.ok("instance modify --net 0:spoof_filter=true web1").says(&["new instances get none"]);
    team.refused("instance modify --net 0:remove web1", "has a spoof filter of its own");
    for line in [
        "snapshot rollback -f web1 unfiltered",
        "modify --net 0:network=none web1",
        "modify --net 0:mode=none web1",
        "modify --net 0:network=open,mac=generate web1",
        "modify --net 0:remove --net add:network=open web1",
        "modify --net 0:add,network=open web1",
        "snapshot rollback -f web1 unfiltered",
    ] {
        team.ok(&format!("instance {line}"));
        assert_eq!(filter(&cluster, "web1"), ["True instance"], "{line}");
    }
    team.ok("instance clone --no-start web1 cloned");
    assert_eq!(filter(&cluster, "cloned"), ["True instance"]);
}

#[test]
fn a_member_cannot_take_or_keep_a_neighbours_address() {
    let cluster = cluster();
    let team = Member::team(&cluster, "blue", "--networks lan");
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=192.0.2.2,allowed_addresses=192.0.2.3+::/0 other"));
    team.ok(&format!("{ADD} --net 0:network=lan,ip=pool web1"));
    assert_eq!(cluster.instance("web1").nics[0].ip.as_deref(), Some("192.0.2.4"));
    for (ip, why) in [
        ("192.0.2.1", "it is the gateway"),
        ("192.0.2.2", "already has the address"),
        ("192.0.2.3", "is among the allowed_addresses"),
        ("2001:db8::ff:fe00:1", "is derived from another MAC address"),
    ] {
        team.refused(&format!("instance modify --net 0:network=lan,ip={ip} web1"), why);
    }
    team.ok("instance modify --net 0:network=lan,ip=2001:db8::7 web1");
    team.ok("instance start web1");
    for change in ["network=lan,ip=pool", "network=none", "remove"] {
        team.refused(&format!("instance modify --no-hotplug --net 0:{change} web1"), "shut it down first");
    }
    cluster.ok(&format!("{ADD} --project blue --net 0:link=br2,ip=203.0.113.7,spoof_filter=true outside"));
    team.refused("instance modify --net 0:ip=203.0.113.1 outside", "203.0.113.1 is in no network");
}
