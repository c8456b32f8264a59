//! Commands check the copy that they keep.

use std::fs;

use super::{byte, mirrored, power_off, shows};
use crate::guests::pairs;

#[test]
fn the_last_copy_is_neither_deleted_nor_left_for_a_missing_one() {
    let cluster = mirrored();
    cluster.ok("instance shutdown --timeout 0 web1");
    let (disk, replica) = pairs(&cluster, "web1").remove(0);
    fs::write(&disk, "").unwrap();
    cluster.gnt("instance modify -t file web1").exits(1).says(&["has 0 bytes"]);
    fs::remove_file(&disk).unwrap();
    for command in ["modify -t file", "remove-mirror -b sda -p 1", "replace-disks -s"] {
        cluster.gnt(&format!("instance {command} web1")).exits(1).says(&["replace-disks -p web1"]);
    }
    cluster.ok("instance replace-disks -p web1");

    fs::remove_file(&replica).unwrap();
    cluster.gnt("instance failover -f web1").exits(1);
    cluster.gnt("instance failover -f --ignore-consistency web1").exits(1).says(&["replace-disks -s web1"]);
    cluster.gnt("cluster verify").exits(1).says(&["replace-disks -s web1"]);
    shows(&cluster, "instance info web1", "inconsistent");
    cluster.ok("instance start web1");
    cluster.gnt("instance sync-mirrors web1").exits(1).says(&["replace-disks -s web1"]);
    cluster.ok("instance replace-disks -s web1");

    power_off(&cluster, 2);
    cluster.ok("node modify --offline yes node2");
    cluster.gnt("instance remove-mirror -b sda -p 2 web1").exits(1).says(&["cannot be checked"]);
    cluster.ok("instance failover -f --fenced web1");
    assert_eq!(byte(&pairs(&cluster, "web1")[0].0), 1);
}
