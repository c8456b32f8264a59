//! X10, and the rules R1, R3 and R8 on many nodes: 1,000 with `MUSTER_TEST_LONG`.

use std::collections::BTreeSet;

use muster_proto::v1;

use super::{lines, open_gate, runs, waiting_script};
use crate::harness::{
    ask::warnings,
    cluster::{Cluster, wait_for},
    retry::Masters,
};

const PRE: &str = "node-remove-pre.d";

#[test]
fn x10_identical_output_of_many_nodes_is_shown_once() {
    let cluster = Cluster::with(&["--nodes", "8", "--hooks-only"]);
    for node in 1..=6 {
        // Together they exceed the output that a job keeps.
        cluster.script(
            node,
            PRE,
            "10-rack",
            "echo the rack is full; yes | head -c 60000 | tr -d '\\n'; exit 3",
        );
    }
    cluster.script(7, PRE, "10-rack", "echo the rack is on fire; exit 3");
    let denied = cluster.gnt("node remove node8").exits(1);
    let info = cluster.ok(&format!("job info {}", cluster.last_job().id));
    for output in [denied, info] {
        let output = output.says(&["node[1-6]", "the rack is full", "node7", "the rack is on fire"]);
        output.does_not_say("node3");
    }
    let history = cluster.ok("hooks history --no-headers --script 10-rack");
    assert_eq!(history.stdout.lines().count(), 7, "{history}");
}

mod long {
    use super::*;

    #[test]
    fn r1_r3_r8_a_denial_ten_dead_nodes_and_a_takeover_in_a_large_cluster() {
        let is_long = std::env::var_os("MUSTER_TEST_LONG").is_some();
        let nodes: u32 = if is_long { 1000 } else { 30 };
        let args = ["--nodes", &nodes.to_string(), "--masters", "3", "--hooks-only"];
        let cluster = if is_long { Cluster::large(&args) } else { Cluster::with(&args) };
        let note =
            format!("echo $GANETI_JOB_ID $GANETI_HOST_NAME >>{}/ran; echo fine", cluster.dir().display());
        (1..=nodes).for_each(|node| cluster.script(node, PRE, "10-note", &note));
        let ran = |job: u64| -> Vec<String> {
            let all = lines(&cluster, "ran");
            all.iter().filter_map(|line| line.strip_prefix(&format!("{job} "))).map(str::to_owned).collect()
        };
        let names = |numbers: &mut dyn Iterator<Item = u32>| {
            numbers.map(|node| format!("node{node}")).collect::<BTreeSet<_>>()
        };
        let ran_once_on = |job: u64, expected: BTreeSet<String>| {
            assert_eq!(ran(job).len(), expected.len());
            assert_eq!(BTreeSet::from_iter(ran(job)), expected);
        };

        let denier = nodes - 7;
        cluster.script(denier, PRE, "20-no", "echo this rack needs it; exit 1");
        let denied = cluster.gnt(&format!("node remove node{nodes}")).exits(1);
        assert!(denied.stderr.lines().count() < 10, "{denied}");
        denied.says(&[&format!("node{denier}"), "20-no", "this rack needs it"]);
        ran_once_on(cluster.last_job().id, names(&mut (1..nodes)));
        cluster.unscript(denier, PRE, "20-no");

        let dead: Vec<u32> = (0..10).map(|number| 4 + number * (nodes - 10) / 10).collect();
        dead.iter().for_each(|node| drop(cluster.devcluster(&["kill", &format!("node{node}")]).exits(0)));
        cluster.ok(&format!("node remove node{nodes}"));
        let job = cluster.job(cluster.last_job().id);
        let told = warnings(&job).join(" ");
        let words = told.split(|character: char| !character.is_ascii_alphanumeric());
        let named =
            words.filter(|word| word.strip_prefix("node").is_some_and(|rest| rest.parse::<u32>().is_ok()));
        assert_eq!(
            named.map(str::to_owned).collect::<BTreeSet<_>>(),
            names(&mut dead.iter().copied()),
            "{told}"
        );
        ran_once_on(job.id, names(&mut (1..nodes).filter(|node| !dead.contains(node))));

        cluster.script(3, PRE, "20-wait", &waiting_script(&cluster, "fan-out"));
        let id = cluster.submit(&format!("node remove node{}", nodes - 1));
        runs(&cluster, "fan-out");
        cluster.devcluster(&["kill", "master"]).exits(0);
        wait_for("a new master", || {
            cluster.gnt_at(2, "cluster getmaster").stdout.trim().ends_with(['2', '3'])
        });
        open_gate(&cluster, "fan-out");
        let job = Masters::new([2, 3].map(|node| cluster.node_dir(node).join("run/master.sock"))).follow(id);
        assert_eq!(job.status(), v1::JobStatus::Success, "{:?}", job.error);
        ran_once_on(id, names(&mut (1..nodes - 1).filter(|node| !dead.contains(node))));
        let listed = cluster.gnt_at(2, "node list --no-headers -o name").exits(0);
        assert_eq!(listed.stdout.lines().count(), usize::try_from(nodes - 2).unwrap());
    }
}
