//! Standby instances on real Ceph and LVM, where a volume has no modification time and an update cannot punch holes in a file.

mod long {
    use crate::{
        backups::{disk_files, disks},
        offsite::vault::scramble,
        standby::{Sites, add_remote},
        storage_lab::{ceph, enter, sh},
    };

    /// Follows a source into the pool that `gnt-storage add far` creates with these arguments, and promotes it there.
    fn follows_into(pool: &str, template: &str) {
        let Some(sites) = Sites::empty(2) else { return };
        let (first, second) = (&sites.first, &sites.second);
        let holds = |content: Vec<Vec<u8>>| {
            second.ok("instance clone --no-start -t file -n node1 web1 copy");
            assert!(disks(second, "copy") == content);
            second.ok("instance remove -f copy");
        };
        first.ok("instance add -t file -n node1 -s 10M -o none --no-start web1");
        scramble(first, 0, 10);
        let content = sites.upload();
        second.ok(&format!("storage add far {pool}"));
        add_remote(&sites.vault, second);
        second.ok("cluster watcher pause 1d");
        second.ok("backup standby follow --pool far vault");
        second.ok("backup standby update -n node2 web1");
        second.ok("instance list --no-headers -o disk_template web1").says(&[template]);
        holds(content);

        // The first hole is a whole segment, and the second a part of one. Neither size is a whole number of extents.
        let disk = disk_files(first, "web1").remove(0);
        sh(&format!("fallocate --punch-hole --length 5M {}", disk.display()));
        first.ok("instance grow-disk web1 0 3M");
        first.ok("instance modify --disk add:size=1M web1");
        scramble(first, 12, 1);
        let content = sites.upload();
        second.ok("backup standby update web1");
        holds(content);

        scramble(first, 1, 1);
        let content = sites.upload();
        second.ok("backup promote --source-is-stopped web1").says(&["generation 3"]);
        holds(content);
        assert!(second.instance("web1").disks.iter().all(|disk| disk.pool == "far"));
        second.gnt("cluster verify").does_not_say("belong to no instance");
    }

    #[test]
    fn ceph_gets_changes_holes_growth_and_a_new_disk() {
        let Some(params) = ceph() else { return };
        follows_into(&format!("rbd {params}"), "rbd");
    }

    #[test]
    fn lvm_gets_changes_holes_growth_and_a_new_disk() {
        if enter("lvm").is_none() {
            return;
        }
        sh("modprobe fuse");
        follows_into("lvm vg=muster devices=/dev/ubda", "plain");
    }
}
