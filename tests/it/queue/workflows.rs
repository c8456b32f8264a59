//! Parent jobs that run other jobs, whatever becomes of their client.

use std::{fs, path::PathBuf};

use muster_proto::v1::JobStatus;
use serde_json::Value;

use crate::{
    harness::cluster::{Cluster, wait_for},
    web::{job_of, send, serve},
};

/// A global pre hook that holds some operations.
pub(crate) struct Gate(PathBuf);

impl Gate {
    /// Holds the jobs whose `OP_ID` matches a shell pattern.
    pub(crate) fn close(cluster: &Cluster, pattern: &str) -> Self {
        let file = cluster.dir().join("gate");
        fs::write(&file, "").unwrap();
        let body =
            format!("case $GANETI_OP_ID in {pattern}) while [ -e {file:?} ]; do sleep 0.05; done; esac");
        cluster.script(1, "global-pre.d", "10-gate", &body);
        Gate(file)
    }

    pub(crate) fn open(self) {
        fs::remove_file(self.0).unwrap();
    }
}

/// Kills a command once its first job exists, and returns that job's ID.
pub(crate) fn kill_after_submission(cluster: &Cluster, args: &[&str]) -> u64 {
    let before = cluster.last_job().id;
    let mut client = cluster.gnt_command(args).spawn().unwrap();
    wait_for("the submission", || cluster.last_job().id > before);
    client.kill().unwrap();
    client.wait().unwrap();
    before + 1
}

#[test]
fn a_nodes_failover_reports_its_children_and_outlives_its_client() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t file -n node2 -s 1M -o none a");
    cluster.ok("instance add -t mirror -n node2:node1 -s 1M -o none b");
    let checked = cluster.gnt("node failover --dry-run --json node2").exits(1).stdout;
    let checked: Vec<Value> = serde_json::from_str(&checked).unwrap();
    assert_eq!(Vec::from_iter(checked.iter().map(|job| &job["status"])), ["error", "success"]);
    assert_eq!(cluster.instance("b").primary, "node2");

    let gate = Gate::close(&cluster, "OP_NODE_FAILOVER");
    let parent = kill_after_submission(&cluster, &["node", "failover", "-f", "node2"]);
    let waiting = cluster.submit(&format!("node failover -f --depend {parent} node2"));
    assert_eq!(cluster.job(waiting).summary, "NODE_FAILOVER(node2)");
    gate.open();
    cluster.gnt(&format!("job watch {parent}")).exits(1).says(&["(failover of a)", "ended: success"]);
    assert_eq!(cluster.instance("b").primary, "node1");

    let child = cluster.submit("node failover -f node1");
    assert_eq!(cluster.job_end(child).summary, "INSTANCE_FAILOVER(b)");
}

#[test]
fn a_reinstallation_is_canceled_by_its_id_and_outlives_the_web_server() {
    let cluster = Cluster::up(1);
    cluster.os(1, "noop", "exit 0");
    cluster.ok("instance add -t file -s 16M -n node1 -o noop web1");
    let (web, serial) = (serve(&cluster, ""), cluster.info().serial);
    let gate = Gate::close(&cluster, "OP_INSTANCE_SHUTDOWN");
    let reinstall = || send(&web, "POST", "/2/instances/web1/reinstall", &Value::Null);
    let answer = reinstall();
    let parent: u64 = answer.1.parse().unwrap();
    wait_for("the children", || !cluster.job(parent).child_jobs.is_empty());
    let check = cluster.job_end(cluster.job(parent).child_jobs[0]).id;
    wait_for("the refusal", || {
        cluster.gnt(&format!("job archive {check}")).exits(1).stderr.contains("part of")
    });
    assert_eq!(send(&web, "DELETE", &format!("/2/jobs/{parent}"), &Value::Null).0, 200);
    assert_eq!(job_of(&cluster, &answer).status(), JobStatus::Canceled);
    assert_eq!(cluster.info().serial, serial);

    let answer = reinstall();
    drop(web);
    gate.open();
    let parent = job_of(&cluster, &answer);
    assert_eq!(parent.status(), JobStatus::Success);
    let committed = Vec::from_iter(parent.child_jobs.iter().map(|id| cluster.job(*id).committed));
    assert_eq!(committed, [false, false, true, true, true]);
    assert!(cluster.instance("web1").admin_up);
}
