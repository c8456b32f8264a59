//! The only way to start a standby instance, and the manual's moves between two clusters.

use std::{fs, os::unix::fs::MetadataExt};

use super::{Sites, reach};
use crate::backups::{disk_files, disks, list, write};

#[test]
fn only_a_confirmed_promotion_starts_it_and_ends_its_updates_without_a_copy() {
    let Some(sites) = Sites::new(2, 2) else { return };
    let (second, content) = (&sites.second, disks(&sites.first, "web1"));
    for line in [
        "instance start web1",
        "instance start --force web1",
        "instance modify -m 96M web1",
        "instance grow-disk web1 0 1M",
        "instance rename web1 web2",
        "instance activate-disks web1",
        "instance reinstall -f web1",
        "backup restore -f --remote vault web1",
    ] {
        second.gnt(line).exits(1);
    }
    second.gnt("instance start web1").says(&["is a standby instance", "gnt-backup promote web1"]);
    second.ok("instance info web1").says(&["Standby", "generation 1"]);
    second.gnt("backup promote web1").exits(2).says(&["--source-is-stopped"]);
    second.ok("backup promote --dry-run web1").says(&["web1 gets generation 1 from", " old"]);

    // Its scripts can reach only the clone.
    let seen = second.dir().join("seen");
    second.script(
        2,
        "backup-drill.d",
        "10-look",
        &format!("ls {}/storage >{}", second.node_dir(2).display(), seen.display()),
    );
    second.ok("backup drill web1");
    assert_eq!(fs::read_to_string(seen).unwrap().matches(".raw").count(), 2);
    assert!(second.instance("web1").proven_ms.is_some() && second.instances().len() == 1);

    let written =
        || fs::metadata(&disk_files(second, "web1")[0]).map(|it| (it.ino(), it.modified().unwrap())).unwrap();
    let before = written();
    sites.manual(second, "After the loss of a site", 0).says(&["generation 1 from"]);
    assert!(written() == before && disks(second, "web1") == content);
    assert_eq!(second.instance("web1").status, "running");
    assert_eq!(second.node_dir(2).join("storage/standby").read_dir().unwrap().count(), 0);

    write(&sites.first, 1, 1);
    sites.upload();
    second.gnt("backup standby update web1").exits(1).says(&["ordinary instance"]);
    assert_eq!(list(second, "backup standby list", "name"), "");
    assert!(disks(second, "web1") == content);
}

#[test]
fn three_standby_instances_are_promoted_at_once() {
    let Some(sites) = Sites::new(1, 1) else { return };
    let (first, second) = (&sites.first, &sites.second);
    for name in ["app1", "db1"] {
        first.ok(&format!("instance add -t file -n node1 -s 1M -o none {name}"));
        first.ok(&format!("backup export -n node1 --remote vault {name}"));
        second.ok(&format!("backup standby update {name}"));
    }
    // The last one needs an update first.
    write(first, 0, 1);
    let content = sites.upload();
    second.ok("backup promote --dry-run app1 db1 web1");
    second.ok("backup promote --all --source-is-stopped --start");
    assert_eq!(list(second, "instance list", "name,status"), "app1:running db1:running web1:running");
    assert!(disks(second, "web1") == content);
}

mod long {
    use super::*;

    #[test]
    fn a_planned_move_is_refused_after_a_forced_stop() {
        let Some(sites) = Sites::new(1, 1) else { return };
        let (first, second) = (&sites.first, &sites.second);
        first.ok("instance start web1");
        crate::backups::forced_stops::ignore_power_button(first, "web1");
        first.ok("instance shutdown --timeout 1 web1");
        sites.upload();
        let promote = "backup promote --planned --source-is-stopped web1";
        second.gnt(promote).exits(1).says(&["after a forced stop"]);

        first.ok("instance start web1");
        first.ok("instance shutdown web1");
        sites.upload();
        second.ok(promote);
    }

    #[test]
    fn a_planned_move_and_the_way_back_lose_no_write() {
        let Some(sites) = Sites::new(1, 2) else { return };
        let (first, second) = (&sites.first, &sites.second);
        first.ok("instance start web1");
        sites.upload();
        let refused = second.gnt("backup promote --planned --source-is-stopped web1").exits(1);
        refused.says(&["generation 2 was made while its guest ran"]);

        let content = write(first, 1, 1);
        sites.manual(first, "A planned move", 0);
        sites.manual(second, "A planned move", 1);
        assert!(disks(second, "web1") == content && second.instance("web1").status == "running");
        first.gnt("instance start web1").exits(1).says(&["offline"]);

        sites.manual(second, "The way back", 0);
        sites.manual(first, "The way back", 1);
        reach(first, "web1:1:ok");
        let content = write(second, 2, 2);
        let shut_down = sites.vault.block_of(crate::standby::PAGE, "A planned move", 0);
        sites.vault.sh(second, &shut_down.replace("vault", "back").replace("node3", "node1")).exits(0);
        sites.manual(first, "A planned move", 1);
        assert!(disks(first, "web1") == content && first.instance("web1").status == "running");
        assert_eq!(first.instance("web1").mac, second.instance("web1").mac);

        // The first site's instance is a new source, which the second follows once its own is gone.
        second.ok("instance remove -f web1");
        second.ok("cluster watcher continue");
        second.ok("backup standby follow --every 1s vault");
        let content = sites.upload();
        crate::harness::cluster::wait_for("a new one", || {
            list(second, "backup standby list", "status") == "ok"
        });
        assert!(sites.held().1 == content);
    }

    #[test]
    fn all_are_promoted_with_their_last_upload_although_one_is_denied() {
        let Some(sites) = Sites::new(2, 2) else { return };
        let (first, second) = (&sites.first, &sites.second);
        for name in ["db", "mail"] {
            first.ok(&format!("instance add -t file -n node1 -s 1M -o none {name}"));
            first.ok(&format!("backup export -n node1 --remote vault {name}"));
        }
        write(first, 1, 1);
        let content = sites.upload();
        second.script(1, "instance-promote-pre.d", "10-deny", "[ $GANETI_INSTANCE_NAME != db ]");
        let promote = "backup promote --all --source-is-stopped --start";
        second.gnt(promote).exits(1).says(&["10-deny", "web1 gets generation 2", "later writes are lost"]);
        assert_eq!(list(second, "instance list", "name,status"), "db:ADMIN_down mail:running web1:running");
        assert!(disks(second, "web1") == content);

        second.unscript(1, "instance-promote-pre.d", "10-deny");
        second.ok("backup standby unfollow vault");
        second.ok(promote);
        second.gnt(promote).exits(1).says(&["there is no standby instance"]);
        second.ok("instance modify -t mirror -n node1 web1");
        second.ok("cluster verify");
    }

    #[test]
    fn one_whose_node_is_lost_is_created_again() {
        let Some(sites) = Sites::new(2, 2) else { return };
        let second = &sites.second;
        second.devcluster(&["kill", "node2"]).exits(0);
        second.ok("node modify -f --offline yes node2");
        second.gnt("backup promote --source-is-stopped web1").exits(1).says(&["node2"]);
        second.ok("instance remove -f web1");
        second.ok("backup standby update web1");
        second.ok("backup promote --source-is-stopped web1");
        assert!(disks(second, "web1") == disks(&sites.first, "web1"));
    }
}
