//! The master's host is cut off from others: from all, from the other candidates, from half of the nodes.

use std::time::Instant;

use super::{
    hosts::{Asked, Hosts, others, took},
    witness::{Hold, guests, ran_once, runs, wait_for_run},
};
use crate::harness::tools::not_run;

/// Hosts 4 and 5 are no candidates.
const HOSTS: u32 = 5;

/// What has effect on a node, asked of a candidate that should not have any: a guest is started, a command is run.
struct Attempts {
    reason: &'static str,
    node: u32,
    asked: Vec<Asked>,
}

impl Attempts {
    fn begin(hosts: &Hosts, at: u32, node: u32, reason: &'static str) -> Self {
        let file = hosts.cluster.dir().join(reason);
        let lines = [
            format!("instance start --reason {reason} web{node}"),
            format!("cluster command -n node{node} /usr/bin/touch {}", file.display()),
            "instance list".to_owned(),
        ];
        let asked = lines.iter().map(|line| hosts.begin(&[at], line)).collect();
        Attempts { reason, node, asked }
    }

    /// All have been answered, and had no effect.
    #[track_caller]
    fn fail(self, hosts: &Hosts) {
        let Attempts { reason, node, asked } = self;
        for (number, one) in asked.into_iter().enumerate() {
            // The list may show what was known.
            if number < 2 {
                one.fails()
            } else {
                one.finish()
            };
        }
        assert_eq!(runs(&hosts.cluster, reason), []);
        assert!(!hosts.cluster.dir().join(reason).exists(), "a command ran on node{node}");
        assert_eq!(guests(&hosts.cluster, node), Vec::<String>::new());
    }
}

/// Somebody else becomes the master and goes on; the old one has no effect, not even on its own host.
fn from_all(hosts: &Hosts) {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    hosts.network.unplug(old);
    let since = Instant::now();
    let attempts = Attempts::begin(hosts, old, old, "alone");
    let new = hosts.master(&rest);
    took("another one is the master", since);
    hosts.gnt(&rest, "instance start --reason together web4").exits(0);
    took("a guest was started by it", since);
    assert!(runs(&hosts.cluster, "together").iter().all(|run| run.master == format!("node{new}")));
    attempts.fail(hosts);
    let since = Instant::now();
    hosts.network.plug(old);
    assert_eq!(hosts.master(&others(&[])), new);
    took("all agree", since);
    assert_eq!(runs(&hosts.cluster, "alone"), []);
    assert_eq!(guests(&hosts.cluster, old), Vec::<String>::new());
    hosts.gnt(&[old], "instance shutdown web4").exits(0);
}

/// Both masters reach hosts 4 and 5, which obey the new one. A job that was under way there goes on.
fn from_the_candidates(hosts: &Hosts) {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    let hold = Hold::before(&hosts.cluster, "across");
    let start = hosts.begin(&rest, "instance start --reason across web4");
    wait_for_run(&hosts.cluster, "across");
    hosts.network.cut(&[old], &rest);
    let since = Instant::now();
    let new = hosts.master(&rest);
    took("another one is the master", since);
    hosts.gnt(&rest, "instance modify -m 96M --reason together web5").exits(0);
    let attempts = Attempts::begin(hosts, old, 5, "aside");
    drop(hold);
    start.finish().exits(0);
    attempts.fail(hosts);
    ran_once(&hosts.cluster, "across");
    assert_eq!(guests(&hosts.cluster, 4), ["web4"]);
    hosts.gnt(&rest, "instance shutdown web4").exits(0);
    let since = Instant::now();
    hosts.network.heal(&[old], &rest);
    assert_eq!(hosts.master(&others(&[])), new);
    took("all agree", since);
    assert_eq!(guests(&hosts.cluster, 4), Vec::<String>::new());
    assert_eq!(runs(&hosts.cluster, "aside"), []);
}

/// It stays the master. What it began on a host that it does not reach is done when that is back, or it says that it could not.
fn from_nodes_only(hosts: &Hosts) {
    let master = hosts.master(&others(&[]));
    hosts.network.cut(&[master], &[4, 5]);
    let start = hosts.begin(&others(&[]), "instance start --reason unreached web4");
    hosts.gnt(&others(&[]), &format!("instance modify -m 80M --reason near web{master}")).exits(0);
    assert_eq!(guests(&hosts.cluster, 4), Vec::<String>::new());
    hosts.network.heal(&[master], &[4, 5]);
    let start = start.finish();
    if !start.status.success() {
        start.says(&["node4"]);
        hosts.settle();
        hosts.gnt(&others(&[]), "instance start --reason reached web4").exits(0);
    }
    assert_eq!(guests(&hosts.cluster, 4), ["web4"]);
    hosts.gnt(&others(&[]), "instance shutdown web4").exits(0);
    assert_eq!(hosts.master(&others(&[])), master);
}

/// The other candidate is enough. The one that is cut off makes no master of itself, and does not end the term when it is back.
fn from_one_candidate_and_a_node(hosts: &Hosts) {
    let master = hosts.master(&others(&[]));
    let [near, far] = others(&[master])[..] else { unreachable!("there are three") };
    hosts.network.cut(&[master], &[far, 4]);
    let alone = hosts.begin(&[far], "instance list");
    hosts.gnt(&[master, near], &format!("instance modify -m 88M --reason halves web{near}")).exits(0);
    alone.fails();
    assert_eq!(hosts.master(&[master, near]), master);
    hosts.network.heal(&[master], &[far, 4]);
    assert_eq!(hosts.master(&others(&[])), master);
    hosts.gnt(&[far], "instance list --no-headers -o name,memory").exits(0).says(&["88M"]);
}

mod labs {
    use super::*;

    #[test]
    fn a_master_that_is_cut_off_has_no_effect() {
        let Some(hosts) = Hosts::up(HOSTS) else {
            return not_run("hosts that are cut off: this needs root, `ip`, network namespaces and bridges");
        };
        from_all(&hosts);
        from_the_candidates(&hosts);
        from_nodes_only(&hosts);
        from_one_candidate_and_a_node(&hosts);
        hosts.settle();
    }
}
