//! Real guests with several disks and NICs: what they see through starts, migrations and failovers.

use std::fs;

use serde_json::json;

use crate::harness::{
    cluster::Cluster,
    guests::{
        booted, boots, cluster, copies_are_identical, disk_file, in_sync, machines, monitor, qmp, shell,
    },
};

/// Makes the guest write each disk's serial number onto that disk, in sector 8.
pub(super) fn label_disks(cluster: &Cluster) {
    shell(cluster, "for d in /sys/block/vd*; do dd if=$d/serial of=/dev/${d##*/} seek=8 conv=fsync; done");
}

/// Checks that the guest has these many of the instance's disks, in order, and reads from each the label of its serial number.
#[track_caller]
pub(super) fn disks_have_their_own_data(cluster: &Cluster, count: usize) {
    let read = "$(dd if=/dev/${d##*/} skip=8 count=1 iflag=direct 2>/dev/null | head -c 20)";
    let seen = shell(cluster, &format!("for d in /sys/block/vd*; do echo =$(cat $d/serial):{read}; done"));
    let instance = cluster.instance("web1");
    let disks = &instance.disks[..count];
    assert_eq!(seen, disks.iter().map(|disk| format!("{0}:{0}", disk.serial)).collect::<Vec<_>>());
    for disk in disks {
        let data = fs::read(disk_file(cluster, &instance.primary, &disk.uuid)).unwrap();
        assert!(data[8 * 512..].starts_with(disk.serial.as_bytes()), "the volume of disk {}", disk.name);
    }
}

/// Returns each NIC's kernel name, PCI address and MAC address. udev derives names such as `enp1s0` from the PCI address.
pub(super) fn nics(cluster: &Cluster) -> Vec<String> {
    let address = "$(basename $(readlink -f $n/device/..))";
    shell(
        cluster,
        &format!("for n in /sys/class/net/eth*; do echo =${{n##*/}},{address},$(cat $n/address); done"),
    )
}

fn pending(cluster: &Cluster) -> Vec<String> {
    cluster.ok("instance info --live web1");
    cluster.instance("web1").running.unwrap().pending.into_iter().map(|change| change.field).collect()
}

#[test]
fn a_start_with_more_vcpus_than_the_machine_has_names_the_limit() {
    let cluster = cluster(1);
    let add = "instance add -t diskless -m 32M -o none --ignore-ipolicy --ignore-soft-errors";
    cluster.gnt(&format!("{add} -H machine_version=pc -B vcpus=256 web1")).exits(1).says(&["256", "is 255"]);
    assert_eq!(machines(&cluster), 0);
}

mod long {
    use super::*;

    #[test]
    fn three_mirrored_disks_and_two_nics_keep_their_identity_and_a_fourth_disk_joins() {
        let cluster = cluster(2);
        cluster.ok(
        "instance add -t drbd -n node1:node2 --disk 0:size=8M,name=root --disk 1:size=8M --disk 2:size=8M \
                --net 0 --net 1:mac=aa:00:00:12:34:56 -B memory=112M -o tiny web1",
    );
        booted(&cluster, 1, "web1", 1);
        let first_mac = cluster.instance("web1").mac;
        let expected_nics =
            [format!("eth0,0000:01:00.0,{first_mac}"), "eth1,0000:02:00.0,aa:00:00:12:34:56".to_owned()];
        let is_unchanged = |disks| {
            disks_have_their_own_data(&cluster, disks);
            assert_eq!(nics(&cluster), expected_nics);
            in_sync(&cluster, "web1");
        };
        label_disks(&cluster);
        is_unchanged(3);

        cluster.ok("instance migrate -f web1");
        is_unchanged(3);
        assert_eq!(boots(&cluster, 2, "web1"), 0, "the guest moved without a reboot");
        cluster.ok("instance failover -f web1");
        booted(&cluster, 1, "web1", 1);
        is_unchanged(3);

        // The running guest keeps its machine through a migration, whatever is pending.
        cluster.ok("instance modify --no-hotplug --disk add:size=8M -B vcpus=2 web1").says(&["next start"]);
        assert_eq!(pending(&cluster), ["be/vcpus", "disk/3"]);
        in_sync(&cluster, "web1");
        cluster.gnt("instance modify -f --no-hotplug --disk 1:remove web1").exits(1).says(&["shut"]);
        cluster.ok("instance migrate -f web1");
        is_unchanged(3);
        assert_eq!(pending(&cluster), ["be/vcpus", "disk/3"]);

        cluster.ok("instance failover -f web1").does_not_say("stale");
        booted(&cluster, 1, "web1", 1);
        assert_eq!(pending(&cluster), [""; 0]);
        shell(&cluster, "dd if=/sys/block/vdd/serial of=/dev/vdd seek=8 conv=fsync");
        is_unchanged(4);
        cluster.ok("instance migrate -f web1");
        is_unchanged(4);
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
        cluster.ok("cluster verify");
    }

    #[test]
    fn a_guest_boots_a_kernel_from_an_allowed_directory_with_the_arguments_of_one_start() {
        let cluster = cluster(1);
        let boot = cluster.dir().join("boot");
        fs::create_dir(&boot).unwrap();
        for name in ["kernel", "initrd"] {
            fs::copy(cluster.os_dir(1, "tiny").join(name), boot.join(name)).unwrap();
        }
        std::os::unix::fs::symlink(cluster.os_dir(1, "tiny").join("kernel"), boot.join("elsewhere")).unwrap();
        let boot = boot.display();
        let add = format!(
            "instance add -t diskless -n node1 -m 112M -o none --no-start -H kernel_path={boot}/kernel,initrd_path={boot}/initrd web1"
        );
        cluster.gnt(&add).exits(1).says(&["kernel_path", "--allow-path"]);
        cluster.ok(&format!("cluster modify --allow-path {boot}"));
        cluster.ok(&add);
        cluster
            .gnt(&format!("instance start -H kernel_path={boot}/elsewhere web1"))
            .exits(1)
            .says(&["elsewhere"]);
        cluster.ok(
            "instance start -H kernel_args=no_timer_check,root_path=/dev/vdz,machine_version=pc -B vcpus=2 web1",
        );
        booted(&cluster, 1, "web1", 1);
        let seen = shell(&cluster, "echo =$(cat /proc/cmdline); echo =$(nproc)");
        assert_eq!(seen, ["root=/dev/vdz no_timer_check console=ttyS0,38400", "2"]);
        let vcpus = qmp(&monitor(&cluster, 1, "web1"), "query-cpus-fast", json!({})).unwrap();
        let [first, second] = [0, 1].map(|index| vcpus[index]["thread-id"].as_u64().unwrap());
        assert_eq!(first, second, "with a thread for each emulated vCPU, a boot can hang");
        assert!(nics(&cluster)[0].starts_with("eth0,0000:00:0c.0,"), "Ganeti's first slot");
        assert_eq!(pending(&cluster), ["be/vcpus", "hv/machine_version", "hv/root_path", "hv/kernel_args"]);
    }
}
