//! Backup schedules, with the fake hypervisor.

use muster_core::hooks::timestamp;

use super::{add_schedule, create, list};
use crate::{
    guest_metrics::sample,
    harness::cluster::{Cluster, wait_for},
    web::{metrics::checked_metrics, serve},
};

pub(super) fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

#[test]
fn a_schedule_runs_jobs_with_hooks_and_reports_what_is_missed_or_failed() {
    let cluster = Cluster::up(2);
    let (web, lock) = (serve(&cluster, ""), cluster.dir().join("one-at-a-time").display().to_string());
    for instance in ["--tags prod web1", "--tags prod,db web2", "old3", "--tags test web4"] {
        cluster.ok(&format!("instance add -t file -n node1 -s 1M -o none --no-start {instance}"));
    }
    cluster.ok("backup export -n node2 --incremental web1");
    cluster.script(
        1,
        "instance-export-pre.d",
        "10-alone",
        &format!("mkdir {lock} && sleep 0.3 && rmdir {lock}"),
    );
    cluster.script(1, "instance-export-pre.d", "20-deny", "echo not now; [ $GANETI_INSTANCE_NAME != web2 ]");
    cluster.gnt("backup schedule add -n node2 nightly").exits(1).says(&["--instances or --tags"]);
    cluster.ok("cluster watcher pause 1h");
    cluster.ok("backup schedule add -n node2 --tags prod --instances old3 --parallel 1 --window 1s --keep-daily 1 --keep-weekly 0 nightly");
    cluster.ok("instance rename old3 web3");
    cluster.gnt("node remove node2").exits(1).says(&["schedule nightly"]);
    wait_for("the time is set before it has passed", || {
        let at = now_ms() / 1000 * 1000 + 3000;
        cluster.ok(&format!("backup schedule modify --at {} nightly", &timestamp(at)[11..19]));
        now_ms() < at
    });
    let becomes = |expected: &str| {
        wait_for(expected, || list(&cluster, "backup schedule status", "instance,status") == expected)
    };
    let metric = |name: &str, guest: &str| {
        sample(
            &checked_metrics(&web),
            &format!("muster_backup_{name}{{guest=\"{guest}\",schedule=\"nightly\"}}"),
        )
    };

    becomes("web1:missed web2:missed web3:missed");
    cluster.gnt("cluster verify").exits(1).says(&[
        "EINSTANCEBACKUP",
        "has been due since",
        "the watcher is paused",
    ]);
    assert_eq!(metric("missed", "web3"), 1.0);
    cluster.ok("cluster watcher continue");
    becomes("web1:ok web2:failed web3:ok");
    cluster.gnt("cluster verify").exits(1).says(&["has failed", "20-deny", "not now"]);
    assert_eq!(
        [metric("failed", "web2"), metric("failed", "web3"), metric("missed", "web3")],
        [1.0, 0.0, 0.0]
    );
    assert!(metric("timestamp_seconds", "web3") > 1e9);

    // A new master retries what is due, and repeats nothing else.
    cluster.unscript(1, "instance-export-pre.d", "20-deny");
    ["kill", "start"].into_iter().for_each(|verb| drop(cluster.devcluster(&[verb, "master"]).exits(0)));
    becomes("web1:ok web2:ok web3:ok");
    cluster.ok("cluster verify");
    cluster.ok("instance start web1");
    cluster.ok("backup export -n node2 --schedule nightly web1");
    cluster.ok("backup list -o +consistency").says(&["Generation", "crash"]);
    assert_eq!(
        list(&cluster, "backup list", "export,generation,schedule"),
        "web1:1:- web1:3:nightly web2:1:nightly web3:1:nightly"
    );
    cluster.ok("instance remove -f web3");
    cluster.ok("cluster verify").says(&["names instances that do not exist"]);
    cluster.ok("backup schedule modify --instances= nightly");
    assert_eq!(list(&cluster, "backup schedule list", "instances,tags,keep_daily"), ":prod:1");
    cluster.ok("backup schedule remove nightly").says(&["stay until"]);
}

#[test]
fn an_instance_on_the_node_of_its_backups_is_reported() {
    let cluster = Cluster::up(2);
    create(&cluster, 1);
    add_schedule(&cluster);
    cluster.ok("instance move -f -n node2 web1").says(&["schedule nightly are both on node2"]);
    cluster.ok("cluster verify").says(&["EBACKUPNODE", "web1", "both on node2"]);
    cluster.ok("instance move -f -n node1 web1").does_not_say("both on");
    cluster.ok("cluster verify").does_not_say("EBACKUPNODE");
    cluster.ok("backup schedule modify -n node1 nightly").says(&["web1", "both on node1"]);
}
