//! Local pools in which several nodes see the same storage. `lvm` has the same for a volume group.

use std::fs;

use crate::{
    harness::cluster::{Cluster, wait_for},
    storage_lab::VolumeDir,
};

const ADD: &str = "instance add -s 1M -m 64M -o none --no-start";

#[test]
fn a_local_pool_is_refused_once_several_nodes_reach_its_directory() {
    let (cluster, dir) = (Cluster::with_sharing_noticed(&["--nodes", "3"], |_| {}), VolumeDir::new());
    cluster
        .gnt(&format!("storage add nas file dir={dir}"))
        .exits(1)
        .says(&["node1, node2, node3 see the same directory", "sharedfile"]);
    cluster.ok(&format!("storage add common sharedfile dir={dir}"));
    cluster.ok(&format!("{ADD} -t mirror db1"));
    cluster.ok("cluster verify");
    cluster.ok("instance remove -f db1");
    cluster.ok("storage remove common");

    cluster.ok("group add north");
    cluster.ok("group assign-nodes north node1");
    cluster.ok(&format!("storage add nas file dir={dir} --groups north"));
    cluster.ok(&format!("{ADD} --pool nas web1"));
    cluster.ok("storage modify --all-groups nas");
    for flags in ["-t mirror", "-t file -n node2"] {
        cluster.gnt(&format!("{ADD} --pool nas {flags} web2")).exits(1).says(&["see the same directory"]);
    }
    cluster.gnt("cluster verify").exits(1).says(&["ENODESTORAGE", "pool nas must be local"]);
    // Its guests run, and can leave it.
    cluster.ok("instance start web1");
    cluster.ok("instance shutdown web1");
    cluster.ok("instance modify --pool file web1");
    cluster.ok("storage modify --groups north nas");
    cluster.ok(&format!("{ADD} --pool nas web2"));
}

#[test]
fn the_built_in_pool_takes_no_volumes_on_the_nodes_that_share_it() {
    let cluster = Cluster::with_sharing_noticed(&["--nodes", "3"], |_| {});
    let storage = |node| cluster.node_dir(node).join("storage");
    fs::remove_dir_all(storage(3)).unwrap();
    std::os::unix::fs::symlink(storage(2), storage(3)).unwrap();
    wait_for("verify reports it", || {
        cluster.gnt("cluster verify").stdout.contains("node2, node3 see the same directory")
    });
    cluster.gnt(&format!("{ADD} -t mirror -n node2:node3 db1")).exits(1).says(&["pool file must be local"]);
    cluster.ok(&format!("{ADD} -t file -n node1 web1"));
}
