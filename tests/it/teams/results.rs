//! A member's rights follow from what a job does, not from the words of the request.

use std::fs;

use super::Member;
use crate::harness::cluster::Cluster;

const ADD: &str = "instance add -t file -s 8M -m 128M --no-start";

#[test]
fn a_rollback_keeps_the_admin_s_parameters_and_obeys_the_policy() {
    let cluster = Cluster::up(1);
    let shop = Member::team(&cluster, "shop", "");
    shop.ok(&format!("{ADD} -o none web1"));
    shop.ok("instance snapshot create web1 large");
    shop.ok("instance modify -m 64M web1");
    cluster.ok("instance modify -H cpu_mask=0 web1");
    cluster.ok("cluster modify --specs-mem-size max=96M");
    shop.refused("instance snapshot rollback -f web1 large", "instance policy");
    cluster.ok("cluster modify --specs-mem-size max=1G");
    shop.ok("instance snapshot rollback -f web1 large");
    cluster.ok("instance list --no-headers --separator=: -o be/maxmem,hv/cpu_mask web1").says(&["128", ":0"]);
}

#[test]
fn a_withdrawn_pool_takes_no_new_disk() {
    let cluster = Cluster::up(1);
    let shop = Member::team(&cluster, "shop", "");
    shop.ok(&format!("{ADD} -o none web1"));
    cluster.ok("project modify shop --pools none");
    shop.refused("instance modify --disk add:size=8M web1", "pool");
    shop.ok("instance modify -m 96M web1");
}

#[test]
fn a_restore_or_a_clone_is_no_new_use_of_an_image() {
    let cluster = Cluster::up(1);
    let (image, mut bytes) = (cluster.dir().join("image.raw"), vec![0; 1 << 20]);
    (bytes[0], bytes[510], bytes[511]) = (0xeb, 0x55, 0xaa);
    fs::write(&image, bytes).unwrap();
    for name in ["old", "new"] {
        cluster.ok(&format!("os add {name} {}", image.display()));
    }
    let shop = Member::team(&cluster, "shop", "");
    shop.ok(&format!("{ADD} -o old web1"));
    shop.ok("backup export -n node1 --incremental web1");
    cluster.ok("project modify shop --images new");
    shop.ok("instance clone web1 web2");
    shop.refused("instance reinstall -f web1", "old");
    shop.ok("instance remove -f web1");
    shop.ok("backup import -t file --src-node node1 web1");
    shop.refused(&format!("{ADD} -o old web3"), "old");
}
