//! Limits on the IOPS and bandwidth of disks.

use std::time::Instant;

use serde_json::json;

use super::fields;
use crate::{
    harness::{
        cluster::Cluster,
        guests::{self, shell},
    },
    teams::Member,
};

#[test]
fn a_member_cannot_shed_a_limit() {
    let cluster = Cluster::up(1);
    let team = Member::team(&cluster, "blue", "");
    let limits = || fields(&cluster, "web1", "disk.iops_limit/0,disk.bandwidth_limit/0");
    cluster.ok("cluster modify -D file:bandwidth_limit=80");
    team.ok("instance add -t file -s 1M -o none --no-nics web1");
    team.ok("instance snapshot create web1");
    cluster.ok("instance modify --disk 0:iops_limit=200,bandwidth_limit=500 web1").does_not_say("next start");
    for value in ["0", "default", "900"] {
        team.refused(
            &format!("instance modify --disk 0:iops_limit={value} web1"),
            "disk parameter iops_limit",
        );
    }
    team.ok("instance modify -f --disk add:size=1M --disk 0:remove web1");
    assert_eq!(limits(), "200 80");
    team.ok("instance shutdown web1");
    team.ok("instance snapshot rollback -f web1");
    assert_eq!(limits(), "200 80");
}

/// Returns the limits that QEMU has for each disk of web1.
fn in_qemu(cluster: &Cluster, node: u32) -> Vec<[u64; 2]> {
    let devices = guests::qmp(&guests::monitor(cluster, node, "web1"), "query-block", json!({})).unwrap();
    devices
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["removable"] == false)
        .map(|it| ["iops", "bps"].map(|key| it["inserted"][key].as_u64().unwrap()))
        .collect()
}

#[test]
fn every_kind_of_disk_has_its_limits_from_the_start() {
    let cluster = guests::cluster(1);
    cluster.ok("instance add -t file -n node1 --disk 0:size=2T,iops_limit=7 -o none -m 32M --no-nics --no-start --ignore-capacity web1");
    for model in ["ide", "scsi-hd", "paravirtual"] {
        cluster.ok("instance shutdown --timeout 0 web1");
        cluster.ok(&format!("instance start -H disk_type={model} web1"));
        assert_eq!(in_qemu(&cluster, 1), [[7, 0]], "{model}");
    }
    cluster.ok(
        "instance modify --disk 0:iops_limit=0 --disk add:size=1M,bandwidth_limit=3 --ignore-capacity web1",
    );
    assert_eq!(in_qemu(&cluster, 1), [[0, 0], [0, 3 << 20]]);
}

mod labs {
    use super::*;

    /// A busy machine can only make the guest slower, so these bounds cannot fail by chance.
    #[test]
    fn a_limited_disk_stays_within_its_limit_after_a_backup_a_migration_and_a_move() {
        let cluster = guests::cluster(2);
        cluster.ok(
            "instance add -t mirror -n node1:node2 --disk 0:size=16M,iops_limit=20 -m 96M -o tiny --no-nics web1",
        );
        guests::booted(&cluster, 1, "web1", 1);
        // QEMU lets a tenth of a second's worth and one request pass at once.
        let takes_two_seconds = |options: &str| {
            let begun = Instant::now();
            assert_eq!(shell(&cluster, &format!("dd {options}; echo =$?")), ["0"]);
            assert!(begun.elapsed().as_secs() >= 2, "{options}: {:?}", begun.elapsed());
        };
        takes_two_seconds("if=/dev/vda of=/dev/null iflag=direct bs=4k count=44");
        cluster.ok("instance modify --disk 0:iops_limit=0,bandwidth_limit=2 web1").does_not_say("next start");
        for line in
            ["backup export -n node2 --noshutdown", "instance migrate -f", "instance modify -t sharedfile"]
        {
            guests::in_sync(&cluster, "web1");
            cluster.ok(&format!("{line} web1"));
            takes_two_seconds("if=/dev/zero of=/dev/vda oflag=direct bs=64k count=70");
        }
        assert_eq!(in_qemu(&cluster, 2), [[0, 2 << 20]]);
    }
}
