//! Copies to a file system that is too small for their data.

use std::fs;

use super::{add_with_data, assert_copy, disk};
use crate::harness::{guests, small_disk::SmallDisk, tools::not_run};

#[test]
fn a_full_target_is_named_and_leaves_the_source_intact() {
    let cluster = guests::cluster(3);
    let storage = cluster.node_dir(3).join("storage");
    let Some(_mounted) = SmallDisk::mount(&storage, 16) else {
        return not_run("copies to a full file system: this needs the right to mount");
    };
    cluster.ok("cluster modify --ipolicy-disk-ratio 1000");
    let expected = add_with_data(&cluster, 32);
    let fails = |line: &str, why: &str| {
        cluster.gnt(line).exits(1).says(&["node3", why]);
        assert_eq!(fs::read_dir(&storage).unwrap().count(), 0, "{line}");
        assert_copy(&disk(&cluster, "web1"), &expected);
    };
    fails("instance move -f -n node3 web1", "not enough space");
    cluster.ok("instance start web1");
    fails("instance clone -n node3 web1 web2", "not enough space");
    fails("instance move -f --live -n node3 web1", "No space left on device");
    fails("instance modify -t mirror -n node3 web1", "No space left on device");
    guests::has_status(&cluster, "web1", "running");
}
