//! Guests that do not shut down: a backup spares them, and a forced stop is reported and never counts as a clean one.

use std::fs;

use serde_json::{Value, json};

use super::list;
use crate::harness::cluster::Cluster;

const FORCED: &str = "web1 did not shut down, and was forced off";

/// Changes a key in the file of a fake guest on node1.
fn simulate(cluster: &Cluster, instance: &str, key: &str, value: Value) {
    let path =
        cluster.node_dir(1).join(format!("state/node/guests/{}.json", cluster.instance(instance).uuid));
    let mut guest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    guest[key] = value;
    let new = cluster.dir().join("guest.json");
    fs::write(&new, guest.to_string()).unwrap();
    fs::rename(new, path).unwrap();
}

pub(crate) fn ignore_power_button(cluster: &Cluster, instance: &str) {
    simulate(cluster, instance, "shutdown_ms", json!(3_600_000));
}

/// Returns the consistency of web1's last backup, which its manifest must confirm.
#[track_caller]
fn last_backup(cluster: &Cluster) -> String {
    let listed = list(cluster, "backup list", "export,consistency,path,prefix");
    let row = listed.split(' ').rfind(|row| row.starts_with("web1:")).unwrap();
    let [_, consistency, path, prefix] = row.split(':').collect::<Vec<_>>()[..] else { panic!("{row}") };
    let is_manifest = |name: &str| name.ends_with(".json") && (prefix.len() < 2 || name.starts_with(prefix));
    let mut files = fs::read_dir(path).unwrap().map(Result::unwrap);
    let file = files.find(|file| is_manifest(&file.file_name().to_string_lossy())).unwrap();
    let manifest: Value = serde_json::from_slice(&fs::read(file.path()).unwrap()).unwrap();
    assert_eq!(manifest["did_shutdown"], consistency == "stopped");
    consistency.to_owned()
}

#[test]
fn an_export_forces_a_guest_off_only_on_request() {
    for kind in ["", "--keep 1"] {
        let cluster = Cluster::up(1);
        for name in ["db1", "web1", "web2"] {
            cluster.ok(&format!("instance add -t file -n node1 -s 1M -o none {name}"));
        }
        let export = |flags: &str| cluster.gnt(&format!("backup export -n node1 {kind} {flags} web1"));
        ignore_power_button(&cluster, "web1");
        // A new guest would follow the power button, so the second attempt shows that the first has spared this one.
        for _ in 0..2 {
            export("--shutdown-timeout 1").exits(1).says(&["did not shut down within 1 s", "--force-stop"]);
        }
        assert_eq!(list(&cluster, "backup list", "export"), "");
        assert_eq!(cluster.instance("web1").status, "running");

        export("--shutdown-timeout 1 --force-stop").exits(0).says(&[FORCED]);
        assert_eq!(last_backup(&cluster), "crash");
        export("").exits(0).does_not_say("forced");
        assert_eq!(last_backup(&cluster), "stopped");
        export("--shutdown-timeout 0").exits(0).says(&["web1 is forced off"]);
        assert_eq!(last_backup(&cluster), "crash");
    }
}

#[test]
fn copies_of_an_instance_that_was_forced_off_or_had_crashed_are_not_clean() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 1M -o none -B on_failure=none web1");
    let check = |snapshot: &str, expected: &str| {
        // This one finds no guest, and must not change the record.
        cluster.ok("instance shutdown web1");
        cluster.ok("backup export -n node1 --incremental --keep 1 web1");
        assert_eq!(last_backup(&cluster), expected);
        cluster.ok(&format!("instance snapshot create web1 {snapshot}"));
        let listed = list(&cluster, "instance snapshot list web1", "name,consistency");
        assert!(listed.contains(&format!("{snapshot}:{expected}")), "{listed}");
        cluster.ok("instance start web1");
    };
    ignore_power_button(&cluster, "web1");
    cluster.ok("instance shutdown --timeout 1 web1").says(&[FORCED]);
    check("forced", "crash");
    cluster.ok("instance shutdown web1").does_not_say("forced");
    check("clean", "stopped");
    for state in ["crashed", "stopped"] {
        simulate(&cluster, "web1", "state", json!(state));
        cluster.ok("instance shutdown web1");
        check(state, "crash");
    }
}

#[test]
fn every_job_reports_a_forced_stop() {
    let cluster = Cluster::up(2);
    for (template, verb, warning) in [
        ("file -n node1", "reboot -t full", FORCED),
        ("file -n node1", "reboot", "web1 did not shut down, and was reset"),
        ("file -n node1", "move -f -n node2", FORCED),
        ("mirror -n node1:node2", "failover -f", FORCED),
        ("file -n node1", "remove -f", FORCED),
    ] {
        cluster.ok(&format!("instance add -t {template} -s 1M -o none web1"));
        ignore_power_button(&cluster, "web1");
        cluster.ok(&format!("instance {verb} --shutdown-timeout 1 web1")).says(&[warning]);
        if !verb.starts_with("remove") {
            cluster.ok("instance remove -f --shutdown-timeout 0 web1").says(&["web1 is forced off"]);
        }
    }
}
