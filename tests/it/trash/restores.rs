//! Removals, and restores of each kind of entry.

use super::{add, byte, entries, mark, newest};
use crate::{
    backups::disk_files,
    harness::cluster::{Cluster, wait_for},
};

#[test]
fn a_removed_instance_comes_back_whole_and_stopped() {
    let cluster = Cluster::up(3);
    cluster.ok("network add --network 192.0.2.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
    cluster.ok("project add shop --networks lan");
    let flags = "--project shop --tags gold --net 0:network=lan,ip=pool";
    let names =
        [("web1", "-t file -n node2"), ("web2", "-t mirror -n node2:node3"), ("web3", "-t file -n node3")];
    for ((name, place), byte) in names.into_iter().zip(1..) {
        add(&cluster, &format!("{place} {flags}"), name, byte);
    }
    cluster.ok("instance snapshot create web1 before");
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.ok("instance start web1");
    let listing = |names: &str| {
        let fields = "name,uuid,project,tags,pnode,snodes,disk_template,disk.sizes,nic.macs,nic.ips";
        cluster.ok(&format!("instance list -o {fields} {names}")).stdout
    };
    let (before, address) =
        (listing("web1 web2"), cluster.ok("instance list --no-headers -o ip web3").stdout);
    cluster.ok("instance remove -f --dry-run web1").says(&["the trash keeps instance web1 for up to 7d"]);
    for (name, _) in names {
        cluster.ok(&format!("instance remove -f {name}"));
    }
    cluster.ok("cluster verify");
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);

    cluster.script(1, "instance-add-pre.d", "10-mode", "echo \"mode $GANETI_INSTANCE_ADD_MODE\"; exit 1");
    cluster.gnt("trash restore web1").exits(1).says(&["mode restore"]);
    cluster.unscript(1, "instance-add-pre.d", "10-mode");
    cluster.ok("trash restore web1");
    cluster.ok("trash restore web2");
    assert_eq!(listing("web1 web2"), before);
    assert_eq!([byte(&cluster, "web1"), byte(&cluster, "web2")], [1, 2]);
    assert_eq!(cluster.instance("web1").status, "ADMIN_down");
    cluster.ok("instance snapshot list web1").says(&["before"]);
    cluster.ok("backup restore -f web1");
    cluster.ok("instance failover -f web2");
    assert_eq!(byte(&cluster, "web2"), 2);

    // Its name and its address have been taken meanwhile.
    add(&cluster, &format!("-t file -n node1 --net 0:network=lan,ip={}", address.trim()), "web3", 4);
    cluster.gnt("trash restore web3").exits(1).says(&["already exists", "--name"]);
    cluster.ok("trash restore --name old3 web3").says(&[address.trim()]);
    assert_eq!([byte(&cluster, "old3"), byte(&cluster, "web3")], [3, 4]);
    cluster.ok("instance start web1 web2 old3");
    cluster.ok("cluster verify");
}

#[test]
fn overwritten_content_comes_back_and_so_does_what_that_replaces() {
    let cluster = Cluster::up(2);
    cluster.os(2, "fresh", "printf '\\011' | dd of=\"$DISK_0_PATH\" conv=notrunc");
    add(&cluster, "-t file -n node2", "web1", 1);
    cluster.ok("instance snapshot create web1 first");
    cluster.ok("backup export -n node1 --incremental web1");
    for (line, new) in [
        ("instance snapshot rollback -f web1 first", 1),
        ("backup restore -f web1", 1),
        ("instance reinstall -f -o fresh web1", 9),
    ] {
        mark(&cluster, "web1", 2);
        cluster.ok(line).says(&["the trash keeps the former content of disk sda of web1"]);
        assert_eq!(byte(&cluster, "web1"), new, "{line}");
        for expected in [2, new] {
            cluster.ok(&format!("trash restore -f {}", newest(&cluster)));
            assert_eq!(byte(&cluster, "web1"), expected, "{line}");
        }
    }
    cluster.gnt("trash restore web1").exits(1).says(&["several entries"]);
    cluster.ok("instance rename web1 web2");
    cluster.ok("instance start web2");
    cluster.gnt(&format!("trash restore -f {}", newest(&cluster))).exits(1);
    cluster.ok(&format!("trash restore --name look {}", newest(&cluster)));
    assert_eq!([byte(&cluster, "look"), byte(&cluster, "web2")], [2, 9]);
    cluster.ok("cluster verify");
}

#[test]
fn a_disk_a_snapshot_and_backups_come_back_but_not_what_retention_prunes() {
    let cluster = Cluster::up(2);
    add(&cluster, "-t file -n node2", "web1", 1);
    cluster.ok("instance modify --disk add:size=1M web1");
    cluster.ok("instance snapshot create web1 first");
    for _ in 0..3 {
        cluster.ok("backup export -n node1 --incremental --keep 2 web1");
    }
    cluster.ok("instance move -f -n node1 web1");
    assert_eq!(entries(&cluster), [""; 0]);
    let listing = || {
        ["instance list -o name,disk.sizes", "instance snapshot list web1", "backup list"]
            .map(|line| cluster.ok(line).stdout)
    };
    let before = listing();
    for (line, entry) in [
        ("instance modify -f --disk 0:remove web1", "web1:disk"),
        ("instance snapshot remove -f web1 first", "web1:snapshot"),
        ("backup remove -f -n node1 --all web1", "web1:backup"),
    ] {
        cluster.ok(line);
        assert_eq!(entries(&cluster), [entry]);
        cluster.ok("cluster verify");
        cluster.ok("trash restore -f web1");
        assert_eq!(listing(), before, "{line}");
    }
    assert_eq!((byte(&cluster, "web1"), entries(&cluster).len()), (1, 0));
    cluster.ok("backup verify web1");
}

#[test]
fn a_purge_deletes_at_once_and_an_admin_can_turn_the_trash_off() {
    let cluster = Cluster::up(2);
    let [first, second, third] =
        ["web1", "web2", "web3"].map(|name| add(&cluster, "-t file -n node2", name, 1));
    cluster.ok("instance remove -f --purge web1").says(&["the trash keeps nothing"]);
    cluster.ok("instance remove -f web2");
    assert_eq!((first.exists(), second.exists()), (false, true));
    cluster.gnt("trash purge web2").exits(2).says(&["deletes instance web2 for good"]);
    cluster.ok("trash purge -f web2");
    cluster.gnt("trash restore web2").exits(1).says(&["nothing under", "web2"]);
    cluster.gnt("cluster modify --upkeep trash_period=never").says(&["never", "none"]);
    cluster.ok("cluster modify --upkeep trash_period=none");
    cluster.ok("instance remove -f web3").says(&["trash_period is none"]);
    assert_eq!((second.exists(), third.exists(), entries(&cluster).len()), (false, false, 0));
}

#[test]
fn a_short_name_does_not_expand_while_the_trash_has_it() {
    let cluster = Cluster::up(1);
    for name in ["shop", "shop.example.org", "mail.example.org"] {
        add(&cluster, "-t file -n node1", name, 1);
    }
    cluster.ok("instance remove -f shop");
    cluster.gnt("instance remove -f shop").exits(1);
    cluster.gnt("instance start shop").exits(1);
    cluster.ok("instance start mail");
    cluster.ok("trash purge -f shop");
    cluster.ok("instance start shop");
}

#[test]
fn removing_a_node_or_a_pool_names_its_trash() {
    let cluster = Cluster::up(3);
    let dir = cluster.dir().join("pool");
    std::fs::create_dir(&dir).unwrap();
    cluster.ok(&format!("storage add extra sharedfile dir={}", dir.display()));
    cluster.ok("instance add -t sharedfile --disk 0:size=1M,pool=extra -n node1 -o none pooled");
    let local = add(&cluster, "-t file -n node3", "local", 1);
    add(&cluster, "-t file -n node2", "other", 1);
    for name in ["pooled", "local", "other"] {
        cluster.ok(&format!("instance remove -f {name}"));
    }
    cluster.ok("storage remove extra").says(&["instance pooled"]);
    cluster.ok("node remove node3").says(&["instance local"]);
    assert_eq!(entries(&cluster), ["other:instance"]);
    assert_eq!((local.exists(), std::fs::read_dir(&dir).unwrap().count()), (false, 0));
}

#[test]
fn a_pool_that_cannot_report_its_space_has_no_trash_by_default() {
    if !crate::storage_lab::is_root() {
        return;
    }
    let cluster = Cluster::up(1);
    let _dir = crate::pools::loop_pool(&cluster);
    for name in ["web1", "web2"] {
        cluster
            .ok(&format!("instance add -t ext --disk 0:size=4M,pool=san -n node1 -o none --no-start {name}"));
    }
    cluster
        .ok("instance remove -f --dry-run web1")
        .says(&["cannot keep disk 0", "does not report its space"]);
    cluster.ok("instance remove -f web1");
    cluster.ok("storage modify san keep_trash=yes");
    cluster.ok("instance remove -f web2");
    assert_eq!(entries(&cluster), ["web2:instance"]);
    cluster.ok("trash restore web2");
}

#[test]
fn a_mirror_that_was_removed_while_its_primary_was_dead_comes_back_on_its_secondary() {
    let cluster = Cluster::up(3);
    add(&cluster, "-t file -n node2", "web1", 1);
    cluster.ok("instance modify -t mirror -n node3 web1");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance remove -f web1");
    cluster.ok("trash restore web1").says(&["no longer mirrored"]);
    assert_eq!((cluster.instance("web1").primary.as_str(), byte(&cluster, "web1")), ("node3", 1));
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok("node modify --offline no node2");
    cluster.becomes_healthy();
}

#[test]
fn going_back_revives_no_removed_ssh_key() {
    let cluster = Cluster::up(1);
    let [old, new] = ["old", "new"].map(|name| {
        let file = cluster.dir().join(name);
        let key = if name == "old" {
            "IOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
        } else {
            "IAfuCHKVTjquxvt6CM6tdG4SLp1Btn/nOeHHE5UOzRdf"
        };
        std::fs::write(&file, format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAA{key} {name}@example.org\n"))
            .unwrap();
        format!("--ssh-key {}", file.display())
    });
    add(&cluster, &format!("-t file -n node1 {old}"), "web1", 1);
    cluster.ok("instance snapshot create web1 first");
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.ok("backup restore -f web1");
    let entry = newest(&cluster);
    cluster.ok(&format!("instance modify {new} web1"));
    for line in [
        "instance snapshot rollback -f web1 first",
        "backup restore -f web1",
        &format!("trash restore -f {entry}"),
    ] {
        cluster.ok(line);
        cluster.ok("instance info web1").says(&["new@example.org"]).does_not_say("old@example.org");
    }
}

#[test]
fn the_replicas_are_kept_if_the_primary_has_lost_its_volume() {
    let cluster = Cluster::up(3);
    for name in ["web1", "web2"] {
        add(&cluster, "-t file -n node2", name, 1);
        cluster.ok(&format!("backup export -n node1 --incremental {name}"));
        let own = mark(&cluster, name, 2);
        cluster.ok(&format!("instance modify -t mirror -n node3 {name}"));
        std::fs::remove_file(own).unwrap();
    }
    cluster.ok("instance remove -f web1").says(&["the trash keeps the replicas"]);
    cluster.ok("trash restore web1").says(&["were replicas"]);
    assert_eq!((cluster.instance("web1").primary.as_str(), byte(&cluster, "web1")), ("node3", 2));

    cluster.ok("backup restore -f web2");
    let listed = cluster.ok("trash list --no-headers -o id,description web2").stdout;
    let id = listed.lines().find(|line| line.contains("replica")).unwrap().split(' ').next().unwrap();
    cluster.ok(&format!("trash restore -f {id}"));
    assert_eq!(byte(&cluster, "web2"), 2);
}

#[test]
fn a_guest_that_may_still_run_on_an_offline_node_comes_back_only_there() {
    let cluster = Cluster::up(3);
    add(&cluster, "-t mirror -n node2:node3", "web1", 1);
    cluster.ok("instance start web1");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance remove -f web1");
    cluster.gnt("trash restore web1").exits(1).says(&["node2", "offline"]);
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok("node modify --offline no node2");
    wait_for("it is restored", || cluster.gnt("trash restore web1").status.success());
    assert_eq!((cluster.instance("web1").primary.as_str(), byte(&cluster, "web1")), ("node2", 1));
}

#[test]
fn a_restore_says_that_an_import_has_taken_its_backups() {
    let cluster = Cluster::up(1);
    add(&cluster, "-t file -n node1", "web1", 1);
    cluster.ok("backup export -n node1 --incremental web1");
    let backup = cluster.exports().remove(0).uuid;
    cluster.ok("instance remove -f web1");
    cluster.ok("backup import -t file -n node1 --src-node node1 --no-start web1");
    cluster.ok("instance remove -f --purge web1");
    cluster.ok("trash restore web1").says(&["an import has inherited its backups"]);
    cluster.ok(&format!("backup restore -f --id {backup} web1"));
}

#[test]
fn the_problems_do_not_call_its_files_leftovers() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t file -s 1M -o none -n node2 --no-start web1");
    let stray = disk_files(&cluster, "web1")[0].with_file_name(format!("{}.raw", uuid::Uuid::nil()));
    let trashed = cluster.instance("web1").disks[0].volume.clone();
    cluster.ok("instance remove -f web1");
    // A real leftover shows when the monitor has looked.
    std::fs::write(stray, "x").unwrap();
    cluster.ok("instance add -t file -s 1M -o none -n node2 --no-start web2");
    wait_for("the problem", || cluster.gnt("cluster status").stdout.contains(&uuid::Uuid::nil().to_string()));
    cluster.gnt("cluster status").does_not_say(&trashed);
}
