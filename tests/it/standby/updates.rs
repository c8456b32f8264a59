//! The updates that the master makes by itself, their cost, and the problems when they cannot be made.

use std::{fs, os::unix::fs::MetadataExt};

use super::{Sites, add_remote, reach};
use crate::{
    backups::{disk_files, disks, list, write},
    harness::cluster::wait_for,
    offsite::vault::scramble,
    storage_lab::sh,
    teams::Member,
};

#[test]
fn a_standby_instance_follows_changes_holes_growth_and_disks() {
    let Some(sites) = Sites::empty(2) else { return };
    let (first, second) = (&sites.first, &sites.second);
    first.ok("instance add -t file -n node1 -s 10M -o none --no-start web1");
    scramble(first, 0, 10);
    let content = sites.upload();
    sites.manual(second, "Setting up", 0);
    second.ok("backup standby follow --every 1s vault");
    reach(second, "web1:1:ok");
    assert!(disks(second, "web1") == content);
    let (volume, uuid) = (disk_files(second, "web1").remove(0), second.instance("web1").uuid);

    sh(&format!("fallocate --punch-hole --length 4M {}", disk_files(first, "web1")[0].display()));
    first.ok("instance grow-disk web1 0 3M");
    first.ok("instance modify -m 96M --disk add:size=1M web1");
    scramble(first, 12, 1);
    let content = sites.upload();
    reach(second, "web1:2:ok");
    assert!(disks(second, "web1") == content && second.instance("web1").memory_mib == 96);
    assert!(fs::metadata(&volume).unwrap().blocks() * 512 < 10 << 20);

    first.ok("instance modify -f --disk 1:remove web1");
    first.ok("instance rename web1 shop1");
    first.ok("backup export -n node1 --remote vault shop1");
    reach(second, "shop1:3:ok");
    assert!(disks(second, "shop1") == disks(first, "shop1"));
    assert_eq!((second.instance("shop1").uuid, disk_files(second, "shop1")), (uuid, vec![volume]));
    assert_eq!(second.instance("shop1").mac, first.instance("shop1").mac);
    second.ok("cluster verify");
}

mod long {
    use super::*;
    use crate::offsite::vault::{use_restic_0_18, wrap_restic};

    #[test]
    fn an_update_needs_only_the_changed_segments_also_without_a_mount_and_after_a_move() {
        let Some(sites) = Sites::new(2, 16) else { return };
        let packs = sites.vault.sh(&sites.first, "find repo/data -type f -size +1M | xargs").exits(0).stdout;
        let update = |generation: usize| {
            scramble(&sites.first, 4, 4);
            let content = sites.upload();
            // Without the data of the first upload, anything but an incremental download fails.
            sites.vault.sh(&sites.first, &format!("tar --remove-files -cf old.tar {packs}")).exits(0);
            sites.second.ok("backup standby update web1");
            sites.vault.sh(&sites.first, "tar -xf old.tar").exits(0);
            assert!(sites.held() == (generation, content));
        };
        update(2);
        sites.second.ok("instance move -f -n node1 web1");
        update(3);
        use_restic_0_18(&sites.second);
        update(4);
        wrap_restic(&sites.second, "[ $1 != mount ] || exit 1");
        scramble(&sites.first, 0, 1);
        let content = sites.upload();
        sites.second.ok("backup standby update web1");
        assert!(sites.held() == (5, content));
        sites.second.ok("cluster verify");
    }

    #[test]
    fn a_disk_of_2_tib_stays_sparse() {
        let Some(sites) = Sites::new(1, 1) else { return };
        sites.first.ok("cluster modify --ipolicy-disk-ratio 1000");
        sites.second.ok("cluster modify --ipolicy-disk-ratio 1000");
        sites.first.ok("instance grow-disk --absolute --ignore-ipolicy web1 0 2T");
        for mib in [(2 << 20) - 1, 1 << 20] {
            scramble(&sites.first, mib, 1);
            sites.first.ok("backup export -n node1 --remote vault web1");
            sites.second.ok("backup standby update web1");
        }
        sites.second.ok("backup promote --source-is-stopped web1");
        let [source, copy] = [&sites.first, &sites.second].map(|it| disk_files(it, "web1").remove(0));
        sh(&format!("qemu-img compare -f raw -F raw {} {}", source.display(), copy.display()));
        let copy = fs::metadata(copy).unwrap();
        assert!(copy.len() == 2 << 40 && copy.blocks() * 512 < 16 << 20);
    }

    #[test]
    fn old_data_an_unreadable_remote_and_a_changed_volume_are_problems() {
        let Some(sites) = Sites::new(1, 2) else { return };
        let (second, content) = (&sites.second, disks(&sites.first, "web1"));
        let reports = |text: &str| wait_for(text, || second.gnt("cluster verify").stdout.contains(text));
        second.ok("backup standby follow --every 1s --max-age 1s vault");
        reports("EINSTANCESTANDBY");
        second.ok("backup standby list").says(&["generation 1 from", "the limit is 1 s"]);
        wait_for("a problem", || second.gnt("cluster status --json").stdout.contains("EINSTANCESTANDBY"));
        second.ok("backup standby follow --max-age 1h vault");
        second.becomes_healthy();

        sites.vault.sh(second, "mv repo away").exits(0);
        reports("the listing of remote vault");
        second.gnt("backup promote --source-is-stopped web1").exits(1).says(&["--no-update"]);
        sites.vault.sh(second, "mv away repo").exits(0);
        assert!(sites.held() == (1, content));

        let changed = write(second, 3, 7);
        write(&sites.first, 1, 1);
        sites.upload();
        let advice = "--no-update --ignore-consistency";
        second.gnt("backup standby update web1").exits(1).says(&["has been changed", advice]);
        second.gnt("backup promote --source-is-stopped --no-update web1").exits(1).says(&[advice]);
        second.ok(&format!("backup promote --source-is-stopped {advice} web1"));
        assert!(disks(second, "web1") == changed);
    }

    #[test]
    fn networks_pools_and_projects_are_mapped_once_and_teams_see_only_their_own() {
        let Some(sites) = Sites::empty(1) else { return };
        let (first, second) = (&sites.first, &sites.second);
        for (cluster, network, subnet) in [(first, "lan", "192.0.2.0"), (second, "lan-b", "198.51.100.0")] {
            cluster.ok(&format!("network add --network {subnet}/24 {network}"));
            cluster.ok(&format!("network connect -N mode=bridged,link=br0 {network} default"));
        }
        first.ok("project add shop --networks lan");
        first.ok(
            "instance add -t file -n node1 -s 1M -o none --project shop --net 0:network=lan,ip=pool web1",
        );
        sites.upload();
        let [owner, other] =
            ["shop-b", "blog"].map(|it| Member::team(second, it, "--networks lan-b --remotes all"));
        fs::create_dir(second.dir().join("slow")).unwrap();
        second.ok(&format!("storage add slow file dir={}/slow", second.dir().display()));
        add_remote(&sites.vault, second);
        second.ok("backup standby follow --every 1s vault");
        reach(second, "web1:-:failed");
        second.ok("backup standby list").says(&["--map-project shop="]);
        second.gnt("cluster verify").exits(1).says(&["the creation of standby instance web1"]);

        sites.manual(second, "Mappings", 0);
        reach(second, "web1:1:ok");
        let before = second.instance("web1");
        assert_eq!((before.project.as_str(), before.disks[0].pool.as_str()), ("shop-b", "slow"));
        assert!(before.ip.as_ref().unwrap().starts_with("198.51.100."));
        sites.upload();
        reach(second, "web1:2:ok");
        assert_eq!(second.instance("web1").ip, before.ip);

        owner.ok("backup standby list").says(&["web1"]);
        other.ok("backup standby list").does_not_say("web1");
        for line in ["backup standby update web1", "backup promote --source-is-stopped web1"] {
            owner.refused(line, "operator");
        }
        owner.refused("instance start web1", "standby instance");

        // A removed one stays away until it is asked for.
        second.ok("instance remove -f web1");
        sites.upload();
        second.ok("backup standby follow --every 1s vault");
        assert_eq!(list(second, "backup standby list", "name"), "");
        second.ok("backup standby update web1");
        reach(second, "web1:3:ok");
    }
}
