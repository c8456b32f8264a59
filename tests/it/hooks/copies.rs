//! The master's scripts follow its role (hook rules C1 to C8). Only node1 has the scripts, and node4 is no candidate.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use muster_proto::v1::JobStatus;
use serde_json::Value;

use crate::{
    failover::group::Group,
    harness::cluster::{Output, run, wait_for},
    restarts::{end_guest, restart_jobs},
};

const ALL: [u32; 3] = [1, 2, 3];
const CREATE: &str = "effect-create-pre.d";
const ALLOW_LIST: &str =
    r#"grep -qx "$GANETI_OP_TARGET" "${0%/*/*}/allowed" || { echo not on the list; exit 1; }"#;
const FREEZE: &str = r#"[ ! -e "${0%/*/*}/freeze" ] || { echo frozen; exit 1; }"#;

fn hook_file(group: &Group, node: u32, path: &str) -> PathBuf {
    let hooks = group.cluster.node_dir(node).join("hooks");
    fs::create_dir_all(&hooks).unwrap();
    hooks.join(path)
}

/// Returns a cluster whose master node1 allows only web1 and web2.
fn guarded() -> Group {
    let group = Group::with_nodes(4);
    assert_eq!(group.master(&ALL), 1);
    fs::write(hook_file(&group, 1, "allowed"), "web1\nweb2\n").unwrap();
    group.cluster.script(1, CREATE, "10-names", ALLOW_LIST);
    group
}

fn add(group: &Group, name: &str) -> Output {
    group.gnt(&format!("instance add -t diskless -n node4 -m 64M -o none --no-start {name}"))
}

fn add_is_allowed(group: &Group, name: &str) -> bool {
    add(group, &format!("--dry-run {name}")).status.success()
}

#[track_caller]
fn move_role(group: &Group, to: u32) {
    group.cluster.gnt_at(to, "cluster master-failover -f").exits(0);
    assert_eq!(group.master(&ALL), to);
}

/// Returns `NODE SCRIPT ORIGIN STATE` for each copy. The command updates the copies first.
#[track_caller]
fn copies(group: &Group) -> Vec<String> {
    let listed = group.gnt("hooks list --json -o node,name,source,origin,state").exits(0);
    let rows: Vec<Value> = serde_json::from_str(&listed.stdout).unwrap();
    let line =
        |row: &Value| ["node", "name", "origin", "state"].map(|key| row[key].as_str().unwrap()).join(" ");
    rows.iter().filter(|row| row["source"] == "copy").map(line).collect()
}

/// Returns the files below a path that contain a text, a line each.
fn files_with(path: &Path, text: &str) -> String {
    let mut grep = Command::new("grep");
    grep.args(["-rlsF", "-D", "skip", text]).arg(path);
    run(grep).stdout
}

fn kill_host(group: &Group, node: u32) {
    group.cluster.devcluster(&["kill", &format!("node{node}")]).exits(0);
    group.daemon("kill", node);
}

#[test]
fn c3_edits_and_the_deletion_of_the_original_reach_the_new_master() {
    let group = guarded();
    move_role(&group, 2);
    add(&group, "db1").exits(1).says(&["10-names", "copy from node1", "not on the list"]);
    assert_eq!(copies(&group), ["node2 10-names node1 runs", "node3 10-names node1 standby"]);

    fs::write(hook_file(&group, 1, "allowed"), "db1\n").unwrap();
    wait_for("the edited list", || add_is_allowed(&group, "db1"));
    group.cluster.script(1, CREATE, "10-names", "echo edited; exit 1");
    wait_for("the edited script", || add(&group, "--dry-run db1").stderr.contains("edited"));
    let (script, away) =
        (hook_file(&group, 1, &format!("{CREATE}/10-names")), group.cluster.dir().join("away"));
    fs::rename(&script, &away).unwrap();
    wait_for("the end of the copy", || copies(&group).is_empty());
    add(&group, "db1").exits(0);
    fs::rename(away, script.with_file_name("20-renamed")).unwrap();
    wait_for("its return", || add(&group, "--dry-run db2").stderr.contains("20-renamed"));
}

#[test]
fn c4_a_masters_data_file_reaches_the_guards_of_every_later_master() {
    let group = guarded();
    group.cluster.script(
        1,
        "global-pre.d",
        "15-freeze",
        &format!("[ $GANETI_OBJECT_TYPE = INSTANCE ] || exit 0\n{FREEZE}"),
    );
    // It has the guard, but not the list.
    group.cluster.script(3, CREATE, "10-names", ALLOW_LIST);
    move_role(&group, 3);
    assert!(add_is_allowed(&group, "web1") && !add_is_allowed(&group, "db1"));

    move_role(&group, 2);
    assert!(add_is_allowed(&group, "web1"));
    fs::write(hook_file(&group, 2, "freeze"), "").unwrap();
    for next in [3, 1] {
        move_role(&group, next);
        add(&group, "web1").exits(1).says(&["frozen"]);
    }
    fs::remove_file(hook_file(&group, 2, "freeze")).unwrap();
    wait_for("the end of the freeze", || add_is_allowed(&group, "web1"));
}

#[test]
fn c1_guards_hold_through_maintenance_a_killed_master_and_its_removal() {
    let group = guarded();
    group.cluster.script(1, "instance-add-pre.d", "20-own", r#"[ "$GANETI_OP_TARGET" != db1 ]"#);
    let is_denied = || drop(add(&group, "db1").exits(1).says(&["10-names", "20-own", "copy from node1"]));
    group.gnt("cluster verify").exits(0).does_not_say("ENODEHOOKS");

    group.gnt("node maintenance on node1").exits(0);
    assert_ne!(group.master(&ALL), 1);
    is_denied();
    group
        .gnt("hooks explain instance add -t diskless -n node4 -o none db1")
        .says(&["20-own", "copy from node1"]);
    group.gnt("cluster verify").does_not_say("ENODEHOOKS");
    group.gnt("node maintenance off node1").exits(0);

    move_role(&group, 1);
    kill_host(&group, 1);
    group.master(&[2, 3]);
    is_denied();
    add(&group, "web1").exits(0);

    group.gnt("node modify -f --offline yes node1").exits(0);
    group.gnt("node remove node1").exits(0);
    is_denied();
    add(&group, "web2").exits(0);
    group.gnt("cluster verify").says(&["has left the cluster", "gnt-hooks forget node1"]);
}

#[test]
fn c2_a_job_that_is_taken_over_does_not_skip_the_copies() {
    const PRE: &str = "instance-modify-pre.d";
    let group = guarded();
    group.gnt("instance add -t mirror -n node2:node3 -s 1M -m 64M -o none --no-start web1").exits(0);
    let (dir, asked) = (group.cluster.dir().display(), group.cluster.dir().join("asked"));
    let guard =
        format!("[ $GANETI_HOST_NAME = node1 ] || exit 1; until [ -e '{dir}/open' ]; do sleep 0.1; done");
    group.cluster.script(1, PRE, "20-guard", &guard);
    for node in [2, 3] {
        group.cluster.script(node, PRE, "10-own", &format!("echo >>'{}'", asked.display()));
    }
    wait_for("the copies", || copies(&group).len() == 4);

    let modify = group.begin("instance modify -m 96M web1");
    wait_for("both standbys have answered", || fs::read(&asked).is_ok_and(|lines| lines.len() == 2));
    group.daemon("kill", 1);
    group.master(&[2, 3]);
    fs::write(group.cluster.dir().join("open"), "").unwrap();
    modify.finish().exits(1).says(&["20-guard", "copy from node1"]);
}

#[test]
fn c4_the_masters_own_file_wins_and_no_copy_denies_forget() {
    let group = guarded();
    group.cluster.script(1, "global-pre.d", "15-freeze", FREEZE);
    move_role(&group, 2);
    fs::write(hook_file(&group, 2, "allowed"), "db1\n").unwrap();
    assert!(add_is_allowed(&group, "db1") && !add_is_allowed(&group, "web1"));
    group.gnt("cluster verify").says(&["this host's own allowed, which differs from that of node1"]);
    fs::write(hook_file(&group, 2, "freeze"), "").unwrap();
    add(&group, "db1").exits(1).says(&["frozen"]);

    group.gnt("hooks forget node2").exits(1).says(&["it is the master"]);
    group.gnt("hooks forget node9").says(&["no copies of hook scripts from node9", "copies from node1"]);
    group.gnt("hooks forget node1 global-pre.d/99-none").says(&["there is no copy of global-pre.d/99-none"]);
    group.gnt("hooks forget node1 global-pre.d/15-freeze").exits(0).says(&["15-freeze"]);
    add(&group, "db1").exits(0);
    group.gnt("cluster audit --target node1 -o +detail").says(&["ForgetHookCopies", "15-freeze"]);

    fs::remove_file(hook_file(&group, 2, "freeze")).unwrap();
    move_role(&group, 3);
    assert_eq!(copies(&group), ["node2 10-names node1 standby", "node3 10-names node1 runs"]);
    group.gnt("hooks forget node1").exits(0).says(&["10-names"]);
    assert!(copies(&group).is_empty() && add_is_allowed(&group, "db2"));
}

#[test]
fn c1_only_candidates_have_the_contents() {
    const SECRET: &str = "correct-horse-battery";
    let group = guarded();
    let (cluster, dir) = (&group.cluster, group.cluster.dir());
    fs::write(hook_file(&group, 1, "token"), SECRET).unwrap();
    cluster.script(1, "global-post.d", "90-tell", &format!(": {SECRET}"));
    let has_secret = |node: u32| !files_with(&cluster.node_dir(node), SECRET).is_empty();
    wait_for("the copies", || has_secret(2) && has_secret(3));
    add(&group, "web1").exits(0);
    assert!(!has_secret(4));

    let out = dir.join("out");
    fs::create_dir(&out).unwrap();
    cluster.ok(&format!("cluster backup {}/backup", out.display()));
    let mut report =
        cluster.gnt_command(&["cluster", "report", "--log", "../master/log", "--log", "../node1/log"]);
    report.current_dir(&out);
    run(report).exits(0);
    let mut unpack = Command::new("tar");
    unpack.args(["-xf", "muster-report.tar.gz"]).current_dir(&out);
    run(unpack).exits(0);
    assert_eq!(files_with(&out, SECRET), "");
    for node in ALL {
        assert_eq!(files_with(&cluster.node_dir(node).join("state/master"), SECRET), "");
    }

    // Its node daemon does not hear of the demotion when it happens.
    cluster.devcluster(&["kill", "node3"]).exits(0);
    cluster.ok("node modify --master-candidate no node3");
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("node3 has deleted its copies", || !has_secret(3));
    cluster.ok("node modify --master-candidate no node2");
    wait_for("node2 has deleted its copies", || !has_secret(2));
}

#[test]
fn c7_a_copy_that_cannot_start_denies_a_user_but_no_restart() {
    let group = guarded();
    let cluster = &group.cluster;
    cluster.ok("instance add -t diskless -n node4 -m 32M -o none web1");
    add(&group, "web2").exits(0);
    let shell = cluster.dir().join("sh");
    symlink("/bin/sh", &shell).unwrap();
    cluster.script(1, "effect-start-pre.d", "10-odd", "");
    fs::write(hook_file(&group, 1, "effect-start-pre.d/10-odd"), format!("#!{}\n", shell.display())).unwrap();
    cluster.ok("cluster verify").does_not_say("10-odd");

    fs::remove_file(&shell).unwrap();
    let finding = "the copy of effect-start-pre.d/10-odd from node1 cannot run here";
    cluster.gnt("cluster verify").exits(1).says(&[finding, "not found"]);
    move_role(&group, 2);
    group.gnt("instance start web2").exits(1).says(&["gnt-hooks forget node1 effect-start-pre.d/10-odd"]);
    end_guest(cluster, "web1", "crashed");
    wait_for("the restart", || restart_jobs(cluster).iter().any(|job| job.status() == JobStatus::Success));
}

#[test]
fn c5_the_writes_of_a_copied_post_script_survive() {
    let group = guarded();
    let inventory = hook_file(&group, 1, "inventory");
    fs::write(&inventory, "first-line\n").unwrap();
    let note = r#"echo "noted-$GANETI_OP_TARGET" >>"${0%/*/*}/inventory""#;
    group.cluster.script(1, "effect-create-post.d", "80-inventory", note);
    move_role(&group, 2);
    add(&group, "web1").exits(0);
    let state = group.cluster.node_dir(2).join("state/node");
    let has_line = |place: &str| !files_with(&state.join(place), "noted-web1").is_empty();
    wait_for("the line", || has_line("hook-copies/trees"));
    assert_eq!(fs::read_to_string(&inventory).unwrap(), "first-line\n");
    group.gnt("cluster verify").says(&["the copies from node1 have written inventory in"]);

    fs::write(&inventory, "another-line\n").unwrap();
    wait_for("the changed file is set aside", || has_line("hook-copies-kept"));
    group.gnt("hooks forget node1").exits(0);
    group.gnt("cluster verify").says(&["hook-copies-kept"]);
    assert!(has_line("hook-copies-kept"));
}
