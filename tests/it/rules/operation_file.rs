//! E6: the operation as JSON.

use serde_json::{Value, json};

use super::{POST, PRE, cluster_with_web1, lines};
use crate::harness::cluster::Cluster;

fn keep_files(cluster: &Cluster, node: u32, directory: &str) {
    cluster.script(
        node,
        directory,
        "10-keep",
        &format!("cat $GANETI_OPERATION_PATH >>{}/files", cluster.dir().display()),
    );
}

fn files(cluster: &Cluster) -> Vec<Value> {
    lines(cluster, "files").iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn e6_every_phase_gets_the_request_the_user_and_the_object_before_and_after() {
    let cluster = cluster_with_web1();
    for (node, directory) in [(1, "global-pre.d"), (3, PRE), (2, POST), (1, "global-post.d")] {
        keep_files(&cluster, node, directory);
    }
    cluster.ok("instance modify -m 96 --reason growth web1");
    let (job, files) = (cluster.last_job(), files(&cluster));
    assert!(files.len() == 4 && files.iter().all(|file| *file == files[0]), "{files:#?}");
    let file = &files[0];
    assert_eq!((&file["version"], &file["object_type"]), (&json!(1), &json!("INSTANCE")));
    assert_eq!((&file["job"]["id"], &file["job"]["user"]), (&json!(job.id), &json!(job.user)));
    assert_eq!((&file["job"]["reason"], &file["request"]["instance"]), (&json!("growth"), &json!("web1")));
    assert_eq!((&file["before"]["memory_mib"], &file["after"]["memory_mib"]), (&json!(64), &json!(96)));
}

#[test]
fn e6_run_and_rehearse_give_scripts_the_recorded_file() {
    let cluster = cluster_with_web1();
    keep_files(&cluster, 2, PRE);
    cluster.ok("instance modify -m 96 web1");
    let job = cluster.last_job().id;
    cluster.ok("instance modify -m 512 web1");
    cluster.ok(&format!("hooks run node2 {PRE}/10-keep --from-job {job}"));
    let files = files(&cluster);
    assert!(files[2] == files[0] && files[2] != files[1], "{files:#?}");

    let set = cluster.dir().join("set");
    std::fs::create_dir_all(set.join(PRE)).unwrap();
    cluster.script(
        3,
        PRE,
        "20-growth",
        "jq -e '.after.memory_mib <= 2 * .before.memory_mib' \"$GANETI_OPERATION_PATH\"",
    );
    std::fs::rename(cluster.node_dir(3).join("hooks").join(PRE), set.join(PRE)).unwrap();
    let rehearsed = cluster.gnt(&format!("hooks rehearse --set {} --last 1h", set.display()));
    rehearsed.exits(1).says(&["20-growth, on 2 jobs: would deny 1", &format!("job {}", job + 1)]);
}
