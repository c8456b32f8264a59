//! Real guests whose disks change.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::PathBuf,
};

use super::{HANDLE_HOTPLUG, IGNORE_HOTPLUG, hotplug, migrate, pending, shell};
use crate::harness::{
    cluster::{Cluster, wait_for, wait_until},
    guests::{
        BOOT_LIMIT, booted, boots, cluster, copies_are_identical, disk_file, in_sync, monitor, qmp, said,
    },
    node_programs::{has_qemu_7, prefer, qemu_10, restart_node},
    tools::not_run,
};

const SECTORS_PER_MIB: u64 = 2048;

/// Returns the volume of a disk on the primary node.
fn volume(cluster: &Cluster, index: usize) -> PathBuf {
    let instance = cluster.instance("web1");
    let uuid = &instance.disks[index].uuid;
    match instance.disk_template.as_str() {
        "sharedfile" => cluster.dir().join(format!("shared/{uuid}.raw")),
        _ => disk_file(cluster, &instance.primary, uuid),
    }
}

/// Lists the configured disks as `SERIAL:SECTORS`, sorted.
fn configured(cluster: &Cluster) -> Vec<String> {
    let disks = cluster.instance("web1").disks.into_iter();
    let mut all: Vec<_> =
        disks.map(|disk| format!("{}:{}", disk.serial, disk.size_mib * SECTORS_PER_MIB)).collect();
    all.sort();
    all
}

/// Lists the guest's disks in the same form, each followed by `extra`, in which `$d` is its directory in sysfs.
fn seen(cluster: &Cluster, extra: &str) -> Vec<String> {
    let mut all = shell(
        cluster,
        &format!("for d in /sys/block/vd*; do echo =$(cat $d/serial):$(cat $d/size){extra}; done"),
    );
    all.sort();
    all
}

/// Waits until the guest has the configured disks, and has it write the serial number of one into its sector 8 and its last.
#[track_caller]
fn label(cluster: &Cluster, index: usize) {
    let expected = configured(cluster);
    let has_all = wait_until(BOOT_LIMIT, || seen(cluster, "") == expected);
    assert!(has_all, "{:?} instead of {expected:?}", seen(cluster, ""));
    let serial = cluster.instance("web1").disks.remove(index).serial;
    let find = format!("d=$(dirname $(grep -l {serial} /sys/block/vd*/serial))");
    let write = "dd if=$d/serial of=/dev/${d##*/} seek=$s conv=fsync; echo =$?";
    assert_eq!(
        shell(cluster, &format!("{find}; for s in 8 $(($(cat $d/size)-1)); do {write}; done")),
        ["0", "0"]
    );
}

/// Checks that the guest has exactly the configured disks, and that both it and the node find each one's labels on it.
#[track_caller]
fn each_serial_shows_its_own_data(cluster: &Cluster) {
    let read = |at| format!(":$(dd if=/dev/${{d##*/}} skip={at} count=1 iflag=direct 2>&- | head -c 20)");
    let labelled = |disk: String| format!("{disk}:{0}:{0}", disk.split_once(':').unwrap().0);
    let expected: Vec<String> = configured(cluster).into_iter().map(labelled).collect();
    assert_eq!(seen(cluster, &(read("8") + &read("$(($(cat $d/size)-1))"))), expected);
    for (index, disk) in cluster.instance("web1").disks.iter().enumerate() {
        let data = fs::read(volume(cluster, index)).unwrap();
        for offset in [8 * 512, data.len() - 512] {
            assert!(data[offset..].starts_with(disk.serial.as_bytes()), "disk {index} at {offset}");
        }
    }
}

/// Plugs in, unplugs and grows the disks of web1, which starts with two of 8 MiB. The limit on QEMU's files is 16 MiB then.
fn plug_unplug_and_grow(cluster: &Cluster) {
    booted(cluster, 1, "web1", 1);
    (0..2).for_each(|index| label(cluster, index));
    // On q35, the second one is behind a root port that is not the first function of its slot.
    hotplug(cluster, "--disk add:size=4M --disk add:size=4M --disk add:size=20M,name=large");
    (2..5).for_each(|index| label(cluster, index));
    let removed = [1, 2].map(|index| volume(cluster, index));
    hotplug(cluster, "--hotplug --purge --disk 2:remove --disk 1:remove");
    assert!(removed.iter().all(|file| !file.exists()));
    // The second one may meet the resynchronization after the first.
    for _ in 0..2 {
        cluster.ok("instance grow-disk web1 0 8M");
    }
    label(cluster, 0);
    assert_eq!(pending(cluster), [""; 0]);
    each_serial_shows_its_own_data(cluster);
}

/// Migrates web1, changes its disks on the target, and migrates it back.
fn migrate_and_change_again(cluster: &Cluster) {
    migrate(cluster);
    each_serial_shows_its_own_data(cluster);
    hotplug(cluster, "--disk 1:remove --disk 0:add,size=4M");
    cluster.ok("instance grow-disk --absolute web1 large 28M");
    [0, 2].into_iter().for_each(|index| label(cluster, index));
    migrate(cluster);
    each_serial_shows_its_own_data(cluster);
    assert_eq!(boots(cluster, 1, "web1"), 0, "the guest never rebooted");
}

const ADD: &str = "instance add --disk 0:size=8M --disk 1:size=8M -m 128M -o tiny";

#[test]
fn file_disks_are_plugged_unplugged_and_grown() {
    let cluster = cluster(1);
    cluster.ok(&format!("{ADD} -t file -n node1 web1"));
    plug_unplug_and_grow(&cluster);
    cluster.ok("instance reboot -t soft web1");
    booted(&cluster, 1, "web1", 2);
    each_serial_shows_its_own_data(&cluster);
}

mod labs {
    use super::*;

    #[test]
    fn mirrored_disks_keep_their_data_through_hotplug_growth_and_migration() {
        let cluster = cluster(2);
        cluster.ok(&format!("{ADD} -t mirror -n node1:node2 web1"));
        plug_unplug_and_grow(&cluster);
        migrate_and_change_again(&cluster);
        in_sync(&cluster, "web1");
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
        cluster.ok("cluster verify");
    }
}

mod long {
    use super::*;

    #[test]
    fn plugged_disks_get_io_threads_under_qemu_10() {
        if !has_qemu_7() || !rustix::process::geteuid().is_root() {
            return not_run("hotplug with I/O threads: this needs root and Debian 12");
        }
        let cluster = cluster(2);
        let setup = prefer(&qemu_10(&cluster).join("bin"));
        cluster.ok("cluster modify -H disk_iothreads=true");
        cluster
            .gnt(&format!("{ADD} -t file -n node1 web1"))
            .exits(1)
            .says(&["needs QEMU 10 or later, and this node has 7.2"]);
        (1..=2).for_each(|node| restart_node(&cluster, node, &setup));
        cluster.ok(&format!("{ADD} -t mirror -n node1:node2 web1"));
        plug_unplug_and_grow(&cluster);
        let threads = qmp(&monitor(&cluster, 1, "web1"), "query-iothreads", serde_json::json!({})).unwrap();
        assert_eq!(threads.as_array().unwrap().len(), 5, "one for each disk that it had at once");
        migrate_and_change_again(&cluster);
        in_sync(&cluster, "web1");
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
    }

    #[test]
    fn shared_disks_on_pc_keep_their_data_through_hotplug_growth_and_migration() {
        let cluster = cluster(2);
        cluster.ok(&format!("{ADD} -t sharedfile -n node1 -H machine_version=pc web1"));
        plug_unplug_and_grow(&cluster);
        migrate_and_change_again(&cluster);
    }

    #[test]
    fn a_disk_that_is_not_released_is_kept_and_a_late_release_is_noticed() {
        let cluster = cluster(2);
        cluster.ok(&format!("{ADD} -t sharedfile -n node1 web1"));
        booted(&cluster, 1, "web1", 1);
        (0..2).for_each(|index| label(&cluster, index));
        shell(&cluster, IGNORE_HOTPLUG);
        cluster
            .gnt("instance modify --disk 1:remove web1")
            .exits(1)
            .says(&["did not release", "nothing was deleted"]);
        assert_eq!((cluster.instance("web1").disks.len(), pending(&cluster)), (2, Vec::new()));
        each_serial_shows_its_own_data(&cluster);
        cluster.ok("cluster verify");

        // The guest follows the request while no daemon runs, when it finds a signal on its first disk.
        let signal = "until dd if=/dev/vda count=1 iflag=direct 2>&- | grep -q NOW; do sleep 1; done";
        let gone = "while [ -e /dev/vdb ]; do sleep 1; done; sleep 1; echo GONE$((1+1))";
        shell(&cluster, &format!("({signal}; {HANDLE_HOTPLUG}; {gone}) & true"));
        let (first, second) = (volume(&cluster, 0), volume(&cluster, 1));
        let log = crate::harness::guests::folder(&cluster, 1, "web1").join("console.log");
        cluster.devcluster(&["kill", "node1"]).exits(0);
        File::options().write(true).open(first).unwrap().write_all_at(b"NOW", 0).unwrap();
        let is_gone =
            wait_until(BOOT_LIMIT, || String::from_utf8_lossy(&fs::read(&log).unwrap()).contains("GONE2"));
        assert!(is_gone, "{}", said(&cluster, 1, "web1"));
        cluster.devcluster(&["start", "node1"]).exits(0);
        wait_for("the release is reported", || pending(&cluster) == ["disk/1"]);
        migrate(&cluster);
        assert!(second.exists());
        hotplug(&cluster, "--disk 1:remove");
        each_serial_shows_its_own_data(&cluster);
    }

    /// A migration fails if a SCSI disk has another ID on the target. The guest needs no system, because it is not asked.
    #[test]
    fn scsi_disks_keep_their_ids_through_a_migration() {
        let cluster = cluster(2);
        let disks = "--disk 0:size=1M --disk 1:size=1M --disk 2:size=1M";
        for controller in ["lsi", "virtio-scsi-pci"] {
            let hv = format!("disk_type=scsi-hd,scsi_controller_type={controller}");
            cluster.ok(&format!("instance add -t sharedfile -n node1 {disks} -m 64M -o none -H {hv} web1"));
            hotplug(&cluster, "--disk 0:remove --disk 0:remove --disk add:size=1M");
            cluster.ok("instance grow-disk web1 0 20M");
            migrate(&cluster);
            hotplug(&cluster, "--disk add:size=1M");
            migrate(&cluster);
            cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        }
    }
}
