//! Disks and NICs that are plugged in, unplugged and grown while the guest runs.

mod disks;
mod nics;
mod rules;

use crate::harness::{cluster::Cluster, guests::shell};

/// Makes a Linux guest deaf to PCI hotplug, whose ACPI event is number 1.
const IGNORE_HOTPLUG: &str = "echo mask >/sys/firmware/acpi/interrupts/gpe01";
const HANDLE_HOTPLUG: &str = "echo unmask >/sys/firmware/acpi/interrupts/gpe01";

/// Lists the changes that wait for the next start of web1.
fn pending(cluster: &Cluster) -> Vec<String> {
    cluster.ok("instance info --live web1");
    let running = cluster.instance("web1").running;
    running
        .map_or_else(|| vec!["unknown".to_owned()], |it| it.pending.into_iter().map(|it| it.field).collect())
}

/// Applies changes that must reach the running guest of web1.
#[track_caller]
fn hotplug(cluster: &Cluster, changes: &str) {
    cluster.ok(&format!("instance modify {changes} web1")).does_not_say("next start");
    assert_eq!(pending(cluster), [""; 0], "{changes}");
}

/// Live-migrates web1, which runs on node1 or node2, to the other one.
#[track_caller]
fn migrate(cluster: &Cluster) {
    let instance = cluster.instance("web1");
    let target = if instance.primary == "node1" { "node2" } else { "node1" };
    if instance.disk_template == "mirror" {
        crate::harness::guests::in_sync(cluster, "web1");
        cluster.ok("instance migrate -f web1");
    } else {
        cluster.ok(&format!("instance migrate -f -n {target} web1"));
    }
    assert_eq!(cluster.instance("web1").primary, target);
}
