//! Whole moves of instances with files, and their failures.

use muster_core::ganeti::sample::SECRET;
use serde_json::json;

use super::fake::Site;
use crate::{harness::cluster::wait_for, storage_lab::sh};

fn site(template: &str) -> (Site, String) {
    let site = Site::new(2);
    let file = format!("{}/{template}/{template}1/disk0", site.root);
    sh(&format!("umask 022; mkdir -p $(dirname {file}); echo precious >{file}; truncate -s 9M {file}"));
    site.start(template, &file, &json!({}));
    (site, file)
}

#[test]
fn a_site_moves_in_and_back_and_finishes() {
    let (site, file) = site("file");
    let (cluster, root) = (&site.cluster, &site.root);
    for prefix in ["add", "takeover", "start", "giveback", "remove"] {
        let body =
            format!("env; cat $GANETI_OPERATION_PATH; echo {prefix}$GANETI_MIGRATE_LIVE >>{root}/hooks");
        cluster.script(2, &format!("instance-{prefix}-post.d"), "10-log", &body);
    }
    cluster.gnt("import ganeti instance file1").exits(1).says(&["gnt import ganeti cluster"]);
    for _ in 0..2 {
        cluster.ok("import ganeti cluster").says(&["node3 has not joined", "private parameter token"]);
    }
    cluster.ok("cluster info").says(&[
        "ganeti_compat: ",
        "old.example.org: 1 of 1 instances left",
        "site:old",
        "br0",
    ]);
    assert!(cluster.info().ganeti_compat);
    cluster.ok("network info old").says(&["10.77.0.8", "rack7", "br7"]);
    cluster.gnt("import ganeti instance file2").exits(1).says(&["did you mean file1"]);
    cluster.ok("import ganeti instance --live --dry-run file1");
    assert_eq!(site.calls(), "");

    site.import("--live file1");
    cluster.ok("instance info file1").says(&["Way back to Ganeti: open"]);
    cluster.gnt("import ganeti instance file1").exits(1).says(&["already imported"]);
    site.write("file1", "-P 7 8M 1M");
    site.give_back("file1");
    assert_eq!((site.calls().as_str(), cluster.instances().len()), ("modify --online,startup", 0));
    assert_eq!(sh(&format!("qemu-io -rU -f raw -c 'read -qP 7 8M 1M' {file}; stat -c %h {file}")), "1");

    site.import("file1");
    cluster.ok("import ganeti finish -f");
    assert_eq!(sh(&format!("test ! -e {file}; head -n1 {root}/file/*.raw")), "precious");
    cluster.gnt("import ganeti give-back file1").exits(1).says(&["no move from Ganeti"]);
    assert_eq!(sh(&format!("xargs <{root}/hooks")), "takeoverTrue start giveback takeoverFalse start");
    assert_eq!(
        sh(&format!("cd {root}/..; grep -rlsD skip {SECRET} . || true")),
        "./g/var/lib/ganeti/config.data"
    );
    cluster.ok("cluster verify");
}

#[test]
fn an_imported_guest_migrates_and_takes_new_devices() {
    let (site, _) = site("sharedfile");
    let cluster = &site.cluster;
    cluster.ok("import ganeti cluster");
    site.import("--live sharedfile1");
    cluster.ok("instance modify --hotplug --disk add:size=1M --net add:mode=user sharedfile1");
    cluster.ok("instance migrate -f -n node1 sharedfile1");
    cluster.gnt("import ganeti give-back sharedfile1").exits(1).says(&["no longer node2"]);
}

mod labs {
    use super::*;

    #[test]
    fn a_failed_import_or_return_leaves_the_guest_in_one_system() {
        let (site, file) = site("file");
        let (cluster, root) = (&site.cluster, &site.root);
        let fails = |line: &str, why: &str| {
            drop(cluster.gnt(&format!("import ganeti {line} file1")).exits(1).says(&[why]))
        };
        cluster.ok("import ganeti cluster");
        sh(&format!("truncate -s 10M {file}"));
        fails("instance", "repair-disk-sizes");
        assert_eq!(site.calls(), "");
        sh(&format!("truncate -s 9M {file}"));

        site.on("shutdown", "sed -i 's/\"root\"/\"renamed\"/' $config");
        fails("instance", "changed in Ganeti");
        assert_eq!(site.calls(), "shutdown --timeout=120,modify --offline,modify --online,startup");
        assert_eq!(sh(&format!("ls {root}/file")), "file1");

        site.on("modify", "echo the queue is drained; exit 1");
        fails("instance --live", "the queue is drained");
        crate::harness::guests::has_status(cluster, "file1", "running");
        fails("give-back", "not offline in Ganeti yet");
        site.on("modify", "");
        wait_for("the retry", || cluster.gnt("import ganeti give-back --dry-run file1").status.success());

        sh(&format!("rm {file}"));
        fails("give-back --shutdown-timeout 0", "is missing or has been replaced");
        crate::harness::guests::has_status(cluster, "file1", "running");
        assert!(!site.calls().contains("--online") && cluster.last_job().failed_undos.is_empty());
    }
}
