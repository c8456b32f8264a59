//! Too few candidates are left to decide anything, or one of them has forgotten what it knew.

use std::fs;
use std::time::{Duration, Instant};

use super::{
    hosts::{Hosts, daemon, others, soon, took},
    witness::{guests, runs},
};
use crate::harness::{cluster::wait_until, tools::not_run};

/// Several elections would be over by then.
const ELECTIONS: Duration = Duration::from_secs(5);

fn memory(hosts: &Hosts, instance: &str) -> String {
    let line = format!("instance list --no-headers -o name,memory {instance}");
    let list = hosts.gnt(&others(&[]), &line).exits(0).stdout;
    list.split_whitespace().last().unwrap().to_owned()
}

fn a_majority_is_lost_and_comes_back(hosts: &Hosts) {
    let master = hosts.master(&others(&[]));
    let rest = others(&[master]);
    hosts.gnt(&others(&[]), "instance modify -m 71M web1").exits(0);
    for host in &rest {
        hosts.network.unplug(*host);
    }
    let file = hosts.cluster.dir().join("meanwhile");
    let change = |host: u32| format!("instance modify -m 99M --reason meanwhile web{host}");
    let command = format!("cluster command /usr/bin/touch {}", file.display());
    // These go on trying.
    let waiting: Vec<_> = rest.iter().map(|host| hosts.begin(&[*host], &change(*host))).collect();
    let refused = [hosts.begin(&[master], &change(master)), hosts.begin(&[master], &command)];
    let lists = rest
        .iter()
        .flat_map(|host| [command.as_str(), "instance list"].map(|line| hosts.begin(&[*host], line)));
    for asked in lists.collect::<Vec<_>>() {
        asked.fails();
    }
    let missing: Vec<String> = rest.iter().map(|host| format!("node{host}")).collect();
    let missing: Vec<&str> = missing.iter().map(String::as_str).collect();
    for asked in refused {
        asked.fails().says(&missing);
    }
    assert!(!file.exists(), "a command ran without a majority");
    assert_eq!(runs(&hosts.cluster, "meanwhile"), []);

    // One of them is enough.
    let since = Instant::now();
    hosts.network.plug(rest[0]);
    soon("a job is taken", || {
        hosts
            .gnt(&[master, rest[0]], "instance start --reason afterwards web1")
            .status
            .success()
            .then_some(())
    });
    took("a guest was started after the majority was back", since);
    hosts.network.plug(rest[1]);
    hosts.master(&others(&[]));
    took("all agree", since);
    for asked in waiting {
        asked.finish().exits(0);
    }
    // What was not answered may have been done all the same.
    assert!(["71M", "99M"].contains(&memory(hosts, "web1").as_str()));
    assert_eq!(guests(&hosts.cluster, 1), ["web1"]);
    hosts.gnt(&others(&[]), "instance shutdown web1").exits(0);
}

/// The second copy of an answered commit is lost with its disk, and the first one's host is cut off. The only candidate with a copy
/// lacks the commit: one that has none must not make it the master.
fn a_wiped_candidate_makes_no_master_that_lacks_commits(hosts: &Hosts) {
    let master = hosts.master(&others(&[]));
    let [behind, wiped] = others(&[master])[..] else { unreachable!("there are three") };
    hosts.network.cut(&[behind], &[master, wiped]);
    hosts.gnt(&[master], "instance modify -m 72M web1").exits(0);
    hosts.cluster.devcluster(&["kill", &daemon(wiped)]).exits(0);
    hosts.network.unplug(master);
    fs::remove_dir_all(hosts.cluster.node_dir(wiped).join("state/master")).unwrap();
    hosts.cluster.devcluster(&["start", &daemon(wiped)]).exits(0);
    hosts.network.heal(&[behind], &[master, wiped]);
    let is_elected = |host: u32| hosts.gnt(&[host], "cluster getmaster").status.success();
    assert!(
        !wait_until(ELECTIONS, || is_elected(behind) || is_elected(wiped)),
        "a candidate without the commit was elected"
    );

    hosts.network.plug(master);
    hosts.master(&[master, behind]);
    assert_eq!(memory(hosts, "web1"), "72M");
    // An admin gives it a copy: then it counts again. For a moment the master may not know that it has a majority.
    let add = format!("node modify --master-candidate yes node{wiped}");
    soon("the candidate is added", || hosts.gnt(&[master], &add).status.success().then_some(()));
    let master = hosts.master(&others(&[]));
    hosts.network.unplug(master);
    hosts.master(&others(&[master]));
    assert_eq!(memory(hosts, "web1"), "72M");
    hosts.network.plug(master);
    hosts.master(&others(&[]));
}

mod labs {
    use super::*;

    #[test]
    fn what_was_answered_outlasts_a_lost_majority_and_a_lost_disk() {
        let Some(hosts) = Hosts::up(3) else {
            return not_run(
                "a majority that is cut off: this needs root, `ip`, network namespaces and bridges",
            );
        };
        a_majority_is_lost_and_comes_back(&hosts);
        a_wiped_candidate_makes_no_master_that_lacks_commits(&hosts);
    }
}
