//! Backups belong to an instance, not to its name.

use super::{add_schedule, create, disks, list, restored, write};
use crate::harness::cluster::Cluster;

const EXPORT: &str = "backup export -n node2 --incremental --keep 2";

fn backups(cluster: &Cluster) -> String {
    list(cluster, "backup list", "export,generation,owner")
}

#[test]
fn a_namesake_neither_prunes_nor_continues_the_generations_of_another_instance() {
    let cluster = Cluster::up(2);
    let export = |name| cluster.ok(&format!("{EXPORT} {name}"));
    let renamed = create(&cluster, 1);
    export("web1");
    export("web1");
    cluster.ok("instance rename web1 old").says(&["stay listed as web1"]);
    let removed = create(&cluster, 2);
    export("web1").says(&["making a full backup", "backups of instance old"]);
    cluster.ok("instance remove -f web1");
    let present = create(&cluster, 3);
    cluster.gnt("backup remove --all web1").exits(1).says(&["ambiguous", "--uuid"]);
    for _ in 0..3 {
        export("web1");
    }
    assert_eq!(backups(&cluster), "web1:1:old web1:2:old web1:3:- web1:5:web1 web1:6:web1");
    cluster.ok("backup verify web1");
    cluster.ok("backup verify old");
    assert!([1, 3, 5].map(|number| restored(&cluster, 2, number)) == [renamed, removed, present]);

    export("old").does_not_say("warning");
    cluster.ok("backup remove --all web1").says(&["backups of instance old stay"]);
    assert_eq!(backups(&cluster), "old:3:old web1:2:old web1:3:-");
    cluster.ok("backup remove --all old");
    assert_eq!(backups(&cluster), "web1:3:-");
    cluster.ok("cluster verify");
}

#[test]
fn a_restored_instance_continues_the_backups_and_a_clone_does_not() {
    let cluster = Cluster::up(2);
    let export = |name| cluster.ok(&format!("{EXPORT} {name}"));
    let import = |name| {
        cluster
            .ok(&format!("backup import -t file -n node1 --src-node node2 --src-dir web1 --no-start {name}"))
    };
    create(&cluster, 1);
    export("web1");
    export("web1");
    import("clone");
    cluster.ok("instance remove -f web1");
    export("clone").says(&["making a full backup"]);
    import("trial");
    import("web1").does_not_say("warning");
    import("second");
    let written = write(&cluster, 2, 2);
    export("web1").does_not_say("warning");
    assert_eq!(backups(&cluster), "clone:1:clone web1:2:web1 web1:3:web1");
    assert!(restored(&cluster, 2, 3) == written);
}

#[test]
fn only_the_newest_backup_under_the_same_name_passes_the_others_on() {
    let cluster = Cluster::up(2);
    create(&cluster, 1);
    let contents = [2, 3, 4].map(|byte| {
        let written = write(&cluster, 1, byte);
        cluster.ok("backup export -n node2 --incremental --keep 3 web1");
        written
    });
    cluster.ok("instance remove -f web1");
    for (generation, name) in [(1, "look"), (3, "twin"), (2, "web1")] {
        let source = format!("--src-node node2 --src-dir web1 --generation {generation}");
        cluster.ok(&format!("backup import -t file -n node1 {source} --no-start {name}"));
        for _ in 0..2 {
            cluster.ok(&format!("backup export -n node2 --incremental --keep 1 {name}"));
        }
    }
    assert_eq!(backups(&cluster), "look:2:look twin:2:twin web1:1:- web1:2:- web1:3:- web1:5:web1");
    assert!([1, 2, 3].map(|number| restored(&cluster, 2, number)) == contents);
}

#[test]
fn a_plain_export_replaces_only_that_of_the_same_instance() {
    let cluster = Cluster::up(2);
    let import = |source: &str, name| {
        cluster.ok(&format!(
            "backup import -t file -n node1 --src-node node2 --src-dir {source} --no-start {name}"
        ));
        disks(&cluster, name)
    };
    let first = create(&cluster, 1);
    cluster.ok("backup export -n node2 web1");
    let uuid = cluster.exports().remove(0).uuid;
    cluster.ok("instance remove -f web1");
    let second = create(&cluster, 2);
    for _ in 0..2 {
        cluster.ok("backup export -n node2 web1").says(&["backups of a removed instance"]);
    }
    assert!([import(&uuid, "first"), import("web1", "second")] == [first, second]);
    // A copy under another name leaves its template alone.
    cluster.ok("backup export -n node2 first");
    cluster.ok("instance remove -f web1");
    cluster.gnt("backup remove web1").exits(1).says(&["ambiguous", &uuid]);
    cluster.ok(&format!("backup remove --uuid {uuid} web1"));
    import("web1", "web1");
    cluster.ok("backup export -n node2 web1").does_not_say("warning");
    assert_eq!(backups(&cluster), "first:-:first web1:-:web1");
}

#[test]
fn the_status_of_a_schedule_follows_the_instance() {
    let cluster = Cluster::up(2);
    create(&cluster, 1);
    add_schedule(&cluster);
    cluster.ok("backup export -n node2 --schedule nightly web1");
    cluster.ok("instance rename web1 old");
    assert_eq!(list(&cluster, "backup schedule list", "instances"), "old");
    create(&cluster, 2);
    assert_eq!(list(&cluster, "backup schedule status", "instance,status"), "old:ok web1:new");
    cluster.ok("backup export -n node2 --schedule nightly web1");
    assert_eq!(backups(&cluster), "web1:1:old web1:2:web1");
}
