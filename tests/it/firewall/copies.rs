//! Backups, clones and rollbacks keep a NIC's groups, or say that they do not.

use super::{ADD, groups, simulated};

const IMPORT: &str = "backup import -t file --src-node node1 --src-dir";

#[test]
fn a_copy_keeps_its_groups_or_is_refused_or_warned() {
    let cluster = simulated(1);
    cluster.ok("network modify --security-groups web lan");
    cluster.ok(&format!("{ADD} --no-start --net 0:network=lan,ip=pool,security_groups=db db1"));
    cluster.ok("backup export -n node1 db1");
    cluster.ok("instance clone --no-start db1 cloned").does_not_say("security group");
    cluster.ok(&format!("{IMPORT} db1 imported")).does_not_say("security group");
    for name in ["cloned", "imported"] {
        assert_eq!(groups(&cluster, name), "db+web");
        cluster.ok(&format!("instance remove -f {name}"));
    }
    let lost = "NIC 0 does not get the security groups web";
    cluster.ok("instance clone --no-start --net 0:network=dmz db1 moved").says(&[lost]);
    cluster.ok("instance remove -f moved");

    cluster.ok("instance modify --net 0:security_groups=none db1");
    cluster.ok("firewall remove db");
    cluster.ok("network modify --security-groups none lan");
    cluster
        .gnt(&format!("{IMPORT} db1 late"))
        .exits(1)
        .says(&["security group db", "--net 0:security_groups="]);
    cluster.ok(&format!("{IMPORT} db1 --net 0:security_groups=none late")).says(&[lost]);
}

#[test]
fn a_rollback_or_a_restore_reopens_no_port() {
    let cluster = simulated(1);
    cluster.ok(&format!("{ADD} --no-start --net 0:network=lan,ip=pool db1"));
    cluster.ok("instance snapshot create db1 open");
    cluster.ok("backup export -n node1 db1");
    cluster.ok("instance modify --net 0:security_groups=db --net add:network=dmz,security_groups=web db1");
    cluster
        .ok("instance snapshot rollback -f db1 open")
        .says(&["NIC 0 keeps security_groups=db", "do not have the security groups web"]);
    assert_eq!(groups(&cluster, "db1"), "db");
    cluster.ok("backup restore -f db1");
    assert_eq!(groups(&cluster, "db1"), "db");
}
