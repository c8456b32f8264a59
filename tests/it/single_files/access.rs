//! The requests that no reader gets to see. None of these tests needs libguestfs.

use super::restart_reader;
use crate::{
    harness::cluster::{Cluster, run},
    teams::Member,
};

const GET: &str = "backup get-file web1 /sda1/etc/shadow";
/// The error of a request that the master has passed on.
const ADMITTED: &str = "on node1: install the package guestfish there";

/// Starts a cluster without libguestfs.
fn site() -> Cluster {
    let cluster = Cluster::up(1);
    restart_reader(&cluster, 1, "guestfish_program = \"/nonexistent\"", None);
    cluster
}

/// Creates the project `shop`, with a backup of web1.
fn owner(cluster: &Cluster) -> Member<'_> {
    let owner = Member::team(cluster, "shop", "");
    owner.ok("instance add -t file -s 1M -m 64M -o none --no-start web1");
    owner.ok("backup export -n node1 --incremental web1");
    owner
}

#[test]
fn only_the_operators_of_a_backups_project_read_its_files_and_each_attempt_is_audited() {
    let cluster = site();
    let (owner, other) = (owner(&cluster), Member::team(&cluster, "blog", ""));
    let id = cluster.exports().remove(0).uuid;
    owner.refused(GET, ADMITTED);
    let by_id = format!("backup get-file --id {id} web1 /sda1");
    let attempts = |member: &Member<'_>| {
        [GET, "backup list-files web1", &by_id].map(|line| run(member.command(line)).exits(1).stderr)
    };
    let refusals = attempts(&other);
    assert!(refusals.iter().all(|it| !it.contains(ADMITTED) && !it.contains("shop")), "{refusals:?}");
    for grant in ["--role reader", "--project shop --role reader"] {
        let reader = Member::new(&cluster, &format!("reader{}", grant.len()), grant);
        assert!(attempts(&reader).iter().all(|it| it.contains("operator")), "{:?}", attempts(&reader));
    }
    let trail = cluster.ok("cluster audit --target web1 --no-headers -o caller,detail,result").stdout;
    let has = |words: &[&str]| trail.lines().any(|line| words.iter().all(|it| line.contains(it)));
    assert!(
        has(&["shop", &id, "/sda1/etc/shadow"]) && has(&["blog", "/sda1/etc/shadow", "refused"]),
        "{trail}"
    );

    // The name does not carry the right, and a refusal does not tell whether the backup exists.
    owner.ok("instance remove -f web1");
    owner.refused(GET, ADMITTED);
    assert_eq!(attempts(&other), refusals);
    other.ok("instance add -t file -s 1M -m 64M -o none --no-start web1");
    assert!(attempts(&other).iter().all(|it| !it.contains(ADMITTED)));
}

#[test]
fn a4_reading_files_asks_the_guards_of_its_effects() {
    let cluster = site();
    let (owner, file) = (owner(&cluster), cluster.dir().join("operation.json"));
    for directory in ["effect-send-offsite-pre.d", "effect-copy-data-pre.d", "global-pre.d"] {
        let deny = format!(
            "cp $GANETI_OPERATION_PATH {}; echo no $GANETI_OP_ID $GANETI_PROJECT; false",
            file.display()
        );
        cluster.script(1, directory, "10-deny", &deny);
        owner.refused(GET, "no OP_BACKUP_GET_FILE shop");
        owner.refused("backup list-files web1 /sda1", "no OP_BACKUP_LIST_FILES shop");
        cluster.unscript(1, directory, "10-deny");
    }
    let told: serde_json::Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    let effect = &told["effects"][0];
    assert_eq!([&effect["source"]["instance"], &effect["destination"]["kind"]], ["web1", "client"], "{told}");
    assert_eq!(effect["destination"]["address"], told["job"]["caller"]["address"]);
    assert_eq!(told["request"]["path"], "/sda1");
    owner.refused(GET, ADMITTED);
}

#[test]
fn guards_and_the_audit_trail_get_the_reason_of_a_read() {
    let cluster = site();
    let owner = owner(&cluster);
    cluster.script(1, "effect-send-offsite-pre.d", "10-ticket", r#"[ "$GANETI_JOB_REASON" = CHG-1 ]"#);
    for line in [GET, "backup list-files web1"] {
        owner.refused(line, "10-ticket");
        owner.refused(&format!("{line} --reason CHG-1"), ADMITTED);
    }
    cluster.ok("cluster audit --target web1").says(&["/sda1/etc/shadow; reason: CHG-1"]);
}

#[test]
fn a_plain_export_and_a_dead_node_are_named() {
    let cluster = Cluster::up(2);
    crate::backups::create(&cluster, 1);
    cluster.ok("backup export -n node2 web1");
    cluster.gnt(GET).exits(1).says(&["there is no generation of web1"]);
    cluster.gnt(&format!("{GET} --id {}", cluster.exports()[0].uuid)).exits(1);
    cluster.ok("backup export -n node2 --incremental web1");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.gnt(GET).exits(1).says(&["node2"]);
}
