//! `gnt-backup restore`.

use crate::{
    backups::{disk_files, disks, list, write},
    cluster::Cluster,
    guests,
};

#[test]
fn a_restore_keeps_the_identity_and_the_old_disks_until_it_has_succeeded() {
    let cluster = Cluster::up(3);
    cluster.ok(
        "instance add -t mirror -n node1:node2 --disk 0:size=2M --disk 1:size=1M --ip 192.0.2.7 -o none web1",
    );
    let saved = write(&cluster, 1, 1);
    cluster.ok("backup export -n node3 --incremental web1");
    cluster.gnt("backup restore -f web1").exits(1).says(&["shut it down"]);
    for line in [
        "shutdown web1",
        "grow-disk web1 0 1M",
        "modify --disk add:size=1M web1",
        "modify --disk 1:remove -H nic_type=e1000 web1",
    ] {
        cluster.ok(&format!("instance {line}"));
    }
    let identity = || list(&cluster, "instance list", "uuid,mac,ip,pnode,snodes,disk_template");
    let (before, later, old_files) = (identity(), write(&cluster, 2, 2), disk_files(&cluster, "web1"));
    cluster.ok("instance modify -B protected=true web1");
    cluster.gnt("backup restore -f web1").exits(1).says(&["protected"]);
    cluster.ok("instance modify -B protected=false web1");
    cluster.gnt("backup restore -f --generation 2 web1").exits(1).says(&["no generation 2"]);
    cluster.faults(2, "[write_image]\nfail = \"the disk is broken\"\n");
    cluster.gnt("backup restore -f web1").exits(1);
    assert!(disks(&cluster, "web1") == later);
    cluster.faults(2, "");

    cluster.ok("backup restore -f web1").says(&["is not in the backup", "nic_type=paravirtual"]);
    assert!(disks(&cluster, "web1") == [&saved[..], &later[1..]].concat());
    assert_eq!((identity(), old_files[0].exists()), (before, false));
    for ((_, replica), saved) in guests::pairs(&cluster, "web1").iter().zip(&saved) {
        assert!(std::fs::read(replica).unwrap() == *saved);
    }
    cluster.ok("backup export -n node3 --incremental web1");
    assert!(crate::backups::restored(&cluster, 3, 2) == disks(&cluster, "web1"));
    cluster.ok("cluster verify").does_not_say("ORPHAN");
}
