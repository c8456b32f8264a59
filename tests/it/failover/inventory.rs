//! The cookbook's inventory through seeded sequences of jobs, failures of its script and takeovers.

use std::{collections::BTreeSet, fs};

use muster_sim::Random;
use serde_json::Value;

use super::group::{Group, NODES};
use crate::{
    harness::{ask, cluster::wait_for},
    seeds,
    tidy::files::read,
};

const STEPS: u32 = 36;
const KINDS: [&str; 5] = ["create", "remove", "rename", "reconfigure", "move"];

/// Installs the script on the first master alone. It keeps its files in the cluster's directory, and fails while `down` exists.
fn install(group: &Group, node: u32) {
    let shared = format!("cd {}; [ ! -e down ]; sleep 0.2", group.cluster.dir().display());
    let script = read("deploy/examples/hooks/80-inventory").replace(r#"cd "${0%/*/*}""#, &shared);
    for kind in KINDS {
        group.cluster.script(node, &format!("effect-{kind}-post.d"), "80-inventory", &script);
    }
    wait_for("the copies", || {
        let listed = group.gnt("hooks list --no-headers").stdout;
        listed.lines().filter(|line| line.contains("80-inventory")).count() >= KINDS.len() * 3
    });
}

/// Returns a command. It may be refused, since names come and go.
fn command(random: &mut Random) -> String {
    let [name, other] = [(); 2].map(|()| format!("vm{}", random.below(5)));
    let (node, address) = (random.range(1, u64::from(NODES)), random.range(1, 250));
    match random.below(7) {
        0..=2 => {
            format!("instance add -t diskless -o none --no-start -n node{node} --ip 192.0.2.{address} {name}")
        }
        3 => format!("instance rename {name} {other}"),
        4 => format!("instance modify --ip 192.0.2.{address} {name}"),
        5 => format!("instance move -f -n node{node} {name}"),
        _ => format!("instance remove -f {name}"),
    }
}

/// Waits for all jobs and post runs, and repeats the failed ones as the manual says.
fn settle(group: &Group, master: u32) {
    let socket = &group.sockets()[usize::try_from(master).unwrap() - 1];
    wait_for("the jobs", || ask::jobs(socket).iter().all(ask::is_ended));
    wait_for("the post runs", || !group.gnt("hooks post list -o state").exits(0).stdout.contains("waiting"));
    group.gnt("hooks post repeat --force").exits(0);
    assert_eq!(group.gnt("hooks post list --no-headers").exits(0).stdout, "");
}

fn run(seed: u64, repeats: bool) {
    let (group, mut random) = (Group::up(), Random::new(seed));
    let all = Vec::from_iter(1..=NODES);
    let mut master = group.master(&all);
    install(&group, master);
    for kind in KINDS.iter().filter(|_| repeats) {
        group.gnt(&format!("hooks policy set effect-{kind}-post.d redeliver=on")).exits(0);
    }
    for number in 0..3 {
        group
            .gnt(&format!("instance add -t diskless -o none --no-start --ip 198.51.100.1{number} vm{number}"))
            .exits(0);
    }
    let down = group.cluster.dir().join("down");
    for step in 1..=STEPS {
        let _accepted = group.gnt(&format!("{} --submit", command(&mut random)));
        if random.permille(200) {
            fs::remove_file(&down).or_else(|_| fs::write(&down, "")).unwrap();
        }
        if step % 12 == 0 {
            // The whole host dies every other time.
            let node = Vec::from_iter(random.permille(500).then(|| format!("node{master}")));
            group.daemon("kill", master);
            node.iter().for_each(|name| drop(group.cluster.devcluster(&["kill", name]).exits(0)));
            group.master(&group.others(&[master]));
            node.iter().for_each(|name| drop(group.cluster.devcluster(&["start", name]).exits(0)));
            group.daemon("start", master);
            master = group.master(&all);
        }
    }
    let _was_down = fs::remove_file(&down);
    settle(&group, master);

    let text = fs::read_to_string(group.cluster.dir().join("inventory.json")).unwrap();
    let inventory: Value = serde_json::from_str(&text).unwrap();
    let entries = inventory.as_object().unwrap().iter().filter(|(_, it)| !it["name"].is_null());
    let recorded = BTreeSet::from_iter(entries.map(|(uuid, it)| {
        [
            uuid.as_str(),
            it["name"].as_str().unwrap(),
            it["node"].as_str().unwrap(),
            it["addresses"][0].as_str().unwrap(),
        ]
        .join(" ")
    }));
    let instances = ask::instances(&group.sockets()[usize::try_from(master).unwrap() - 1]);
    let real =
        instances.iter().map(|it| format!("{} {} {} {}", it.uuid, it.name, it.primary, it.nics[0].ip()));
    assert_eq!(recorded, BTreeSet::from_iter(real), "seed {seed}");
    assert!(inventory.as_object().unwrap().len() >= 3, "seed {seed}: {text}");
}

#[test]
fn the_inventory_equals_the_cluster_once_failed_runs_are_repeated() {
    seeds::halves(1, 2).into_iter().flatten().for_each(|seed| run(seed, false));
}

#[test]
fn the_inventory_equals_the_cluster_with_redelivery() {
    seeds::halves(101, 2).into_iter().flatten().for_each(|seed| run(seed, true));
}
