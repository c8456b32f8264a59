//! A site's allocator programs, which speak Ganeti's protocol.

use std::{fs, os::unix::fs::PermissionsExt};

use super::{add, counts, primary, small_cluster};
use crate::{
    harness::cluster::Cluster,
    web::{ganeti, htools_env},
};

fn install(cluster: &Cluster, name: &str, body: &str) {
    let directory = cluster.dir().join("iallocators");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join(name), format!("#!/bin/bash\n{body}\n")).unwrap();
    fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn ganetis_hail_serves_as_a_sites_allocator() {
    let Some(ganeti) = ganeti() else { return };
    let cluster = small_cluster(4, 450);
    let exports = htools_env(&ganeti).map(|(name, value)| format!("export {name}='{value}'")).join("\n");
    install(&cluster, "theirs", &format!("{exports}\nexec -a hail hbal \"$1\""));
    cluster.ok("node modify --drained yes node4");
    let ids = ["a", "b", "c"].map(|name| cluster.submit(&add(name, "mirror", "-I theirs")));
    assert_eq!(ids.map(|id| cluster.job_end(id).error), [None, None, None]);
    assert_eq!(Vec::from_iter(counts(&cluster).into_keys()), ["node1", "node2", "node3"]);
    cluster.ok(&add("half", "mirror", "-n node1 -I theirs"));
    cluster.ok(&add("shared", "sharedfile", "-I theirs"));
    let before = (cluster.instance("a").secondaries, primary(&cluster, "shared"));
    cluster.ok("node modify --drained no node4");
    cluster.ok("instance replace-disks -I theirs a");
    cluster.ok("instance failover -f -I theirs shared");
    assert!(cluster.instance("a").secondaries != before.0 && primary(&cluster, "shared") != before.1);
    let large = add("large", "file", "-I theirs").replace("100M", "2G");
    cluster.gnt(&large).exits(1).says(&["allocator theirs found no place", "FailMem"]);
}

#[test]
fn an_allocators_answer_is_checked_like_any_other_choice() {
    let cluster = small_cluster(3, 150);
    cluster.ok("node modify --drained yes node3");
    let answer = |nodes: &str| format!("echo '{{\"success\": true, \"info\": \"\", \"result\": [{nodes}]}}'");
    install(&cluster, "site", &answer("\"node2\""));
    cluster.ok(&add("first", "file", "-I site"));
    for (body, words) in [
        (answer("\"node2\""), "node2 has 50M of memory left"),
        (answer("\"node3\""), "chose node3, which is drained"),
        (answer("\"node9\""), "chose node9, which is not a candidate"),
        (answer(""), "chose 0 nodes, not 1"),
        ("echo hello".to_owned(), "gave an invalid response"),
        ("echo no database >&2; exit 4".to_owned(), "failed with exit code 4: no database"),
        ("yes".to_owned(), "wrote more than"),
    ] {
        install(&cluster, "site", &body);
        cluster.gnt(&add("second", "file", "-I site")).exits(1).says(&[words]);
    }
    cluster.gnt(&add("second", "file", "-I other")).exits(2).says(&["no iallocator other", "allocator_dir"]);
    for command in ["migrate", "evacuate"] {
        cluster.gnt(&format!("node {command} -f -I other node3")).exits(2).says(&["no iallocator other"]);
    }
    cluster.ok("cluster modify --default-iallocator hail").says(&["nothing to change"]);
    cluster.gnt("cluster modify --default-iallocator site").exits(2).says(&["site", "expected hail"]);
    cluster.gnt(&add("second", "file", "-I ../site")).exits(2).says(&["../site"]);
}

#[test]
fn a_canceled_job_does_not_wait_for_its_allocator() {
    let cluster = small_cluster(2, 150);
    let pid = cluster.dir().join("pid");
    install(&cluster, "slow", &format!("echo $$ >{0}.new; mv {0}.new {0}; exec sleep 50", pid.display()));
    let id = cluster.submit(&add("web", "file", "-I slow"));
    crate::harness::cluster::wait_for("the allocator runs", || pid.exists());
    cluster.ok(&add("other", "file", ""));
    cluster.ok(&format!("job cancel {id}"));
    assert_eq!(cluster.job_end(id).status(), muster_proto::v1::JobStatus::Canceled);
    let process = format!("/proc/{}", fs::read_to_string(pid).unwrap().trim());
    crate::harness::cluster::wait_for("the allocator is killed", || !std::path::Path::new(&process).exists());
}
