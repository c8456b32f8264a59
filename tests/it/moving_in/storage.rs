//! Volumes on real LVM, DRBD, Ceph and ExtStorage are adopted in place, and given back.

use std::path::PathBuf;

use serde_json::json;

use super::fake::Site;
use crate::{
    harness::guests::{in_sync, qmp},
    storage_lab::{self, VolumeDir, sh},
};

/// Checks that a volume has the data from before the import, and from after it.
fn assert_data(drive: &str) {
    sh(&format!("qemu-io -rU -f raw -c 'read -P 1 0 1M' -c 'read -P 2 8M 1M' {drive}"));
}

fn fill(drive: &str) {
    sh(&format!("qemu-io -f raw -c 'write -P 1 0 9M' {drive}"));
}

/// Each volume has 12 MiB, and its guest sees all of them, although Ganeti records 9.
fn repair_size(site: &Site, name: &str) {
    site.cluster.gnt(&format!("import ganeti instance {name}")).exits(1).says(&["repair-disk-sizes"]);
    sh(&format!("sed -i 's/\"size\":9/\"size\":12/' {}/var/lib/ganeti/config.data", site.root));
}

/// Takes a running guest there and back.
fn round_trip(site: &Site, flags: &str, name: &str) {
    site.import(&format!("{flags}{name}"));
    assert_eq!(site.cluster.instance(name).disks[0].volume, format!("{name}.disk0"));
    assert_eq!(site.write(name, "-P 2 8M 1M"), 12 << 20);
    site.give_back(name);
}

fn plain(site: &Site) {
    let drive = "/dev/muster/plain1.disk0";
    sh("lvcreate -L 9M -n plain1.disk0 --addtag originstname+plain1 muster");
    fill(drive);
    site.start("plain", drive, &json!({}));
    site.cluster.ok("import ganeti cluster");
    repair_size(site, "plain1");
    round_trip(site, "--live ", "plain1");
    assert_data(drive);

    let monitor = PathBuf::from(format!("{}/run/ganeti/kvm-hypervisor/ctrl/plain1.qmp", site.root));
    qmp(&monitor, "device_add", json!({ "driver": "virtio-rng-pci" }));
    site.cluster
        .gnt("import ganeti instance --live plain1")
        .exits(1)
        .says(&["virtio-rng"])
        .does_not_say("repair");
    assert_eq!(qmp(&monitor, "query-status", json!({})).unwrap()["status"], "running");
    assert_eq!(sh("lvs --noheadings -o lv_tags muster/plain1.disk0"), "originstname+plain1");
    sh(&format!("{}/usr/share/ganeti/default/gnt-instance shutdown plain1", site.root));
}

/// Both sides of a DRBD device, as Ganeti sets them up: with external metadata and an explicit size.
const DRBD_UP: &str = "
    for side in '0 drbd1.disk0 11001 11002' '1 peer 11002 11001'; do (
        set -- $side
        drbdsetup new-resource r$1; drbdsetup new-minor r$1 $1 0
        drbdmeta $1 v08 /dev/muster/$2_meta 0 apply-al
        drbdsetup attach $1 /dev/muster/$2_data /dev/muster/$2_meta flexible --size=9m
        drbdsetup connect r$1 ipv4:127.0.0.1:$3 ipv4:127.0.0.1:$4 --protocol=C --connect-int=1
    ) done
    until grep -q ' 0: cs:Connected' /proc/drbd; do sleep 0.2; done
    drbdsetup primary 0 --force
    until grep -q ' 0: .*UpToDate/UpToDate' /proc/drbd; do sleep 0.2; done";
const DRBD_DOWN: &str = "udevadm settle; drbdsetup down r0; drbdsetup down r1";

fn drbd(site: &Site) {
    let cluster = &site.cluster;
    sh("modprobe drbd usermode_helper=/bin/true
        for name in drbd1.disk0 peer; do
            lvcreate -L 9M -n ${name}_data muster; lvcreate -L 128M -n ${name}_meta muster; udevadm settle
            drbdmeta --force 0 v08 /dev/muster/${name}_meta 0 create-md
        done");
    sh(DRBD_UP);
    fill("/dev/drbd0");
    site.start("drbd", "/dev/drbd0", &json!({}));
    site.on("shutdown", DRBD_DOWN);
    site.on("startup", DRBD_UP);
    site.on("replace-disks", "drbdsetup invalidate-remote 0; drbdsetup wait-sync 0");
    cluster.gnt("import ganeti instance --live drbd1").exits(1).says(&["DRBD must be shut down"]);
    site.import("drbd1");
    in_sync(cluster, "drbd1");
    assert_eq!(site.write("drbd1", "-P 2 8M 1M"), 9 << 20);
    let disk = cluster.instance("drbd1").disks.remove(0);
    assert_eq!((disk.volume.as_str(), disk.mirrors[0].node.as_str()), ("drbd1.disk0_data", "node3"));
    assert_data(&format!("/dev/muster/{}", disk.mirrors[0].volume));

    site.give_back("drbd1");
    assert_eq!(site.calls(), "modify --online,startup,replace-disks --on-secondary");
    assert_data("/dev/drbd0");
    sh("drbdsetup detach 1");
    cluster.gnt("import ganeti instance drbd1").exits(1).says(&["UpToDate/Diskless"]);
    sh("drbdmeta 1 v08 /dev/muster/peer_meta 0 apply-al; drbdsetup attach 1 /dev/muster/peer_data /dev/muster/peer_meta flexible --size=9m
        until grep -q ' 0: .*UpToDate/UpToDate' /proc/drbd; do sleep 0.2; done");

    site.import("drbd1");
    in_sync(cluster, "drbd1");
    // All nodes have one volume group here, so the secondary finds the adopted volume under the name of its own.
    cluster.ok("import ganeti finish -f");
    assert_eq!(sh("lvs --noheadings -o lv_name | grep drbd1"), "drbd1.disk0_data");
    assert_data("/dev/muster/drbd1.disk0_data");
}

mod labs {
    use super::*;

    #[test]
    fn an_extstorage_volume_is_adopted_with_its_parameters() {
        if !storage_lab::is_root() {
            return;
        }
        let (dir, site) = (VolumeDir::new(), Site::new(2));
        let drive = format!("{dir}/ext1.disk0");
        sh(&format!(
            "truncate -s 12M {drive}; cp -a {}/providers {}/../extstorage",
            storage_lab::DIR,
            site.root
        ));
        fill(&drive);
        site.start("ext", &drive, &json!({ "dir": dir.to_string() }));
        // The provider must not be called while Ganeti's guest has the volume.
        sh(&format!("echo 'test ! -e {}/pid; test $VOL_CNAME = root' >{dir}.attach", site.root));
        site.cluster.ok("import ganeti cluster");
        repair_size(&site, "ext1");
        round_trip(&site, "", "ext1");
        assert_data(&drive);
    }
}

mod long {
    use super::*;

    #[test]
    fn lvm_volumes_and_the_data_volume_of_drbd_are_adopted_at_their_size() {
        if storage_lab::enter("lvm").is_none() {
            return;
        }
        let site = Site::new(3);
        plain(&site);
        drbd(&site);
    }

    #[test]
    fn an_rbd_image_is_adopted_live_and_with_a_reboot() {
        let Some(params) = storage_lab::ceph() else { return };
        let (site, drive) = (Site::new(2), sh("echo rbd:muster/rbd1.disk0:conf=$MUSTER_LAB/ceph.conf"));
        sh("rbd create -s 12M muster/rbd1.disk0");
        fill(&drive);
        site.start("rbd", &drive, &json!({ "pool": "muster" }));
        site.cluster.ok(&format!("storage add ceph rbd {params}"));
        site.cluster.ok("import ganeti cluster").does_not_say("admin key");
        repair_size(&site, "rbd1");
        ["--live ", ""].iter().for_each(|flags| round_trip(&site, flags, "rbd1"));
        assert_data(&drive);
    }
}
