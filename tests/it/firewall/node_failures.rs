//! The firewall when nft fails, the ruleset is flushed, a daemon is down, or a device is wired otherwise.

use std::{fs, os::unix::fs::PermissionsExt};

use super::{
    Mode,
    lab::{ADD, Lab},
    packets::Kind,
    quoted,
};
use crate::{
    harness::{
        cluster::{run, wait_for, wrapped},
        guests::{folder, isolated_cluster, monitor, qmp},
    },
    network::{BREAK_NFT, REPAIR_NFT, control, entering},
};

/// Gives g1 a group that allows port 22, after its start.
fn filtered() -> Option<Lab> {
    let lab = Lab::new(Mode::Routed)?;
    lab.ok("firewall add ssh --rule 'in tcp/22 from any' --rule 'out any to any'");
    lab.ok("instance modify --net 0:security_groups=ssh g1");
    Some(lab)
}

#[track_caller]
fn is_filtered(lab: &Lab) {
    assert!(lab.reaches(2, 1, 22) && !lab.reaches(2, 1, 23));
    assert!(!lab.passes(1, 3, &lab.packet(4, 3, Kind::Udp, 9)), "it can spoof");
}

fn problems(lab: &Lab) -> String {
    lab.cluster.gnt("cluster verify").stdout
}

#[test]
fn the_rules_outlast_a_flush_and_return_after_the_gap() {
    let Some(lab) = filtered() else { return };
    let record = folder(&lab.cluster, 1, "g1").join("guest.json");
    let rules = || lab.on_node("nft list ruleset").matches("dport 22").count();
    for flush in ["nft flush table inet muster-firewall-node1", "nft flush ruleset"] {
        lab.on_node(flush);
        is_filtered(&lab);
        wait_for("both tables have the rule again", || rules() == 2);
    }
    lab.on_node(
        "nft 'table inet site { chain input { type filter hook input priority 0; tcp dport 7 drop; }; }'",
    );
    let site = || lab.on_node("nft --handle list table inet site");
    let before = site();

    control(&lab.cluster, "kill", "node1");
    wait_for("the owned table ends with its daemon", || rules() == 1);
    is_filtered(&lab);
    control(&lab.cluster, "start", "node1");
    wait_for("the daemon has its table again", || rules() == 2);
    is_filtered(&lab);
    assert_eq!(site(), before);

    // This is the gap that the manual states. The daemon closes it without a master.
    control(&lab.cluster, "kill", "node1");
    wait_for("the owned table ends with its daemon", || rules() == 1);
    lab.on_node("nft flush ruleset");
    assert!(lab.reaches(2, 1, 23));
    control(&lab.cluster, "pause", "master");
    control(&lab.cluster, "start", "node1");
    wait_for("the rules return", || rules() == 2);
    is_filtered(&lab);

    control(&lab.cluster, "kill", "node1");
    fs::write(record, "{").unwrap();
    control(&lab.cluster, "start", "node1");
    assert!(!lab.reaches(2, 1, 23) && lab.reaches(2, 3, 23));
    assert!(lab.cluster.log("node1").contains("disconnected a filtered device"));
}

/// An upgrade leaves the persistent table of the previous release, whose chains have the same names.
#[test]
fn a_daemon_replaces_the_rules_that_its_predecessor_left() {
    let Some(lab) = filtered() else { return };
    control(&lab.cluster, "kill", "node1");
    lab.on_node("nft insert rule inet muster-firewall-node1 new-sent ct state new drop");
    assert!(!lab.reaches(2, 1, 22));
    control(&lab.cluster, "start", "node1");
    wait_for("the old rule is gone", || lab.reaches(2, 1, 22));
    is_filtered(&lab);
}

#[test]
fn a_failed_or_missed_update_keeps_the_old_rules_and_is_a_problem() {
    let Some(lab) = filtered() else { return };
    let open = "firewall modify --add-rule 'in tcp/23 from any' ssh";
    lab.on_node(BREAK_NFT);
    let daemon = fs::read_to_string(lab.cluster.node_dir(1).join("noded.pid")).unwrap();
    lab.on_node(&format!("pkill --parent {} --exact nft", daemon.trim()));
    quoted(&lab.cluster, open).exits(1).says(&[
        "node1 has missed an update",
        "`nft`",
        "the master will retry",
    ]);
    is_filtered(&lab);
    assert!(problems(&lab).contains("node1: ENODEFIREWALL"));
    lab.cluster.ok("firewall explain g2 g1 tcp/23").says(&["may enforce other rules"]);
    lab.on_node(REPAIR_NFT);
    wait_for("the master retries", || lab.reaches(2, 1, 23) && !problems(&lab).contains("ENODEFIREWALL"));

    control(&lab.cluster, "kill", "node1");
    quoted(&lab.cluster, "firewall modify --remove-rule 'in tcp/23 from any' ssh")
        .exits(1)
        .says(&["node1 has missed an update"]);
    assert!(lab.reaches(2, 1, 23) && problems(&lab).contains("node1: ENODEFIREWALL"));
    control(&lab.cluster, "start", "node1");
    wait_for("the node catches up", || !lab.reaches(2, 1, 23) && !problems(&lab).contains("ENODEFIREWALL"));

    // A daemon that has lost its policy leaves the tables alone until it has one again.
    control(&lab.cluster, "kill", "node1");
    control(&lab.cluster, "pause", "master");
    fs::write(lab.cluster.node_dir(1).join("state/node/firewall-policy"), "").unwrap();
    control(&lab.cluster, "start", "node1");
    is_filtered(&lab);
    control(&lab.cluster, "resume", "master");
    lab.ok(open);
    assert!(lab.reaches(2, 1, 23) && !lab.reaches(2, 1, 24));
}

#[test]
fn a_hotplugged_nic_is_filtered_and_one_that_stays_behind_is_closed() {
    let Some(lab) = filtered() else { return };
    lab.ok("network add --network 198.51.100.0/24 open");
    lab.ok("network connect -N mode=routed open default");
    quoted(&lab.cluster, "instance modify --no-hotplug --net 0:network=open,ip=pool,security_groups=none g1")
        .exits(0)
        .says(&["passes no traffic until its next start"]);
    let is_closed = || assert!(!lab.reaches(2, 1, 22) && !lab.reaches(2, 1, 23) && !lab.reaches(1, 2, 80));
    is_closed();
    control(&lab.cluster, "kill", "node1");
    control(&lab.cluster, "start", "node1");
    is_closed();

    // The site's script connects the device, so the rules must name it by then.
    let script = "nft list chain inet muster-firewall-node1 cluster-received | grep $INTERFACE";
    set_tap_script(&lab.cluster, script);
    qmp(&monitor(&lab.cluster, 1, "g2"), "cont", serde_json::json!({})).unwrap();
    lab.ok("instance modify --hotplug --net add:network=lan,ip=pool,security_groups=ssh g2");
    lab.ok(&format!("{ADD} --net 0:network=lan,ip=pool,security_groups=ssh g5"));
    lab.cluster.gnt(&format!("{ADD} --net 0:network=lan,ip=pool g6")).exits(1).says(&["tap-script"]);

    // In a bridge or in Open vSwitch, a routed NIC's packets would pass none of its chains.
    set_tap_script(&lab.cluster, "ip link set $INTERFACE master br0 up");
    let add = format!("{ADD} --net 0:network=lan,ip=pool");
    lab.cluster
        .gnt(&format!("{add},security_groups=ssh g7"))
        .exits(1)
        .says(&["security groups cannot filter tap"]);
    lab.ok(&format!("{add} g8"));
    lab.cluster
        .gnt("instance modify --net 0:security_groups=ssh g8")
        .exits(1)
        .says(&["security groups cannot filter tap"]);
    assert!(problems(&lab).contains("node1: ENODEFIREWALL"));
}

fn set_tap_script(cluster: &crate::harness::cluster::Cluster, body: &str) {
    let (script, config) = (cluster.dir().join("tap-script"), cluster.node_dir(1).join("noded.toml"));
    let is_new = !script.exists();
    fs::write(&script, format!("#!/bin/sh -e\n{body}\n")).unwrap();
    if is_new {
        fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
        fs::write(&config, fs::read_to_string(&config).unwrap() + &format!("tap_script = {script:?}\n"))
            .unwrap();
        control(cluster, "kill", "node1");
        control(cluster, "start", "node1");
    }
}

#[test]
fn a_node_that_cannot_enforce_groups_gets_no_member() {
    if !Mode::Routed.can_run() {
        return;
    }
    let cluster = isolated_cluster(2, "true");
    cluster.ok("cluster modify -N mode=routed");
    // Only node2 lacks nft: its daemon starts in a mount namespace of its own.
    control(&cluster, "kill", "node2");
    let mut without_nft = entering(&cluster);
    without_nft.args(["unshare", "--mount", "sh", "-ec", &format!("{BREAK_NFT}; exec \"$@\""), "sh"]);
    run(wrapped(without_nft, &cluster.devcluster_command(&["start", "node2"]))).exits(0);
    cluster.ok("firewall add shut");
    let add = |name: &str, flags: &str| {
        cluster.gnt(&format!("instance add -t diskless -m 64M -o none {flags} {name}"))
    };
    for guest in 1..=3 {
        let name = format!("g{guest}");
        add(&name, &format!("--net 0:ip=192.0.2.{guest},security_groups=shut")).exits(0);
        assert_eq!(cluster.instance(&name).primary, "node1");
    }
    let why = ["node2", "cannot enforce security groups"];
    add("g4", "-n node2 --net 0:ip=192.0.2.4,security_groups=shut").exits(1).says(&why);
    cluster.gnt("instance migrate -f -n node2 g1").exits(1).says(&why);
    add("g4", "-n node2 --net 0:ip=192.0.2.4").exits(0);
    cluster.gnt("instance modify --net 0:security_groups=shut g4").exits(1).says(&why);
    assert!(!cluster.gnt("cluster verify").stdout.contains("ENODEFIREWALL"));
}
