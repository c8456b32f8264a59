//! Panics in background tasks: the daemon exits, another candidate takes over, and repeats disable the task.

use std::{fs, path::PathBuf};

use crate::{
    harness::{
        ask,
        cluster::{Cluster, run, wait_for},
        python::tests_dir,
        tools::lives,
    },
    web::{checked_metrics, serve},
};

const FAILPOINTS: &str = "MUSTER_TASK_FAILPOINTS";

/// The `master` or the `node` daemon of a host.
struct Daemon<'a> {
    cluster: &'a Cluster,
    kind: &'static str,
    node: u32,
}

impl Daemon<'_> {
    fn name(&self) -> String {
        format!("{}{}", self.kind, self.node).replace("master1", "master")
    }

    fn records(&self) -> PathBuf {
        self.cluster.node_dir(self.node).join("state/tasks").join(self.kind)
    }

    fn arm(&self, task: &str) {
        fs::create_dir_all(self.records()).unwrap();
        fs::write(self.records().join(format!("{task}.panic")), "").unwrap();
    }

    fn await_exit(&self, task: &str) {
        let pid_file = self.cluster.dir().join(format!("{}/{}d.pid", self.name(), self.kind));
        wait_for(&format!("a panic of {task} has ended {}", self.name()), || !lives(&pid_file));
        assert!(self.cluster.log(&self.name()).contains(&format!("because the task {task} panicked")));
    }

    fn start(&self) {
        let mut start = self.cluster.devcluster_command(&["start", &self.name()]);
        start.env(FAILPOINTS, "1");
        run(start).exits(0);
    }

    fn crash(&self, task: &str, times: usize) {
        for _ in 0..times {
            self.arm(task);
            self.await_exit(task);
            self.start();
        }
    }

    fn enable(&self, task: &str) {
        fs::remove_file(self.records().join(format!("{task}.json"))).unwrap();
    }
}

fn three_candidates() -> Cluster {
    Cluster::with_variable(&["--nodes", "3", "--masters", "3"], FAILPOINTS)
}

/// Waits for a master, and returns its node.
fn elected(cluster: &Cluster) -> u32 {
    let is_master = |node: &u32| {
        ask::master(&cluster.node_dir(*node).join("run/master.sock")) == Some(format!("node{node}"))
    };
    let mut found = None;
    wait_for("there is a master", || {
        found = (1..=3).find(is_master);
        found.is_some()
    });
    found.unwrap()
}

fn check_takeover(cluster: &Cluster, task: &str) {
    let master = Daemon { cluster, kind: "master", node: elected(cluster) };
    master.arm(task);
    master.await_exit(task);
    let next = elected(cluster);
    assert_ne!(next, master.node);
    cluster.gnt_at(next, &format!("cluster add-tags {task}")).exits(0);
    master.start();
}

/// Lists the tasks in the metrics whose labels start with `labels`.
fn tasks<'a>(metrics: &'a str, labels: &str) -> Vec<&'a str> {
    let prefix = format!("muster_task_last_pass_age_seconds{{{labels}");
    let lines = metrics.lines().filter(|line| line.starts_with(&prefix));
    let tasks: Vec<_> = lines.map(|line| line.rsplit('"').nth(1).unwrap()).collect();
    assert!(!tasks.is_empty(), "{metrics}");
    tasks
}

#[test]
fn a_panic_in_recovery_causes_a_takeover() {
    check_takeover(&three_candidates(), "recovery");
}

#[test]
fn repeated_panics_disable_a_task_until_its_record_is_removed() {
    let cluster = &Cluster::with_variable(&["--nodes", "1"], FAILPOINTS);
    let [master, node] = ["master", "node"].map(|kind| Daemon { cluster, kind, node: 1 });
    node.crash("upload-expiry", 3);
    // An essential task still runs after its third panic.
    node.crash("freeze-detection", 4);
    master.crash("restarts", 3);
    // It would end the master if the task ran.
    master.arm("restarts");
    cluster.ok("cluster add-tags optional");
    cluster.gnt("cluster verify").exits(1).says(&[
        "ENODETASK",
        "the task restarts of its master daemon is disabled: it panicked 3 times",
        "the task upload-expiry of its node daemon is disabled",
        "tasks/master/restarts.json",
    ]);
    let metrics = checked_metrics(&serve(cluster, ""));
    let disabled =
        metrics.lines().filter_map(|it| it.strip_prefix("muster_task_disabled")?.strip_suffix(" 1"));
    assert_eq!(
        Vec::from_iter(disabled),
        [
            r#"{daemon="master",node="node1",task="restarts"}"#,
            r#"{daemon="node",node="node1",task="upload-expiry"}"#
        ]
    );
    let manual = fs::read_to_string(tests_dir().join("../docs/internals/background-tasks.md")).unwrap();
    for task in tasks(&metrics, "") {
        assert!(manual.contains(&format!("`{task}`")), "the manual does not list {task}");
    }
    node.enable("upload-expiry");
    master.enable("restarts");
    master.await_exit("restarts");
    master.start();

    master.crash("node-reports", 3);
    cluster.gnt("cluster add-tags safeguard").exits(1).says(&["node1 takes no jobs", "node-reports.json"]);
    cluster.gnt("cluster verify").exits(1).says(&["ENODETASK", "node-reports"]);
    master.enable("node-reports");
    cluster.becomes_healthy();
    cluster.ok("cluster add-tags safeguard");
}

mod long {
    use super::*;

    #[test]
    fn a_panic_in_any_task_ends_its_daemon() {
        let cluster = &three_candidates();
        let metrics = checked_metrics(&serve(cluster, ""));
        for task in tasks(&metrics, r#"daemon="master""#) {
            check_takeover(cluster, task);
        }
        for task in tasks(&metrics, r#"daemon="node",node="node1""#) {
            Daemon { cluster, kind: "node", node: 1 }.crash(task, 1);
        }
        let master = elected(cluster);
        let next = Daemon { cluster, kind: "master", node: master % 3 + 1 };
        next.crash("standby-certificate", 1);
        // This task runs only right after an election.
        next.arm("comparison");
        std::thread::scope(|scope| {
            scope.spawn(|| cluster.gnt_at(next.node, "cluster master-failover -f"));
            next.await_exit("comparison");
            assert_ne!(elected(cluster), next.node);
            next.start();
        });
    }
}
