//! `dtotal` and `dfree` in a cluster with an added pool.

use std::fs;

use serde_json::Value;

use crate::{
    harness::{cluster::Cluster, small_disk::SmallDisk, tools::not_run},
    web::{send, serve},
};

#[test]
fn both_interfaces_report_the_pool_that_instances_use() {
    let cluster = Cluster::up(1);
    let dir = cluster.dir().join("small");
    fs::create_dir(&dir).unwrap();
    let Some(_disk) = SmallDisk::mount(&dir, 64) else {
        return not_run("the space of a pool: mounting a file system needs root");
    };
    cluster.ok(&format!("storage add small file dir={}", dir.display()));
    let web = serve(&cluster, "");
    let spaces = || {
        let listed = cluster.ok("node list --live --json").stdout;
        [listed, send(&web, "GET", "/2/nodes?bulk=1", &Value::Null).1].map(|text| {
            let nodes: Value = serde_json::from_str(&text).unwrap();
            ["dtotal", "dfree"].map(|field| nodes[0][field].as_u64().unwrap())
        })
    };
    assert!(spaces().iter().all(|[total, _]| *total > 64), "an unused pool does not count");
    cluster.ok("instance add -t file --disk 0:size=8M,pool=small -n node1 -o none web1");
    fs::write(dir.join("filler"), vec![1; 19 << 19]).unwrap();
    assert_eq!(spaces(), [[64, 54]; 2]);
}
