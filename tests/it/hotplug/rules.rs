//! The changes that reach a running guest, and those that wait or fail, with fake guests.

use std::fs;

use super::{hotplug, pending};
use crate::harness::{cluster::Cluster, guests::disk_file};

fn with_guest(options: &str) -> Cluster {
    let cluster = Cluster::up(1);
    cluster.ok(&format!(
        "instance add -t file -n node1 --disk 0:size=1M --disk 1:size=1M -o none {options} web1"
    ));
    cluster
}

#[test]
fn the_released_shorthands_wait_for_the_next_start() {
    let cluster = with_guest("--net 0:link=br0");
    hotplug(&cluster, "--net 0:ip=192.0.2.1,link=br1 --net add --disk add:size=1M");
    cluster.ok("instance modify -i 192.0.2.2 -m 200M web1").says(&["next start"]);
    assert_eq!(pending(&cluster), ["be/maxmem", "nic.ip/0"]);
    cluster.ok("instance modify --hotplug -i 192.0.2.3 web1");
    assert_eq!(pending(&cluster), ["be/maxmem"]);
}

#[test]
fn a_device_without_a_free_port_waits_for_the_next_start() {
    let cluster = with_guest("");
    cluster.ok("instance modify --no-hotplug --net remove web1").says(&["next start"]);
    cluster.ok("instance modify --net add web1").says(&["port 0", "pending removal", "next start"]);
    cluster.ok("instance reboot -t full web1");
    hotplug(&cluster, &"--disk add:size=1M ".repeat(4));
    cluster
        .gnt("instance modify --hotplug --disk add:size=1M web1")
        .exits(1)
        .says(&["4 spare", "next start"]);
    assert_eq!(pending(&cluster), ["disk/6"]);
}

#[test]
fn ide_disks_need_a_shutdown() {
    let cluster = with_guest("-H disk_type=ide");
    cluster.gnt("instance modify --hotplug --disk add:size=1M web1").exits(1).says(&["disk_type=ide"]);
    cluster.gnt("instance modify --disk remove web1").exits(1).says(&["IDE has no hotplug"]);
    assert_eq!((cluster.instance("web1").disks.len(), pending(&cluster)), (2, Vec::new()));
    cluster.ok("cluster verify");
}

#[test]
fn nothing_is_deleted_if_the_guest_does_not_release_a_device() {
    let cluster = with_guest("");
    let instance = cluster.instance("web1");
    let state = cluster.node_dir(1).join(format!("state/node/guests/{}.json", instance.uuid));
    let text = fs::read_to_string(&state).unwrap();
    fs::write(&state, text.replace(r#""keeps_devices": false"#, r#""keeps_devices": true"#)).unwrap();
    for change in ["--disk remove", "--net remove"] {
        cluster.gnt(&format!("instance modify {change} web1")).exits(1).says(&["nothing was deleted"]);
    }
    assert!(disk_file(&cluster, "node1", &instance.disks[1].uuid).exists());
    let after = cluster.instance("web1");
    assert_eq!((after.disks, after.nics, pending(&cluster)), (instance.disks, instance.nics, Vec::new()));
    cluster.ok("cluster verify");
}
