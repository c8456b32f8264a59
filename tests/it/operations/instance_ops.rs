//! T6 to T11 and T16 to T20: what is done with an instance that exists.

use super::case::{Case, PREFIXES, Row, own};
use crate::harness::cluster::Cluster;

/// Four nodes and web1, mirrored, on node2 with node3 as secondary; dumps everywhere.
fn cluster_with_web1(start: &str) -> Cluster {
    let cluster = Cluster::up(4);
    cluster.ok(&format!(
        "instance add -t mirror -n node2:node3 -s 64M --swap-size 8M -m 128M -p 2 -i 10.1.2.3 -o none {start} web1"
    ));
    cluster.install_dumps(4, &PREFIXES);
    cluster
}

/// What every instance operation gets, with `more`.
fn web1_and(more: &[(&'static str, &str)]) -> Vec<(&'static str, String)> {
    let mut all = own(&[
        ("INSTANCE_NAME", "web1"),
        ("INSTANCE_PRIMARY", "node2"),
        ("INSTANCE_SECONDARIES", "node3"),
        ("INSTANCE_DISK_TYPE", "mirror"),
        ("INSTANCE_DISK_SIZE", "64"),
        ("INSTANCE_OS", "none"),
    ]);
    all.extend(own(more));
    all
}

/// An operation on web1 with the usual sets: master, primary, secondary.
fn on_web1<'a>(row: &'a Row, command: &'a str, more: &[(&'static str, &str)]) -> Case<'a> {
    Case { row, command, target: "web1", pre: &[1, 2, 3], post: &[1, 2, 3], own: web1_and(more) }
}

#[test]
fn t6_op_backup_export() {
    let row = Row {
        op_id: "OP_BACKUP_EXPORT",
        op_code: "OP_BACKUP_EXPORT",
        prefix: "instance-export",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("");
    let case = on_web1(
        &row,
        "backup export -n node4 web1",
        &[("EXPORT_NODE", "node4"), ("EXPORT_DO_SHUTDOWN", "True")],
    );
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    assert_eq!(cluster.exports().len(), 1);
    cluster.ok("instance list --live").says(&["running"]);
    let live = [("EXPORT_NODE", "node3"), ("EXPORT_DO_SHUTDOWN", "False")];
    on_web1(&row, "backup export -n node3 --noshutdown web1", &live).allowed(&cluster);
    cluster.ok("instance shutdown web1");
    let down = [("EXPORT_NODE", "node4"), ("EXPORT_DO_SHUTDOWN", "True")];
    on_web1(&row, "backup export -n node4 --noshutdown web1", &down).allowed(&cluster);
    exports_are_removed(&cluster);
}

/// With web1 down and its exports on node3 and node4.
fn exports_are_removed(cluster: &Cluster) {
    cluster.gnt("backup remove web1").exits(1).says(&["node3, node4", "gnt-backup remove -n node3 web1"]);
    cluster.gnt("backup remove web2").exits(1).says(&["there is no export of web2"]);
    cluster.gnt("backup remove -n node2 web1").exits(1).says(&["node node2 has no exports"]);

    // What keeps a node in the cluster names the command that lets it go.
    let refused = cluster.gnt("node remove node4").exits(1);
    let command = refused.stderr.lines().find_map(|line| line.split_once("gnt-backup ")).unwrap().1;
    assert_eq!(command, "remove -n node4 web1");
    cluster.ok(&format!("backup {command}"));
    crate::trash::empty(cluster);
    let left = |node| std::fs::read_dir(cluster.node_dir(node).join("export")).unwrap().count();
    assert_eq!((left(3), left(4)), (1, 0));
    cluster.ok("backup remove --purge web1");
    assert_eq!((left(3), cluster.exports().len()), (0, 0));

    cluster.ok("backup export -n node4 web1");
    cluster.devcluster(&["kill", "node4"]).exits(0);
    cluster.ok("node modify --offline yes node4");
    cluster.ok("node remove node4").says(&["node node4 is offline: its exports of web1 will be forgotten"]);
    assert_eq!((left(4), cluster.exports().len()), (1, 0));
}

#[test]
fn t7_op_instance_start() {
    let row = Row {
        op_id: "OP_INSTANCE_START",
        op_code: "OP_INSTANCE_STARTUP",
        prefix: "instance-start",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("--no-start");
    let case = on_web1(&row, "instance start web1", &[]);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    cluster.ok("instance list --live").says(&["running"]);
    cluster.ok("instance stop web1");
    on_web1(&row, "instance startup --force web1", &[("FORCE", "True")]).allowed(&cluster);
}

#[test]
fn t8_op_instance_shutdown() {
    let row = Row {
        op_id: "OP_INSTANCE_SHUTDOWN",
        op_code: "OP_INSTANCE_SHUTDOWN",
        prefix: "instance-shutdown",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("");
    let case = on_web1(&row, "instance shutdown web1", &[]);
    case.denied_on_each_node(&cluster);
    cluster.ok("instance list --live").says(&["running"]);
    case.allowed(&cluster);
    cluster.ok("instance list --live").says(&["ADMIN_down"]);
}

#[test]
fn t9_op_instance_modify() {
    let row = Row {
        op_id: "OP_INSTANCE_MODIFY",
        op_code: "OP_INSTANCE_SET_PARMS",
        prefix: "instance-modify",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("");
    let memory = [("MEM_SIZE", "256"), ("VCPUS", "2"), ("INSTANCE_IP", "10.1.2.3")];
    let case = on_web1(&row, "instance modify -m 256M web1", &memory);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    let address = [("MEM_SIZE", "256"), ("VCPUS", "4"), ("INSTANCE_IP", "10.1.2.9")];
    on_web1(&row, "instance set -p 4 -i 10.1.2.9 web1", &address).allowed(&cluster);
    on_web1(&row, "instance modify -i none web1", &[("MEM_SIZE", "256"), ("VCPUS", "4")]).allowed(&cluster);
    let web1 = cluster.instance("web1");
    assert_eq!((web1.memory_mib, web1.vcpus, web1.ip), (256, 4, None));
}

#[test]
fn t10_op_instance_failover() {
    let row = Row {
        op_id: "OP_INSTANCE_FAILOVER",
        op_code: "OP_INSTANCE_FAILOVER",
        prefix: "instance-failover",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("--no-start");
    let there = [("OLD_PRIMARY", "node2"), ("NEW_PRIMARY", "node3")];
    let case = on_web1(&row, "instance failover -f web1", &there);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    let web1 = cluster.instance("web1");
    assert_eq!((web1.primary.as_str(), web1.secondaries), ("node3", vec!["node2".to_owned()]));
    assert_eq!(
        cluster.instance("web1").status,
        "ADMIN_down",
        "one that is down fails over without being started"
    );
    // A copy that was made anew holds the data.
    cluster.ok("instance start web1");
    cluster.ok("instance replace-disks web1");
    cluster.take_dumps();
    let mut back = on_web1(&row, "instance failover -f --ignore-consistency web1", &[]);
    back.own = own(&[
        ("INSTANCE_NAME", "web1"),
        ("INSTANCE_PRIMARY", "node3"),
        ("INSTANCE_SECONDARIES", "node2"),
        ("INSTANCE_DISK_TYPE", "mirror"),
        ("INSTANCE_DISK_SIZE", "64"),
        ("INSTANCE_OS", "none"),
        ("OLD_PRIMARY", "node3"),
        ("NEW_PRIMARY", "node2"),
        ("IGNORE_CONSISTENCY", "True"),
    ]);
    back.allowed(&cluster);
}

#[test]
fn t11_op_instance_remove() {
    let row = Row {
        op_id: "OP_INSTANCE_REMOVE",
        op_code: "OP_INSTANCE_REMOVE",
        prefix: "instance-remove",
        object: "INSTANCE",
    };
    let cluster = cluster_with_web1("--no-start");
    let mut case = on_web1(&row, "instance remove -f web1", &[]);
    (case.pre, case.post) = (&[1], &[1]);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    assert_eq!(cluster.instances().len(), 0);
    crate::trash::empty(&cluster);
    let disks: Vec<_> = cluster.files().into_keys().filter(|path| path.contains("storage")).collect();
    assert_eq!(disks, Vec::<String>::new(), "disks go with their instance");
}

/// Runs a verb of `gnt-instance snapshot` on an instance with the snapshot `old`, and returns the number of its snapshots.
fn snapshot_case(op_id: &'static str, prefix: &'static str, arguments: &str, name: &str) -> usize {
    let row = Row { op_id, op_code: op_id, prefix, object: "INSTANCE" };
    let (cluster, command) = (cluster_with_web1("--no-start"), format!("instance snapshot {arguments}"));
    cluster.ok("instance snapshot create web1 old");
    cluster.take_dumps();
    let mut variables = vec![("SNAPSHOT_NAME", name)];
    variables.extend((prefix == "instance-rollback").then_some(("INSTANCE_IP", "10.1.2.3")));
    let case = on_web1(&row, &command, &variables);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
    cluster.instance("web1").snapshots.len()
}

#[test]
fn t16_op_instance_snapshot() {
    assert_eq!(snapshot_case("OP_INSTANCE_SNAPSHOT", "instance-snapshot", "create web1 new", "new"), 2);
}

#[test]
fn t19_op_instance_restore() {
    let op_id = "OP_INSTANCE_RESTORE";
    let (cluster, row) = (
        cluster_with_web1("--no-start"),
        Row { op_id, op_code: op_id, prefix: "instance-restore", object: "INSTANCE" },
    );
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.take_dumps();
    let case = on_web1(&row, "backup restore -f web1", &[]);
    case.denied_on_each_node(&cluster);
    case.allowed(&cluster);
}

#[test]
fn t20_op_instance_promote() {
    let op_id = "OP_INSTANCE_PROMOTE";
    let row = Row { op_id, op_code: op_id, prefix: "instance-promote", object: "INSTANCE" };
    let Some(sites) = crate::standby::Sites::new(2, 1) else { return };
    let (cluster, command) = (&sites.second, "backup promote --source-is-stopped --no-update web1");
    cluster.install_dumps(2, &["instance-promote"]);
    for node in [1, 2] {
        cluster.script(node, "instance-promote-pre.d", "50-deny", "echo not yet; false");
        cluster.gnt(command).exits(1).says(&[&format!("node{node}"), "not yet"]);
        assert!(cluster.instance("web1").standby.is_some());
        cluster.unscript(node, "instance-promote-pre.d", "50-deny");
    }
    cluster.take_dumps();
    cluster.ok(&format!("{command} --reason ticket-4711"));
    let mut dumps = cluster.take_dumps();
    for dump in &mut dumps {
        let age_s: u64 = dump.env.remove("GANETI_STANDBY_AGE").unwrap().parse().unwrap();
        assert!(age_s < 600, "{age_s}");
    }
    let own = own(&[
        ("INSTANCE_NAME", "web1"),
        ("INSTANCE_PRIMARY", "node2"),
        ("INSTANCE_SECONDARIES", ""),
        ("INSTANCE_DISK_TYPE", "file"),
        ("INSTANCE_DISK_SIZE", "1"),
        ("INSTANCE_OS", "none"),
        ("STANDBY_REMOTE", "vault"),
        ("STANDBY_GENERATION", "1"),
    ]);
    let case = Case { row: &row, command, target: "web1", pre: &[1, 2], post: &[1, 2], own };
    case.check_dumps(&dumps, cluster.last_job().id, cluster, "node1", "node1");
}

#[test]
fn t17_op_instance_rollback() {
    assert_eq!(snapshot_case("OP_INSTANCE_ROLLBACK", "instance-rollback", "rollback -f web1", "old"), 1);
}

#[test]
fn t18_op_instance_snapshot_remove() {
    assert_eq!(
        snapshot_case("OP_INSTANCE_SNAPSHOT_REMOVE", "instance-snapshot-remove", "remove web1", "old"),
        0
    );
}
