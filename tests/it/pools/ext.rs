//! ExtStorage pools, with the provider over loop devices.

use std::{collections::BTreeSet, fs};

use super::{activate, field, files, has_every_record, keeps_writing, loop_pool, writer};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests,
    },
    sparse_disks::in_guest,
    storage_lab::{is_root, sh},
};

#[test]
fn providers_hooks_and_os_scripts_get_ganetis_variables() {
    if !is_root() {
        return;
    }
    let cluster = Cluster::with(&["--nodes", "1"]);
    cluster.ok("cluster modify --hooks-version 2");
    let (dir, seen) = (loop_pool(&cluster), cluster.dir().join("seen").display().to_string());
    for script in ["create", "setinfo", "grow"] {
        fs::write(format!("{dir}.{script}"), format!("env | sed 's/^/{script} /' >>{seen}")).unwrap();
    }
    cluster.script(1, "instance-add-post.d", "10-env", &format!("env >>{seen}"));
    cluster.os(1, "ext2", &format!("env >>{seen}; mkfs.ext2 -q $DISK_0_PATH"));
    cluster
        .ok("instance add -t ext --disk 0:size=8,name=root,provider=loop,Tier=gold -o ext2 --no-start web1")
        .says(&["does not list the parameter Tier"]);
    cluster.ok("instance grow-disk web1 0 4");
    let (disk, seen) = (cluster.instance("web1").disks.remove(0), fs::read_to_string(seen).unwrap());
    let expected = "create VOL_NAME=$volume,create VOL_UUID=$id,create VOL_CNAME=root,create VOL_SIZE=8,create EXTP_TIER=gold,\
        setinfo VOL_METADATA=originstname+web1,grow VOL_SIZE=8,grow VOL_NEW_SIZE=12,DISK_0_BACKEND_TYPE=block,\
        $hook_TEMPLATE=ext,$hook0_DEV_TYPE=ext,$hook0_PROVIDER=loop,$hook0_ID=$volume,$hook0_POOL=san";
    let expected = expected
        .replace("$volume", &format!("{}.ext.disk0", disk.uuid))
        .replace("$id", &disk.id)
        .replace("$hook", "GANETI_INSTANCE_DISK");
    for line in expected.split(',') {
        assert!(seen.lines().any(|it| it == line), "{line} in {seen}");
    }

    // A mount claims its device in the same way.
    let claim = rustix::fs::open(
        activate(&cluster),
        rustix::fs::OFlags::EXCL | rustix::fs::OFlags::CLOEXEC,
        rustix::fs::Mode::empty(),
    )
    .unwrap();
    for verb in ["deactivate-disks", "start", "remove -f"] {
        cluster.gnt(&format!("instance {verb} web1")).exits(1).says(&["in use on the host"]);
    }
    drop(claim);
    cluster.ok("instance remove -f web1");
}

#[test]
fn a_providers_claims_are_checked_and_its_failures_stay_in_its_pool() {
    if !is_root() {
        return;
    }
    let cluster = Cluster::up(1);
    let dir = loop_pool(&cluster);
    let with = |script: &str, body: &str, line: &str| {
        fs::write(format!("{dir}.{script}"), body).unwrap();
        let output = cluster.gnt(line);
        fs::remove_file(format!("{dir}.{script}")).unwrap();
        output
    };
    let add = "instance add -t ext -s 8M -o none web1";
    with("create", "echo array is full >&2; exit 0", add)
        .exits(1)
        .says(&["exited with 0, but", "array is full"]);
    with("create", "touch $file; echo half done >&2; exit 3", add)
        .exits(1)
        .says(&["exit status 3", "half done"]);
    with("create", "VOL_SIZE=4", add).exits(1).says(&["4 MiB instead of 8"]);
    with("attach", "echo $file; exit 0", add).exits(1).says(&["not a block device"]);
    assert_eq!(files(&dir), 0);
    cluster.ok(add);
    with("grow", "exit 0", "instance grow-disk web1 0 8M").exits(1).says(&["8 MiB instead of 16"]);
    assert_eq!(cluster.instance("web1").disks[0].size_mib, 8);
    with("attach", "echo no such LUN >&2; exit 1", "cluster verify-disks")
        .exits(1)
        .says(&["missing or unusable", "no such LUN"]);

    cluster.ok("storage modify san timeout=5");
    fs::write(format!("{dir}.grow"), "echo waiting for the array >&2; touch $EXTP_DIR.hangs; sleep 600")
        .unwrap();
    let hanging = cluster.begin("instance grow-disk web1 0 8M");
    wait_for("the script hangs", || fs::exists(format!("{dir}.hangs")).unwrap());
    cluster.ok("instance add -t file -s 8M -o none other");
    hanging.finish().exits(1).says(&["timed out after 5 s", "waiting for the array"]);
    cluster.ok("storage modify san timeout=");
    assert_eq!(field(&cluster, "status"), "running");
    cluster.ok("cluster verify");

    fs::write(format!("{dir}.remove"), "exit 0").unwrap();
    cluster.ok("instance remove -f web1").says(&["can still be attached", "will retry"]);
    cluster.gnt("storage remove san").exits(1).says(&["--abandon"]);
    cluster.ok("storage remove --abandon san");
    cluster.ok("cluster verify");
}

#[test]
fn a_device_may_appear_and_vanish_after_its_script_has_returned() {
    if !is_root() {
        return;
    }
    let cluster = Cluster::up(1);
    let dir = loop_pool(&cluster);
    // The first two looks find no link yet, and the first one after the removal still finds a device.
    let attach = r#"echo >>$EXTP_DIR.looks; [ $(wc -l <$EXTP_DIR.looks) -gt 2 ] || { echo /dev/zvol/late; exit 0; }
        [ ! -e $EXTP_DIR.stale ] || { rm $EXTP_DIR.stale; file=$EXTP_DIR.old; }"#;
    fs::write(format!("{dir}.attach"), attach).unwrap();
    fs::write(format!("{dir}.remove"), "truncate -s 4M $EXTP_DIR.old; touch $EXTP_DIR.stale").unwrap();
    cluster.ok("instance add -t ext -s 4M -o none --no-start web1");
    fs::remove_file(format!("{dir}.looks")).unwrap();
    activate(&cluster);
    cluster.ok("instance deactivate-disks web1");
    cluster.ok("instance remove -f web1").does_not_say("can still be attached");
    assert_eq!(files(&dir), 0);
}

#[test]
fn every_volume_of_a_named_disk_has_a_name_of_its_own() {
    if !is_root() {
        return;
    }
    let cluster = Cluster::up(1);
    let dir = loop_pool(&cluster);
    cluster.ok(&format!("storage add same ext provider=loop dir={dir}"));
    fs::write(format!("{dir}.create"), "echo ${VOL_CNAME:?} >>$EXTP_DIR.names").unwrap();
    let add = "instance add -o none --no-start";
    cluster.ok(&format!("{add} -t file --disk 0:size=4M,name=root web1"));
    for line in ["modify --pool san", "modify --pool same", "snapshot create", "snapshot rollback -f"] {
        cluster.ok(&format!("instance {line} web1"));
    }
    cluster.ok(&format!("{add} --pool san --disk 0:size=4M,name=sda web2"));
    cluster.ok(&format!("{add} --pool san -s 4M web3"));
    let names = fs::read_to_string(format!("{dir}.names")).unwrap();
    let stems =
        Vec::from_iter(names.lines().map(|name| name.rsplit_once('-').map_or(name, |(stem, _)| stem)));
    assert_eq!(stems, ["root", "root", "root", "root", "sda", "sda"]);
    assert!(names.starts_with("root\n") && BTreeSet::from_iter(names.lines()).len() == 6, "{names}");
}

mod labs {
    use super::*;

    #[test]
    fn no_check_attaches_a_volume_on_the_node_that_a_migration_has_left() {
        if !is_root() {
            return;
        }
        let cluster = guests::cluster(2);
        let dir = loop_pool(&cluster);
        cluster.ok("instance add -t ext -n node1 -s 4M -m 64M -o none web1");
        // The last step before the commit, so the configuration still names node1.
        let hold = "[ $VOL_OPEN_EXCLUSIVE = False ] || { touch $EXTP_DIR.held; while [ -e $EXTP_DIR.held ]; do sleep 0.1; done; }";
        fs::write(format!("{dir}.open"), hold).unwrap();
        let migration = cluster.begin("instance migrate -f -n node2 web1");
        wait_for("the script waits", || fs::exists(format!("{dir}.held")).unwrap());
        let verified = cluster.gnt("cluster verify");
        let last_calls = sh(&format!("tail -n 2 {dir}.log | paste -sd,"));
        fs::remove_file(format!("{dir}.held")).unwrap();
        migration.finish().exits(0);
        verified.exits(0).says(&["not checked in pool san while a job is running", "disk 0 of web1"]);
        assert_eq!(last_calls, "node1 detach,node2 open True");
        fs::remove_file(format!("{dir}.open")).unwrap();
        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
    }

    #[test]
    fn a_failover_and_a_move_respect_the_lock_of_a_provider() {
        if !is_root() {
            return;
        }
        let cluster = guests::cluster(2);
        let dir = loop_pool(&cluster);
        for (script, body) in [
            ("attach", r#"[ ! -e $file.lock ] || grep -qx $node $file.lock || { echo locked >&2; exit 5; }"#),
            ("open", "rm -f $file.lock; [ $VOL_OPEN_EXCLUSIVE = False ] || echo $node >$file.lock"),
            ("close", "! grep -qsx $node $file.lock || rm $file.lock"),
        ] {
            fs::write(format!("{dir}.{script}"), body).unwrap();
        }
        cluster.ok("instance add -t ext -n node1 -s 4M -m 64M -o none web1");
        for (verb, node) in [("failover", "node2"), ("move", "node1")] {
            cluster.ok(&format!("instance {verb} -f --shutdown-timeout 0 -n {node} web1"));
            assert_eq!(sh(&format!("cat {dir}/*.lock")), node);
        }
        // A target that does not see the volume leaves the guest where it is, with exclusive access.
        fs::write(format!("{dir}.attach"), "[ $node = node1 ]").unwrap();
        cluster.gnt("instance failover -f -n node2 web1").exits(1);
        assert_eq!(
            (sh(&format!("cat {dir}/*.lock")), field(&cluster, "status")),
            ("node1".into(), "running".into())
        );
    }

    #[test]
    fn a_guest_migrates_grows_and_is_exported() {
        if !is_root() {
            return;
        }
        let cluster = guests::cluster(2);
        let dir = loop_pool(&cluster);
        writer(&cluster, 1, "-t ext -n node1 --disk 0:size=17M,provider=loop");
        fs::write(format!("{dir}.log"), "").unwrap();
        cluster.ok("instance migrate -f web1");
        let calls = "node1 open False,node2 attach,node2 open False,node1 close,node1 detach,node2 open True";
        // Just before or after the job, the master's regular check may attach the volume where the guest runs.
        let log = sh(&format!("grep -vx 'node1 attach' {dir}.log | paste -sd,"));
        assert_eq!(log.trim_end_matches(",node2 attach"), calls);
        keeps_writing(&cluster, 2);
        // The provider rounds up, but the guest sees what was asked for.
        for mib in [21, 24, 25] {
            cluster.ok(&format!("instance grow-disk --absolute web1 0 {mib}M"));
            in_guest(
                &cluster,
                &format!("until grep -qx {} /sys/block/vda/size; do sleep 1; done", mib * 2048),
            );
        }
        cluster.ok("instance modify --disk add:size=3M web1");
        cluster.ok("backup export --noshutdown -n node1 web1");
        cluster.ok("instance migrate -f web1");
        has_every_record(&cluster, 1);
        assert_eq!(files(&dir), 2, "both volumes are detached");
        cluster.ok("instance remove -f web1");
        cluster.ok("backup import -t ext -n node2 --src-node node1 --no-start web1");
        sh(&format!("grep -qa 'record 3' {}", activate(&cluster)));
        cluster.ok("instance remove -f web1");
        assert_eq!(files(&dir), 0);
    }
}

mod long {
    use super::*;

    #[test]
    fn scripts_that_wipe_a_volume_get_time_for_its_size() {
        if !is_root() {
            return;
        }
        let cluster = Cluster::up(1);
        let dir = loop_pool(&cluster);
        cluster.ok("storage modify san timeout=5");
        for script in ["create", "grow", "remove"] {
            fs::write(format!("{dir}.{script}"), "sleep 7").unwrap();
        }
        let add = "instance add -t ext -o none --no-start";
        cluster
            .gnt(&format!("{add} -s 8M web1"))
            .exits(1)
            .says(&["timed out after 5 s", "parameter timeout"]);
        cluster.ok(&format!("{add} -s 2G web2"));
        cluster.ok("instance remove -f web2").does_not_say("timed out");
        assert_eq!(files(&dir), 0);

        // A growth counts with its new size.
        fs::remove_file(format!("{dir}.create")).unwrap();
        cluster.ok(&format!("{add} -s 8M web3"));
        cluster.ok("instance grow-disk web3 0 2G");
        cluster.ok("instance remove -f web3").does_not_say("timed out");
    }
}
