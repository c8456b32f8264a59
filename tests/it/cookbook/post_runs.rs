//! The ordered post runs of effects, and their failures (hook rules O1 to O5).

use std::fs;

use super::site::Site;
use crate::harness::cluster::wait_for;

/// Returns a site whose script `80-record` appends each new name to `record`, and fails while `down` exists.
fn site() -> Site {
    let site = Site::new(2, "2");
    let dir = site.cluster.dir().display();
    let body = format!(
        r#"[ ! -e {dir}/down ] || {{ echo the server refuses; exit 1; }}
        touch {dir}/begun; while [ -e {dir}/gate ]; do sleep 0.05; done
        jq -r '.effects[] | select(.kind == "create" or .kind == "rename") | .instance' "$GANETI_OPERATION_PATH" >> {dir}/record"#
    );
    for directory in ["effect-create-post.d", "effect-rename-post.d"] {
        site.cluster.script(1, directory, "80-record", &body);
    }
    site.write("record", "");
    site
}

fn remove(site: &Site, file: &str) {
    fs::remove_file(site.cluster.dir().join(file)).unwrap();
}

#[track_caller]
fn records(site: &Site, names: &str) {
    wait_for("an empty queue", || !site.list("hooks post list", "state").contains("waiting"));
    assert_eq!(Vec::from_iter(site.read("record").lines()).join(" "), names);
}

/// Submits a job whose post run waits at the gate, and returns its ID.
fn hold(site: &Site, line: &str) -> u64 {
    site.write("gate", "");
    remove(site, "begun");
    let id = site.cluster.submit(line);
    wait_for("the run", || site.exists("begun"));
    id
}

#[test]
fn o1_a_run_waits_for_the_earlier_ones() {
    let site = site();
    site.add("a", "");
    hold(&site, "instance rename a b");
    site.cluster.submit("instance rename b c");
    wait_for("the second run is queued", || site.list("hooks post list", "state") == "waiting waiting");
    site.ok("instance rename c d").says(&["are queued, and run later"]);
    remove(&site, "gate");
    records(&site, "a b c d");
}

#[test]
fn o2_no_run_is_missed_while_the_daemons_are_dead() {
    let site = site();
    site.add("a", "");
    site.ok("cluster modify --hook-master-required no");
    site.cluster.devcluster(&["kill", "node1"]).exits(0);
    site.ok("instance rename a b");
    site.ok("instance rename b c");
    site.cluster.devcluster(&["kill", "master"]).exits(0);
    site.cluster.devcluster(&["start", "master"]).exits(0);
    assert_eq!(site.list("hooks post list", "state"), "waiting waiting");
    site.cluster.devcluster(&["start", "node1"]).exits(0);
    records(&site, "a b c");
}

#[test]
fn o3_a_run_that_has_started_repeats_only_by_policy() {
    let site = site();
    site.add("a", "");
    let id = hold(&site, "instance rename a b");
    site.cluster.devcluster(&["kill", "master"]).exits(0);
    site.cluster.devcluster(&["start", "master"]).exits(0);
    remove(&site, "gate");
    site.ok(&format!("job wait {id}"));
    records(&site, "a b");

    site.ok("hooks policy set effect-rename-post.d redeliver=on");
    site.write("down", "");
    site.ok("instance rename b c");
    site.ok("instance rename c d");
    remove(&site, "down");
    records(&site, "a b c d");
    assert_eq!(site.list("hooks post list", "state"), "");
}

#[test]
fn o4_a_failed_run_is_a_warning_until_it_is_repeated_or_dismissed() {
    let site = site();
    let operator = site.operator("olga", "");
    site.write("down", "");
    ["a", "b", "c"].iter().for_each(|name| site.add(name, ""));
    let last = site.cluster.last_job().id;
    let is_reported = || site.gnt("cluster status").stdout.contains("EHOOKPOST");
    wait_for("the problem", is_reported);
    site.gnt("cluster verify").says(&["EHOOKPOST", "80-record", "the server refuses"]);
    site.gnt("hooks post repeat").exits(1).says(&["has failed again: the server refuses"]);
    site.cluster.devcluster(&["kill", "master"]).exits(0);
    site.cluster.devcluster(&["start", "master"]).exits(0);
    assert_eq!(site.list("hooks post list", "state"), "failed failed failed");

    remove(&site, "down");
    site.with_token(&operator, "hooks post dismiss").exits(1);
    site.gnt("hooks post dismiss 81-other").exits(1).says(&["no failed post run matches"]);
    site.ok(&format!("hooks post dismiss --job {last} --reason 'entered by hand'"));
    site.ok("hooks post repeat");
    records(&site, "a b");
    wait_for("the problem's end", || !is_reported());
}

#[test]
fn o5_a_repetition_does_not_silently_undo_a_later_run() {
    let site = site();
    site.write("down", "");
    site.add("a", "");
    site.add("other", "");
    remove(&site, "down");
    site.ok("instance rename a b");
    site.gnt("hooks post repeat").exits(1).says(&["would follow the later job", "--force"]);
    records(&site, "b other");
    site.ok("hooks post repeat --force");
    records(&site, "b other a");
}
