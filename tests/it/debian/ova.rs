//! The cloud image as an appliance from VMware.

use std::{fs, process::Command};

use crate::{
    debian::lab::{self, SLOW_LIMIT, booted, in_guest, slowly},
    harness::cluster::{Cluster, start},
};

/// Imports the appliance as web1, and waits until it has booted.
fn import(nodes: u32, options: &str) -> Option<Cluster> {
    let files = lab::guest_files()?;
    let cluster = lab::cluster(nodes, None, &[]);
    fs::write(cluster.dir().join("shop.ovf"), include_str!("../../fuzz/corpus/ovf/vmware.ovf")).unwrap();
    let script = "qemu-img convert -O vmdk -o subformat=streamOptimized \"$0\" root.vmdk
            echo second >data; truncate -s 2M data; qemu-img convert -f raw -O vmdk data data.vmdk; gzip data.vmdk
            sha256sum --tag shop.ovf root.vmdk data.vmdk.gz >shop.mf
            tar -cf shop.ova --format=ustar --remove-files shop.ovf shop.mf root.vmdk data.vmdk.gz";
    let mut pack = Command::new("sh");
    pack.args(["-ec", script]).arg(files.join("debian.qcow2")).current_dir(cluster.dir());
    start(pack, "").finish_within(SLOW_LIMIT).exits(0);

    let (import, dir) = ("import ovf --map-network Front=lan -i pool --keep-macs", cluster.dir().display());
    slowly(&cluster, &format!("{import} {options} --ssh-key {dir}/id_ed25519.pub {dir}/shop.ova web1"));
    booted(&cluster, 1, "web1");
    Some(cluster)
}

mod long {
    use super::*;

    #[test]
    fn vmwares_devices_migrate_with_a_hotplugged_nic() {
        let Some(cluster) = import(2, "-t mirror -n node1:node2") else { return };
        let has = |disks: u32, nics: u32| {
            let count = "$(ls -d /sys/block/sd* | wc -l),$(ls -d /sys/class/net/e* | wc -l)";
            in_guest(&cluster, "web1", &format!("until [ {count} = {disks},{nics} ]; do sleep 1; done"));
        };
        slowly(&cluster, "instance modify --hotplug --net add:link=br0 web1");
        has(3, 2);
        crate::harness::guests::in_sync(&cluster, "web1");
        slowly(&cluster, "instance migrate -f web1");
        let read = "sync; sudo dd if=$(ls /dev/disk/by-path/*-scsi-0:0:2:0) iflag=direct count=1 | head -c 6";
        assert_eq!(in_guest(&cluster, "web1", read), "second");
    }

    #[test]
    fn an_ova_with_a_stream_optimized_disk_boots_on_vmwares_devices() {
        let Some(cluster) = import(1, "-t file") else { return };
        let questions =
            "nproc; cat /sys/class/net/eth0/address; basename $(readlink /sys/class/net/eth0/device/driver)
            cat /sys/class/scsi_host/host0/proc_name; sudo head -c 6 /dev/disk/by-path/*-scsi-0:0:2:0";
        assert_eq!(
            in_guest(&cluster, "web1", questions),
            "2\n00:50:56:00:00:0a\nvmxnet3\nvmw_pvscsi\nsecond"
        );
    }
}
