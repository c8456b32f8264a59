//! `gnt-hooks audit` and `gnt-hooks run --present`: existing instances are shown to scripts as if they were being created.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use crate::{
    harness::{
        cluster::{Cluster, Output, run, wait_for},
        tools::not_run,
    },
    teams::Member,
};

const CREATE: &str = "effect-create-pre.d";
const START: &str = "effect-start-pre.d";
/// Denies web2 in both interface versions.
const SIZE_GUARD: &str = "memory=${GANETI_MEM_SIZE-$GANETI_INSTANCE_MEMORY}
[ \"$memory\" -le 128 ] || { echo \"$GANETI_INSTANCE_NAME of $GANETI_PROJECT has $memory MiB\"; exit 1; }";

/// Returns two nodes with web1 on node1, web2 of the project shop on node2, and the stopped db1 on both.
fn populated() -> Cluster {
    let cluster = Cluster::up(2);
    cluster.ok("project add shop");
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none --net 0:ip=192.0.2.11 web1");
    cluster.ok("instance add -t diskless -n node2 -m 256M -o none web2");
    cluster.ok("instance modify --project shop web2");
    cluster.ok("instance add -t mirror -n node1:node2 -s 1M -m 128M -o none --no-start --tags pci db1");
    cluster
}

/// Returns the same if this machine has the sandbox that a node daemon needs.
fn with_sandbox() -> Option<Cluster> {
    if !rustix::process::geteuid().is_root() {
        not_run("instances are audited in the node daemon's sandbox: this needs root");
        return None;
    }
    Some(populated())
}

#[track_caller]
fn document(output: &Output) -> Value {
    serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output}"))
}

/// Returns the values of a key in a list of objects.
fn column(list: &Value, key: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[key].clone()).collect()
}

#[test]
fn denied_instances_are_listed_with_the_words_of_their_guards() {
    let Some(cluster) = with_sandbox() else { return };
    cluster.ok("hooks audit").says(&["No guard applies"]);
    for directory in [CREATE, START] {
        cluster.script(1, directory, "10-size", SIZE_GUARD);
    }
    let is_marked = "[ \"$GANETI_PRESENT_STATE $GANETI_DRY_RUN $GANETI_JOB_ID\" = 'True True 0' ]";
    cluster.script(1, START, "20-marked", is_marked);
    cluster.script(
        2,
        "instance-add-pre.d",
        "30-local",
        "[ $GANETI_INSTANCE_NAME != db1 ] || { echo not here; exit 1; }",
    );
    let place = "case $GANETI_INSTANCE_TAGS in pci) echo node2 may not hold pci data ;; esac";
    cluster.script(1, "instance-place.d", "40-pci", place);

    for version in [1, 2] {
        cluster.ok(&format!("cluster modify --hooks-version {version}"));
        let found = document(&cluster.gnt("hooks audit --json").exits(1));
        let denials = &found["denials"];
        assert_eq!((&found["instances"], &found["doubts"]), (&json!(3), &json!([])), "{found}");
        assert_eq!(column(denials, "instance"), json!(["db1", "db1", "web2"]), "{found}");
        assert_eq!(column(denials, "script"), json!(["30-local", "40-pci", "10-size"]), "{found}");
        assert_eq!((&denials[0]["text"], &denials[0]["nodes"]), (&json!("not here"), &json!(["node2"])));
        assert!(denials[1]["text"].as_str().unwrap().ends_with("may not hold pci data"), "{found}");
        assert_eq!(denials[2]["text"], "web2 of shop has 256 MiB");
        assert_eq!(denials[2]["directories"], json!([CREATE, START]));
    }
    let words = ["Mode", "enforce", "web2 of shop has 256 MiB", "2 of 3 instances would be denied."];
    cluster.gnt("hooks audit").exits(1).says(&words);
    cluster.ok("hooks audit web1").says(&["0 of 1 instance would be denied."]);
    cluster.gnt("hooks audit --script 10-size").exits(1).says(&["1 of 3"]).does_not_say("db1");
    cluster.ok("hooks audit --script effect-start-pre.d/20-marked").says(&["0 of 3"]);
    cluster.gnt("hooks audit --script 10-szie").exits(2).says(&["no script 10-szie"]);
    cluster.gnt("hooks audit web9").exits(1).says(&["web9"]);
}

#[test]
fn a_guard_that_writes_changes_nothing_and_no_other_run_sees_it() {
    let Some(cluster) = with_sandbox() else { return };
    let (kept, new) = (cluster.dir().join("kept"), cluster.dir().join("new"));
    fs::write(&kept, "kept\n").unwrap();
    let body = format!("set -e; [ ! -e {1} ]; mv {0} {1}; echo more >>{1}", kept.display(), new.display());
    cluster.script(1, CREATE, "10-write", &body);
    cluster.script(1, START, "10-write", &body);
    let jobs = cluster.jobs().len();
    cluster.ok("hooks audit").says(&["0 of 3 instances would be denied."]);
    assert_eq!(fs::read_to_string(kept).unwrap(), "kept\n");
    assert!(!new.exists());
    assert_eq!(cluster.jobs().len(), jobs);
}

#[test]
fn scripts_and_nodes_that_cannot_be_judged_are_named() {
    let Some(cluster) = with_sandbox() else { return };
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    cluster.script(1, CREATE, "10-ask", &format!("bash -c 'exec 3<>/dev/tcp/127.0.0.1/{port}'; exit 0"));
    let needs =
        format!("cannot judge 10-ask on node1 for 3 instances: it needs the network (127.0.0.1:{port})");
    cluster.gnt("hooks audit").exits(4).says(&[needs.as_str()]).does_not_say("denied.");
    cluster.unscript(1, CREATE, "10-ask");

    cluster.script(1, CREATE, "20-hang", "# HOOK_KILL_TIMEOUT = 1 s\nexec sleep 1000");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    let found = document(&cluster.gnt("hooks audit --json").exits(4));
    let doubts = &found["doubts"];
    assert_eq!(column(doubts, "script"), json!([null, "20-hang"]), "{found}");
    assert_eq!(column(doubts, "instances"), json!([2, 3]), "{found}");
    assert!(doubts[0]["reason"].as_str().unwrap().contains("unreachable"), "{found}");
    assert_eq!((&doubts[1]["reason"], &found["denials"]), (&json!("it has timed out"), &json!([])));
}

#[test]
fn an_audit_delays_no_job_and_ends_with_its_command() {
    let Some(cluster) = with_sandbox() else { return };
    let seconds = format!("{}0112", std::process::id());
    cluster.script(1, CREATE, "10-wait", &format!("exec sleep {seconds}"));
    let is_sleeping = || {
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let mut lines = entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
        lines.any(|line| line.ends_with(format!("\0{seconds}\0").as_bytes()))
    };
    let mut command = cluster.gnt_command(&["hooks", "audit"]);
    let mut audit = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_for("the script runs", is_sleeping);
    cluster.ok("instance modify -m 96M db1");
    assert!(is_sleeping(), "the job has waited for the script");
    audit.kill().unwrap();
    audit.wait().unwrap();
    wait_for("the script ends", || !is_sleeping());
}

#[test]
fn a_set_is_tried_before_it_is_installed() {
    let Some(cluster) = with_sandbox() else { return };
    let set = cluster.dir().join("new-hooks");
    let script = set.join(CREATE).join("10-size");
    fs::create_dir_all(set.join(CREATE)).unwrap();
    fs::write(&script, format!("#!/bin/sh\n{SIZE_GUARD}\n")).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.script(1, START, "20-installed", "[ $GANETI_INSTANCE_NAME != web1 ]");
    let found = document(&cluster.gnt(&format!("hooks audit --json --set {}", set.display())).exits(1));
    assert_eq!(column(&found["denials"], "script"), json!(["20-installed", "10-size"]), "{found}");
    cluster.gnt("hooks audit").exits(1).does_not_say("10-size");
}

#[test]
fn the_scheduled_audit_opens_and_closes_problems() {
    let Some(cluster) = with_sandbox() else { return };
    cluster.script(1, CREATE, "10-size", SIZE_GUARD);
    cluster.script(1, CREATE, "20-names", "[ $GANETI_INSTANCE_NAME != db1 ]");
    let events = |word: &str| {
        let all = document(&cluster.ok("cluster events --json --after 0"));
        let texts = all.as_array().unwrap().iter().map(Value::to_string);
        texts.filter(|text| text.contains("EGUARDAUDIT") && text.contains(word)).count()
    };
    // Without a schedule, an audit leaves no findings.
    cluster.gnt("hooks audit").exits(1);
    cluster.gnt("cluster verify").does_not_say("EGUARDAUDIT");

    cluster.ok("cluster modify --upkeep audit_guards_every=1d");
    wait_for("both problems open", || events("problem_opened") == 2);
    cluster.gnt("cluster verify").says(&[
        "EGUARDAUDIT",
        "10-size would deny it: web2 of shop has 256 MiB",
        "20-names",
    ]);

    cluster.ok("instance remove -f db1");
    cluster.ok("instance modify -m 128M web2");
    cluster.ok("hooks audit web2");
    cluster.gnt("cluster verify").says(&["10-size"]).does_not_say("20-names");
    cluster.ok("hooks audit");
    cluster.gnt("cluster verify").does_not_say("EGUARDAUDIT");
    wait_for("both problems close", || events("problem_closed") == 2);

    cluster.script(1, CREATE, "20-names", "exit 1");
    cluster.gnt("hooks audit").exits(1);
    cluster.gnt("cluster verify").says(&["EGUARDAUDIT"]);
    cluster.ok("cluster modify --upkeep audit_guards_every=never");
    cluster.gnt("cluster verify").does_not_say("EGUARDAUDIT");
}

#[test]
fn a_replay_fills_an_empty_inventory_and_reports_failed_runs() {
    let cluster = populated();
    let hooks = cluster.node_dir(1).join("hooks");
    let mut install =
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks/install.sh"));
    install.args(["-s", "80-inventory"]).arg(&hooks);
    run(install).exits(0);
    let inventory = || {
        let entries: Value =
            serde_json::from_str(&fs::read_to_string(hooks.join("inventory.json")).unwrap()).unwrap();
        let line = |entry: &Value| {
            format!("{} {}", entry["name"].as_str().unwrap(), entry["node"].as_str().unwrap())
        };
        let mut lines = Vec::from_iter(entries.as_object().unwrap().values().map(line));
        lines.sort();
        lines
    };
    let replay = "hooks run --present node1 effect-create-post.d/80-inventory";
    cluster.ok(&format!("{replay} web2")).says(&["1 instance: 1 succeeded, 0 failed"]);
    assert_eq!(inventory(), ["web2 node2"]);
    cluster.ok(replay).says(&["3 instances: 3 succeeded, 0 failed"]);
    assert_eq!(inventory(), ["db1 node1", "web1 node1", "web2 node2"]);
    assert_eq!(fs::read_to_string(hooks.join("hosts")).unwrap(), "192.0.2.11 web1\n");
    // Later jobs go on from the replayed state.
    cluster.ok("instance rename db1 db2");
    wait_for("the rename is recorded", || inventory() == ["db2 node1", "web1 node1", "web2 node2"]);

    let picky =
        "[ \"${GANETI_DRY_RUN-real} $GANETI_INSTANCE_NAME\" = 'real web1' ] || { echo refused; exit 3; }";
    cluster.script(1, "effect-start-post.d", "10-picky", picky);
    let replay = "hooks run --present node1 effect-start-post.d/10-picky";
    cluster.gnt(replay).exits(1).says(&[
        "web2: 10-picky: exit code 3",
        "refused",
        "1 succeeded, 1 failed, 1 skipped",
    ]);
    let found = document(&cluster.gnt(&format!("{replay} --json")).exits(1));
    assert_eq!(column(&found["failed"], "instance"), json!(["web2"]));
    cluster
        .gnt("hooks run --present node1 effect-start-post.d/10-none")
        .exits(1)
        .says(&["no script 10-none"]);
    cluster.gnt("hooks run --present node2 effect-start-post.d/10-picky").exits(1).says(&["master's node"]);
    cluster
        .gnt("hooks run --present node1 effect-move-post.d/80-inventory")
        .exits(2)
        .says(&["effect-create-post.d"]);
}

#[test]
fn a_member_of_a_project_may_neither_audit_nor_replay() {
    let cluster = populated();
    let member = Member::new(&cluster, "alice", "--project shop --role operator");
    member.refused("hooks audit web2", "requires the role admin");
    member.refused(
        "hooks run --present node1 effect-create-post.d/80-inventory web2",
        "requires the role admin",
    );
}
