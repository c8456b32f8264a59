//! The rules of resizing a running guest. `debian::resizing` has a guest that cooperates.

use super::fields;
use crate::{
    harness::{cluster::Cluster, guests},
    teams::Member,
};

#[test]
fn a_guest_grows_within_its_ceilings_and_its_quota() {
    let cluster = Cluster::up(1);
    let team = Member::team(&cluster, "blue", "--quota memory=1G");
    let has = || fields(&cluster, "web1", "oper_ram,oper_vcpus");
    team.ok("instance add -t diskless -o none --no-nics -B memory=256,memory_ceiling=8G,vcpus_ceiling=4 -H balloon web1");
    team.ok("instance modify -B maxmem=768,vcpus=3 web1").does_not_say("next start");
    assert_eq!(has(), "768 3");
    team.refused("instance modify -B maxmem=2G web1", "quota");

    team.ok("instance modify --runtime-memory 300M web1");
    assert_eq!(has(), "300 3");
    team.refused("instance add -t diskless -o none --no-nics -m 512M web2", "quota");
    for wrong in ["255M", "1G"] {
        team.refused(
            &format!("instance modify --runtime-memory {wrong} web1"),
            "from minmem=256 to maxmem=768",
        );
    }
    team.ok("instance modify --runtime-memory 768M web1");

    for (change, why) in
        [("vcpus=5", "raise vcpus_ceiling"), ("vcpus=2", "none can be removed"), ("maxmem=800", "128M")]
    {
        cluster.ok(&format!("instance modify -B {change} web1")).says(&[why, "next start"]);
        cluster.gnt(&format!("instance modify --hotplug -B {change} web1")).exits(1).says(&[why]);
    }
    cluster.ok("instance modify --no-hotplug -B maxmem=1G,vcpus=4 web1").says(&["next start"]);
    assert_eq!(has(), "768 3");
    cluster.ok("instance modify -B maxmem=1G,vcpus=4 web1").does_not_say("next start");
    assert_eq!(has(), "1024 4");

    cluster.ok("instance shutdown web1");
    team.refused("instance modify --runtime-memory 300M web1", "is down");
    cluster.ok("instance start -H balloon=false web1");
    team.refused("instance modify --runtime-memory 300M web1", "has no balloon");
}

#[test]
fn disks_migrate_after_a_vcpu_was_added() {
    let cluster = guests::cluster(2);
    let options = "-B memory=96,vcpus_ceiling=4 -H disk_type=scsi-hd,scsi_controller_type=virtio-scsi-pci";
    cluster.ok(&format!("instance add -t sharedfile -s 8M -n node1 -o tiny --no-nics {options} web1"));
    guests::booted(&cluster, 1, "web1", 1);
    cluster.ok("instance modify -B vcpus=2 web1").says(&["offline without its agent"]);
    cluster.ok("instance migrate -f -n node2 web1");
    assert_eq!(guests::shell(&cluster, "echo =$(cat /sys/devices/system/cpu/present)"), ["0-1"]);
}

mod long {
    use super::*;

    #[test]
    fn the_job_says_when_a_guest_does_not_cooperate() {
        let cluster = guests::cluster(2);
        let options = "-B maxmem=64,minmem=32,memory_ceiling=1G -H balloon,machine_version=pc";
        cluster.ok(&format!("instance add -t diskless -n node1 -o none --no-nics {options} web1"));
        cluster
            .gnt("instance modify --runtime-memory 32M web1")
            .exits(1)
            .says(&["stopped at 64M instead of 32M"]);
        cluster.ok("instance modify -B maxmem=192 web1").says(&["warning", "did not react"]);
        cluster.ok("instance migrate -f -n node2 web1");
        assert_eq!(fields(&cluster, "web1", "oper_ram"), "192");
    }
}
