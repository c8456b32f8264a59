//! `gnt-instance clone`. `pool_contract` tests the shared blocks of each pool, and `debian::cloud_image` a guest's identity.

use std::fs;

use super::{add_with_data, assert_copy, copying, disk, fill, guest_io};
use crate::{
    harness::{
        cluster::Cluster,
        guests::{self, has_status},
    },
    storage_lab::{self, VolumeDir, sh},
};

#[test]
fn a_clone_has_its_own_identity_and_hooks_see_its_source() {
    let cluster = Cluster::up(3);
    cluster.ok("network add --network 192.0.2.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
    let expected = add_with_data(&cluster, 2);
    cluster.ok("instance modify -m 48M --net add:network=lan,ip=pool web1");
    cluster.ok("instance add-tags web1 shop");
    cluster.ok("instance snapshot create web1 before");
    fill(&disk(&cluster, "web1"), 0..1);

    cluster.install_dumps(1, &["instance-add"]);
    cluster.ok("instance clone --snapshot before -s 300M web1 web2");
    let dumps = cluster.take_dumps();
    assert_eq!(dumps.len(), 2);
    for (name, value) in
        [("INSTANCE_ADD_MODE", "clone"), ("SRC_INSTANCE", "web1"), ("SRC_SNAPSHOT", "before")]
    {
        assert!(dumps.iter().all(|dump| dump.env[&format!("GANETI_{name}")] == value), "{name}");
    }
    let (source, clone) = (cluster.instance("web1"), cluster.instance("web2"));
    assert_eq!((clone.memory_mib, clone.disks[0].size_mib, &clone.tags), (48, 300, &source.tags));
    assert!(clone.uuid != source.uuid && clone.disks[0].uuid != source.disks[0].uuid);
    assert!(clone.ip.is_some() && clone.ip != source.ip && clone.mac != source.mac);
    assert!(clone.snapshots.is_empty() && clone.status == "running");

    cluster.ok("instance rename web1 old");
    cluster.ok("instance snapshot remove old before");
    cluster.ok("instance remove -f old");
    assert_copy(&disk(&cluster, "web2"), &expected);
    cluster.ok("cluster verify");
}

#[test]
fn a_clone_that_is_refused_denied_or_fails_leaves_nothing() {
    let cluster = Cluster::up(3);
    let expected = add_with_data(&cluster, 2);
    for (arguments, why) in [
        ("web9 web2", "web9"),
        ("web1 web1", "exists"),
        ("--snapshot never web1 web2", "web1 has no snapshots"),
        ("-s 1M web1 web2", "too small"),
    ] {
        cluster.gnt(&format!("instance clone {arguments}")).exits(1).says(&[why]);
    }
    cluster.script(1, "instance-add-pre.d", "10-deny", "echo no copies of $GANETI_SRC_INSTANCE; exit 1");
    let denied = cluster.gnt("instance clone -n node3 web1 web2").says(&["no copies of web1"]);
    assert!(!denied.status.success());
    cluster.unscript(1, "instance-add-pre.d", "10-deny");
    let job = cluster.submit("instance clone -n node3 --bwlimit 1M web1 web2");
    cluster.ok(&format!("job cancel {job}"));
    cluster.job_end(job);
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.gnt("instance clone -n node3 web1 web2").exits(1).says(&["node2"]);
    assert_eq!(cluster.instances().len(), 1);
    assert_eq!(fs::read_dir(cluster.node_dir(3).join("storage")).unwrap().count(), 0);
    assert_copy(&disk(&cluster, "web1"), &expected);
}

#[test]
fn a_clone_of_a_running_guest_has_its_disk_of_one_moment() {
    let cluster = guests::cluster(3);
    let expected = add_with_data(&cluster, 16);
    cluster.ok("instance start web1");
    let process = guests::pid(&cluster, 2, "web1");
    cluster.ok("instance clone -n node2 web1 beside");
    let job = cluster.submit("instance clone -t mirror -n node3:node1 --bwlimit 2M web1 elsewhere");
    copying(&cluster, job);
    guest_io(&cluster, ["write -P 1 23M 2M", "write -z -u 22M 1M", "discard 21M 1M"].map(str::to_owned));
    cluster.ok(&format!("job wait {job}"));
    guests::in_sync(&cluster, "elsewhere");
    assert_eq!(guests::pid(&cluster, 2, "web1"), process);
    cluster.ok("instance remove -f --shutdown-timeout 0 web1");
    for clone in ["beside", "elsewhere"] {
        has_status(&cluster, clone, "running");
        assert_copy(&disk(&cluster, clone), &expected);
    }
    assert_copy(&guests::pairs(&cluster, "elsewhere")[0].1, &expected);
}

/// Installs an image twice and clones it in the pool `tested`, and removes all but the last instance. `shares` is a
/// command that succeeds if the volume `$id` shares blocks, and `leftovers` lists the pool.
fn blocks_are_shared(cluster: &Cluster, template: &str, shares: &str, leftovers: &str) {
    let expected = cluster.dir().join("expected");
    fill(&expected, 0..4);
    cluster.ok(&format!("os add data {}", expected.display()));
    let add = format!("instance add -t {template} --pool tested -n node1 -s 16M -m 32M --no-nics -o data");
    cluster.ok(&format!("{add} --no-cloud-init --no-start first"));
    cluster.ok(&format!("{add} --no-cloud-init web1"));
    cluster.ok("instance clone -n node2 --no-start web1 clone");
    for instance in ["first", "web1", "clone"] {
        sh(&format!("id={}; {shares}", cluster.instance(instance).disks[0].volume));
    }
    guest_io(cluster, ["write -P 1 0 1M".to_owned()]);
    cluster.ok("instance remove --purge -f first");
    cluster.ok("instance remove --purge -f --shutdown-timeout 0 web1");
    cluster.ok("os remove --force data");
    cluster.ok("instance modify -t file clone");
    assert_copy(&disk(cluster, "clone"), &expected);
    crate::harness::cluster::wait_for("the pool is empty", || sh(leftovers).is_empty());
}

mod labs {
    use super::*;
    use crate::data_paths::IMPORT;

    /// All of them capture the disk, and so work with its dirty bitmaps.
    #[test]
    fn clones_and_live_exports_hide_no_write_from_the_next_incremental_backup() {
        let cluster = guests::cluster(3);
        add_with_data(&cluster, 4);
        cluster.ok("instance start web1");
        cluster.ok("backup export -n node3 --incremental web1");
        for (mib, line) in (1..).zip([
            "instance clone --no-start -n node2 web1 beside",
            "instance clone --no-start -n node3 web1 elsewhere",
            "backup export -n node1 --noshutdown web1",
            "backup export -n node3 --incremental web1",
        ]) {
            guest_io(&cluster, [format!("write -P {mib} {mib}M 64k")]);
            cluster.ok(line).does_not_say("full backup");
        }
        cluster.ok(&format!("{IMPORT} -n node3 --generation 2 copy"));
        assert_copy(&disk(&cluster, "copy"), &disk(&cluster, "web1"));
    }

    #[test]
    fn clones_and_installed_images_share_reflinks() {
        if !storage_lab::is_root() {
            return;
        }
        let (dir, image) = (VolumeDir::new(), VolumeDir::new());
        let setup =
            format!("truncate -s 512M {image}/xfs; mkfs.xfs -q {image}/xfs; mount -o loop {image}/xfs {dir}");
        let cluster = guests::isolated_cluster(2, &setup);
        cluster.ok(&format!("storage add tested sharedfile dir={dir}"));
        let dir = format!("{}/root{dir}", crate::data_paths::process(&cluster, "node1").display());
        blocks_are_shared(
            &cluster,
            "sharedfile",
            &format!("filefrag -v {dir}/$id | grep shared"),
            &format!("ls {dir}"),
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn clones_and_installed_images_share_rbd_objects() {
        let Some(params) = storage_lab::ceph() else { return };
        let cluster = guests::cluster(2);
        cluster.ok(&format!("storage add tested rbd {}", params.replace(',', " ")));
        let objects = "rados -p muster ls | grep -vE '^rbd_(directory|info|trash)$' || true";
        blocks_are_shared(&cluster, "rbd", "rbd info muster/$id | grep parent:", objects);
    }
}
