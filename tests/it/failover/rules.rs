//! Rules of the mastership that show from outside, each by what goes wrong without it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use super::{
    gate::Gate,
    group::{Group, NODES},
};
use crate::{daemons::damaged_node::rewrite, harness::cluster::wait_for};

/// A guest's state by the node that would run it.
fn is_running(group: &Group, instance: &str) -> bool {
    group.gnt("instance list --no-headers -o name,status").exits(0).stdout.lines().any(|line| {
        let mut words = line.split_whitespace();
        words.next() == Some(instance) && words.next() == Some("running")
    })
}

fn print_time(what: &str, begun: std::time::Instant) {
    eprintln!("{what} after {:?}", begun.elapsed());
}

/// The hook sets that nodes use.
fn sets(group: &Group) -> BTreeSet<String> {
    let listed = group.gnt("node list --live --no-headers -o hook_set").exits(0).stdout;
    listed.lines().map(|set| set.trim().to_owned()).collect()
}

mod labs {
    use super::*;

    /// The master's host freezes in the middle of a job, and wakes up when somebody has undone what the job did.
    #[test]
    fn m1_a_frozen_master_that_wakes_up_starts_no_guest() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [place, _] = group.others(&[master])[..] else { unreachable!("there are three") };
        group
            .gnt(&format!("instance add -t diskless -n node{place} -m 64M -o none --no-start web1"))
            .exits(0);
        let gate = Gate::before(&group, place, "instance-start-pre.d");
        let start = group.begin("instance start web1");
        gate.wait_until_reached();
        group.daemon("pause", master);
        // The frozen master's connection has the answer of this script, too.
        gate.open();
        let next = group.master(&group.others(&[master]));
        start.finish().exits(0);
        assert!(is_running(&group, "web1"));
        group.gnt("instance shutdown web1").exits(0);
        group.daemon("resume", master);
        assert_eq!(group.master(&all), next);
        group.gnt("instance modify -m 96M web1").exits(0);
        assert!(!is_running(&group, "web1"));
        group.gnt("cluster verify").exits(0);
    }

    #[test]
    fn m3_one_nodes_refusal_ends_no_master() {
        let damaged = NODES + 1;
        let group = Group::with_nodes(damaged);
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let healthy = group.others(&[master])[0];
        group
            .gnt(&format!("instance add -t diskless -n node{healthy} -m 64M -o none --no-start web1"))
            .exits(0);
        rewrite(&group.cluster, damaged, "node.json", "epoch_seen", u64::MAX);
        let named = format!("node{damaged}: ENODEEPOCH: has accepted a newer master");
        wait_for("the node is named", || group.gnt("cluster verify").stdout.contains(&named));
        group.gnt("instance modify -m 96M web1").exits(0);
        assert_eq!(group.master(&all), master);
        // Nor the next one.
        group.daemon("kill", master);
        let next = group.master(&group.others(&[master]));
        if next == damaged {
            // A master whose own node refuses it can ask no guard there, and changes nothing.
            group.gnt("instance modify -m 128M web1").exits(1).says(&["has accepted a newer master"]);
            return;
        }
        wait_for("the node is named by the next master", || {
            group.gnt("cluster verify").stdout.contains(&named)
        });
        group.gnt("instance modify -m 128M web1").exits(0);
        assert_eq!(group.master(&group.others(&[master])), next);
    }

    #[test]
    fn m5_a_change_of_master_waits_for_no_job() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [next, other] = group.others(&[master])[..] else { unreachable!("there are three") };
        group
            .gnt(&format!("instance add -t diskless -n node{other} -m 64M -o none --no-start web1"))
            .exits(0);
        let gate = Gate::before(&group, other, "instance-modify-pre.d");
        let modify = group.begin("instance modify -m 96M web1");
        gate.wait_until_reached();
        // Its scripts are asked while there is a master who can listen.
        group.cluster.script(next, "master-failover-pre.d", "50-deny", "exit 1");
        group.cluster.gnt_at(next, "cluster master-failover -f").exits(1).says(&["50-deny"]);
        assert_eq!(group.master(&all), master);
        group.cluster.unscript(next, "master-failover-pre.d", "50-deny");
        group.cluster.gnt_at(next, "cluster master-failover -f").exits(0);
        assert_eq!(group.master(&all), next);
        gate.open();
        modify.finish().exits(0);
    }

    /// A host burns down: its master and its node daemon are gone at once, and nobody says that they are.
    #[test]
    fn m6_a_new_master_takes_jobs_before_it_has_reached_all_nodes() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [_, place] = group.others(&[master])[..] else { unreachable!("there are three") };
        group
            .gnt(&format!("instance add -t diskless -n node{place} -m 64M -o none --no-start web1"))
            .exits(0);
        group.cluster.devcluster(&["pause", &format!("node{master}")]).exits(0);
        group.daemon("pause", master);
        let begun = std::time::Instant::now();
        wait_for("a job is accepted", || group.gnt("instance modify -m 96M web1 --submit").status.success());
        print_time("accepted without the burned host", begun);
        group.cluster.devcluster(&["resume", &format!("node{master}")]).exits(0);
        group.daemon("resume", master);
    }

    /// Each host has a `hooks_source` of its own: on the next master's there may be nothing, or last year's scripts.
    #[test]
    fn m11_a_new_master_keeps_the_clusters_hook_set() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [next, other] = group.others(&[master])[..] else { unreachable!("there are three") };
        for node in [next, other] {
            let config = group.cluster.node_dir(node).join("masterd.toml");
            let text = fs::read_to_string(&config).unwrap();
            let own = text.replace("hooks-source", "hooks-source-of-another-host");
            assert_ne!(own, text);
            fs::write(&config, format!("hooks_on_change = true\n{own}")).unwrap();
            group.daemon("kill", node);
            group.daemon("start", node);
            fs::create_dir_all(group.cluster.dir().join("hooks-source-of-another-host")).unwrap();
        }
        let asked = group.cluster.dir().join("asked");
        let guard = group.cluster.dir().join("hooks-source/cluster-modify-pre.d/50-guard");
        fs::create_dir_all(guard.parent().unwrap()).unwrap();
        fs::write(&guard, format!("#!/bin/sh\nhostname >>'{}'\n", asked.display())).unwrap();
        fs::set_permissions(&guard, fs::Permissions::from_mode(0o755)).unwrap();
        group.master(&all);
        group.gnt("hooks sync").exits(0);
        let set = sets(&group);
        assert_eq!(set.len(), 1);

        group.daemon("kill", master);
        let living = group.others(&[master]);
        let next = group.master(&living);
        // A node that has lost the set gets the same again, though no file of it ever lay in this host's master.
        let [damaged] = group.others(&[master, next])[..] else { unreachable!("there are three") };
        group.cluster.devcluster(&["kill", &format!("node{damaged}")]).exits(0);
        let hooks: PathBuf = group.cluster.node_dir(damaged).join("state/node/hooks");
        fs::remove_dir_all(hooks).unwrap();
        group.cluster.devcluster(&["start", &format!("node{damaged}")]).exits(0);
        wait_for("all nodes have the set", || sets(&group) == set);
    }

    /// The guard of a site is a script on the master's node, which burns down while it is being asked.
    #[test]
    fn m9_the_next_masters_node_is_asked_in_place_of_the_lost_one() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [_, place] = group.others(&[master])[..] else { unreachable!("there are three") };
        group
            .gnt(&format!("instance add -t diskless -n node{place} -m 64M -o none --no-start web1"))
            .exits(0);
        let gate = Gate::before(&group, master, "instance-modify-pre.d");
        let asked = group.cluster.dir().join("asked");
        for node in group.others(&[master]) {
            let guard = format!(
                "[ $GANETI_HOST_NAME = node{place} ] || {{ echo >> '{}'; exit 1; }}",
                asked.display()
            );
            group.cluster.script(node, "instance-modify-pre.d", "50-guard", &guard);
        }
        let modify = group.begin("instance modify -m 96M web1");
        gate.wait_until_reached();
        group.cluster.devcluster(&["kill", &format!("node{master}")]).exits(0);
        group.daemon("kill", master);
        let next = group.master(&group.others(&[master]));
        if next == place {
            // Its own script was heard already: it stands for the lost one, too.
            modify.finish();
        } else {
            modify.finish().exits(1).says(&[&format!("node{next}"), "50-guard"]);
            assert_eq!(fs::read_to_string(&asked).unwrap().lines().count(), 1);
        }
        gate.open();
    }
}
