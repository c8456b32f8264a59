//! `instance-console-pre.d`.

use std::fs;

use super::{EMPTY_LOG, Holder};
use crate::harness::cluster::Cluster;

const DIRECTORY: &str = "instance-console-pre.d";
const LOG: &str = "instance console --log web1";

fn cluster_with_guest() -> Cluster {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node2 -o none --tags blue web1");
    cluster
}

#[test]
fn a1_console_hooks_run_on_master_and_primary_after_the_grants_and_without_a_job() {
    let cluster = cluster_with_guest();
    let (alice, seen) = (Holder::alice(&cluster), cluster.dir().join("seen"));
    let body = format!(
        "echo $GANETI_HOST_NAME $GANETI_CONSOLE_KIND $GANETI_CALLER_NAME $GANETI_CALLER_ROLE $GANETI_PROJECT \
         $GANETI_INSTANCE_TAGS >>{}",
        seen.display()
    );
    (1..=2).for_each(|node| cluster.script(node, DIRECTORY, "10-record", &body));
    alice.gnt(LOG).exits(1);
    assert!(!seen.exists());
    cluster.ok("instance modify --project shop web1");
    cluster.ok("cluster queue drain");
    alice.gnt(LOG).says(EMPTY_LOG);
    let seen = fs::read_to_string(seen).unwrap();
    let mut lines = Vec::from_iter(seen.lines());
    lines.sort_unstable();
    assert_eq!(lines, ["node1 log alice/ci operator shop blue", "node2 log alice/ci operator shop blue"]);
}

#[test]
fn a2_a_console_denial_names_node_script_and_output_and_follows_the_policy() {
    let cluster = cluster_with_guest();
    cluster.script(2, DIRECTORY, "10-no", "echo no $GANETI_CONSOLE_KIND today; seq 20000; exit 40");
    cluster.gnt(LOG).exits(1).says(&["node2: 10-no: exit code 40: no log today"]);
    cluster.gnt("instance console web1").exits(1).says(&["no console today"]);
    cluster.ok(&format!("hooks policy set {DIRECTORY} exit_codes=graded"));
    cluster.gnt(LOG).says(EMPTY_LOG);
    cluster.ok("cluster audit --result refused").says(&["no log today"]);
    cluster.gnt(&format!("hooks policy set {DIRECTORY} defer=on")).exits(1);
    cluster.script(2, DIRECTORY, "10-no", "exec sleep 60");
    cluster.ok(&format!("hooks policy set {DIRECTORY} kill_limit=200ms"));
    cluster.gnt(LOG).exits(1).says(&["timed out"]);
}

#[test]
fn consoles_screens_and_logs_pass_their_reason_to_hooks_and_the_audit_trail() {
    let cluster = cluster_with_guest();
    cluster.script(2, DIRECTORY, "10-no", "echo $GANETI_CONSOLE_KIND for $GANETI_JOB_REASON; exit 1");
    for (flag, kind) in [("", "console"), ("--vnc ", "screen"), ("--log ", "log")] {
        let line = format!("instance console {flag}--reason CHG-{kind} web1");
        cluster.gnt(&line).exits(1).says(&[&format!("{kind} for CHG-{kind}")]);
        cluster.ok("cluster audit --result refused").says(&[&format!("reason: CHG-{kind}")]);
    }
}

#[test]
fn a3_consoles_need_the_masters_node_daemon_only_if_it_has_scripts() {
    let cluster = cluster_with_guest();
    // On a real host, only the node daemon is configured with it.
    let config = cluster.node_dir(1).join("masterd.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("/hooks\"", "/elsewhere\"")).unwrap();
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.devcluster(&["kill", "node1"]).exits(0);
    cluster.gnt(LOG).says(EMPTY_LOG);
    cluster.script(1, DIRECTORY, "10-yes", "exit 0");
    cluster.gnt(LOG).exits(1).says(&["could not run the hooks on the master's node"]);
}
