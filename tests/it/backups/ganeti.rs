//! Imports of Ganeti's export directories.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use super::{disks, list};
use crate::harness::cluster::{Cluster, Output};

const CONFIG: &str = include_str!("ganeti.ini");
const MIB: usize = 1 << 20;
const IMPORT: &str = r#"{ printf %s "$IMPORT_INDEX $OSP_COLOUR $OSP_KEY "; tr a-z A-Z; } | dd of="$IMPORT_DEVICE" conv=notrunc"#;

/// A cluster whose second node has an export with dumps that are not images.
struct Site {
    cluster: Cluster,
    export: PathBuf,
}

impl Site {
    fn new() -> Self {
        let cluster = Cluster::up(2);
        for node in [1, 2] {
            cluster.os(node, "packed", "exit 1");
            cluster.os_script(node, "packed", "import", IMPORT);
            fs::write(cluster.os_dir(node, "packed").join("parameters.list"), "colour A\nkey B\n").unwrap();
        }
        let site = Site { export: cluster.dir().join("ganeti-export"), cluster };
        fs::create_dir(&site.export).unwrap();
        site.write("config.ini", CONFIG);
        site.write("first.snap", "one");
        site.write("second.snap", "two");
        site.cluster.ok(&format!("cluster modify --allow-path {}", site.export.display()));
        site
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.export.join(name), content).unwrap();
    }

    fn import(&self, flags: &str) -> Output {
        let path = self.export.display();
        let line =
            format!("backup import -v -t mirror --no-start --src-node node2 --src-dir {path} {flags} web1");
        self.cluster.gnt(&line).does_not_say("hunter2")
    }

    /// Returns the disks, which must be the same on both nodes.
    fn mirrored_disks(&self) -> Vec<Vec<u8>> {
        let primary = disks(&self.cluster, "web1");
        self.cluster.ok("instance failover -f web1");
        assert!(disks(&self.cluster, "web1") == primary);
        primary
    }
}

#[test]
fn the_import_script_restores_the_dumps_and_the_settings_are_kept() {
    let site = Site::new();
    let cluster = &site.cluster;
    cluster.script(1, "instance-add-pre.d", "10-show", "env; cat $GANETI_OPERATION_PATH");
    site.import("").exits(0).says(&["use_chroot=True is not imported", "novelty is not imported"]);
    cluster
        .ok(&format!("job info --json {}", cluster.last_job().id))
        .says(&["SRC_IMAGE=first.snap"])
        .does_not_say("hunter2");
    for (fields, expected) in [
        ("pnode,os,be/maxmem,be/vcpus,disk.sizes,disk.name/0", "node2:packed:96:2:2,1:root"),
        (
            "nic.ips,nic.names,nic.links,hv/machine_version,hv/kernel_args",
            "198.51.100.9:front:br7:pc:ro a=b;c #d",
        ),
    ] {
        assert_eq!(list(cluster, "instance list", fields), expected);
    }
    let info = cluster.instance("web1");
    assert_eq!(
        [&info.nics[0].mac, &info.nics[0].slot, &info.tags[1]],
        ["aa:00:00:12:34:56", "port:2", "site:north"]
    );
    let disks = site.mirrored_disks();
    assert!(disks[0].starts_with(b"0 blue hunter2 ONE\0") && disks[1].starts_with(b"1 blue hunter2 TWO\0"));
    assert!(!(cluster.log("master") + &cluster.log("node2")).contains("hunter2"));
}

#[test]
fn raw_dumps_are_copied_to_any_node_if_they_fit() {
    let site = Site::new();
    site.import("-n node1").exits(1).says(&["specify -n node2, or --raw"]);
    site.import("--raw").exits(1).says(&["first.snap has 3 bytes", "omit --raw"]);
    let (first, mut second) = ([vec![0; MIB], vec![1; MIB]].concat(), vec![2; MIB + 512]);
    site.write("first.snap", &first);
    site.write("second.snap", &second);
    site.import("--raw").exits(1).says(&["second.snap", "size=2M"]);
    site.import("--raw -n node1 -o none --disk 1:size=2M").exits(0);
    second.resize(2 * MIB, 0);
    assert!(site.mirrored_disks() == [first, second]);
    site.cluster.ok("backup export -n node1 web1");
    site.cluster
        .gnt("backup import -t file -n node1 --src-node node1 --src-dir web1 --raw web2")
        .exits(1)
        .says(&["omit --raw"]);
}

#[test]
fn unsupported_settings_are_named_and_can_be_overridden() {
    let site = Site::new();
    let config = CONFIG
        .replace("vnc_tls = False", "vnc_tls = True\nvnc_bind_address = 127.0.0.1")
        .replace("bridged", "openvswitch");
    site.write(
        "config.ini",
        config.replace("network = None", "network = lan").replace("paravirtual", "scsi-hd"),
    );
    site.import("").exits(1).says(&["-H vnc_tls=default", "mode=openvswitch", "unknown network lan"]);
    site.import("--dry-run -H vnc_tls=default --net 0:mode=bridged,network=none").exits(0);
    site.cluster.ok("network add --network 198.51.100.0/24 --mac-prefix aa:00:55 lan");
    site.cluster.ok("network connect -N mode=bridged,link=br1 lan");
    site.import("-H vnc_tls=default").exits(0);
    assert_eq!(list(&site.cluster, "instance list", "network,ip"), "lan:198.51.100.9");
    let nic = site.cluster.instance("web1").nics.remove(0);
    assert_eq!([nic.mac, nic.slot], ["aa:00:00:12:34:56", "port:0"]);
}

#[test]
fn damaged_exports_and_failing_scripts_create_nothing() {
    let site = Site::new();
    let outside = site.cluster.dir().join("outside");
    fs::write(&outside, vec![1; 2 * MIB]).unwrap();
    symlink(&outside, site.export.join("link")).unwrap();
    for (old, new, why) in [
        ("version = 0", "version = 1", "invalid version = 1 in [export]"),
        ("first.snap", "../outside", "invalid disk0_dump = ../outside"),
        ("first.snap", "link", "it is a link"),
        ("first.snap", "gone", "it is missing"),
        ("disk_count = 2", "disk_count = 3", "disk2_size is missing"),
        ("disk_count = 2", "disk_count = 200", "expected 0 to 16"),
        ("key = hunter2", "hunter2", "[os_private] has a line that is not KEY = VALUE"),
        ("key = hunter2", "key = a\n\thunter2", "key=<redacted>"),
        ("novelty = 7", "kernel_path = /boot/kernel", "--allow-path"),
        ("os = packed", "os = other", "no OS definition other"),
    ] {
        site.write("config.ini", CONFIG.replace(old, new));
        for flags in ["", "--raw"] {
            site.import(flags).exits(1).says(&[why]);
        }
    }
    site.write("config.ini", CONFIG);
    site.import("-o none").exits(1).says(&["OS none has no import script"]);
    site.cluster.os_script(2, "packed", "import", "echo bad dump $OSP_KEY; exit 3");
    site.import("").exits(1).says(&["import of OS definition packed failed with exit status 3", "bad dump"]);
    site.cluster.ok(&format!("cluster modify --disallow-path {}", site.export.display()));
    site.import("").exits(1).says(&["--allow-path"]);
    assert_eq!(list(&site.cluster, "instance list", "name"), "");
}

#[test]
fn unused_and_default_parameters_are_dropped_as_from_config_data() {
    let site = Site::new();
    let more = "spice_bind =\nspice_tls_ciphers = HIGH:-DES:-3DES:-EXPORT:-ADH\nmigration_downtime = 30";
    site.write("config.ini", CONFIG.replace("novelty = 7", more));
    site.import("").exits(0).does_not_say("spice");
    assert_eq!(list(&site.cluster, "instance list", "hv/migration_downtime"), "0");
}

#[test]
fn values_that_ovfconverter_leaves_open_get_the_defaults() {
    let site = Site::new();
    site.write("disk.raw", vec![1; MIB]);
    let config = "[instance]\nname = My Appliance\nhypervisor = auto\ndisk_count = 1\ndisk0_dump = disk.raw\ndisk0_size = 1\n\
        nic_count = 2\nnic0_mode = bridged\nnic0_mac = auto\nnic0_ip = none\nnic0_link = br5\nnic0_network = auto\n\
        nic1_mode = auto\nnic1_mac = auto\nnic1_ip = auto\nnic1_link = auto\nnic1_network = auto\n\
        [backend]\nvcpus = auto\nmemory = 64\nauto_balance = auto\n[export]\nos = none\nversion = 0\n";
    site.write("config.ini", config.replace("nic1_mac = auto", "nic1_mac = 0800"));
    site.import("--raw").exits(1).says(&["invalid nic1_mac = 0800"]);
    site.import("--raw --dry-run --net 1:mac=generate").exits(0);
    site.write("config.ini", config);
    site.import("--raw").exits(0);
    assert_eq!(
        list(&site.cluster, "instance list", "be/maxmem,be/vcpus,nic.modes,nic.link/0"),
        "64:1:bridged,user:br5"
    );
    assert!(site.cluster.instance("web1").nics.iter().all(|nic| !nic.mac.starts_with("aa:00:00:00:00:0")));
}
