//! Migrations between nodes that differ: in their CPU, or in their QEMU.

use std::fs;

use serde_json::json;

use super::guests::{disks_have_their_own_data, label_disks, nics};
use crate::{
    harness::{
        cluster::Cluster,
        guests::{booted, boots, cluster, copies_are_identical, has_status, in_sync, pid, processes, shell},
        node_programs::{has_qemu_7, prefer, qemu_10, restart_node, wrapper},
        tools::not_run,
    },
    io_errors::Monitor,
};

/// Creates a cluster; `None` without root, which is needed to make node2 differ.
fn two_nodes() -> Option<Cluster> {
    if !rustix::process::geteuid().is_root() {
        not_run("migrations between different nodes: these need root");
        return None;
    }
    Some(cluster(2))
}

#[test]
fn a_guest_migrates_to_a_cpu_without_its_features_only_on_request() {
    let Some(cluster) = two_nodes() else { return };
    // node2 has another model name, which does not matter, and lacks an instruction.
    let (cpuinfo, bin) = (cluster.dir().join("cpuinfo"), cluster.dir().join("poorer"));
    let other =
        |line| if str::starts_with(line, "model name") { "model name\t: Other CPU 3000" } else { line };
    let text = fs::read_to_string("/proc/cpuinfo").unwrap();
    fs::write(&cpuinfo, text.lines().map(other).collect::<Vec<_>>().join("\n")).unwrap();
    wrapper(&bin, "qemu-system-x86_64", "exec /usr/bin/qemu-system-x86_64 \"$@\" -global x86_64-cpu.aes=off");
    restart_node(&cluster, 2, &format!("mount --bind {} /proc/cpuinfo; {}", cpuinfo.display(), prefer(&bin)));

    for (name, cpu_type) in [("host1", "host"), ("named1", "Westmere")] {
        cluster.ok(&format!(
            "instance add -t mirror -s 8M -n node1:node2 -m 64M -o none -H cpu_type={cpu_type} {name}"
        ));
        let before = processes(&cluster);
        let refused = cluster.gnt(&format!("instance migrate -f {name}")).exits(1);
        refused.says(&["lacks CPU features that the guest has: aes;", "--ignore-cpu-mismatch"]);
        assert_eq!((cluster.instance(name).primary.as_str(), processes(&cluster)), ("node1", before));
        has_status(&cluster, name, "running");
    }
    cluster
        .ok("instance migrate -f --ignore-cpu-mismatch host1")
        .says(&["aes; programs that use them will crash"]);
    assert_eq!(cluster.instance("host1").primary, "node2");
    cluster.ok("instance migrate -f host1").does_not_say("warning");
    // A guest still starts without a feature of its model.
    cluster.ok("instance failover -f --shutdown-timeout 0 named1");
    has_status(&cluster, "named1", "running");
}

#[test]
fn the_vm_generation_id_changes_in_a_rollback_and_not_in_a_migration() {
    let cluster = cluster(2);
    cluster.ok("instance add -t mirror -s 8M -n node1:node2 -m 64M -o none -H vmgenid=true web1");
    let id = |node| Monitor::on(&cluster, node).execute("query-vm-generation-id", json!({}));
    let first = id(1);
    cluster.ok("instance migrate -f web1");
    assert_eq!(id(2), first);
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.ok("instance snapshot create web1 before");
    cluster.ok("instance start web1");
    assert_eq!(id(2), first);
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.ok("instance snapshot rollback -f web1 before");
    cluster.ok("instance start web1");
    assert_ne!(id(2), first);
}

#[test]
fn a_failed_migration_reports_what_the_receiving_qemu_said() {
    let Some(cluster) = two_nodes() else { return };
    // This QEMU gives every guest less memory than it should, which only the receiver can notice.
    let bin = cluster.dir().join("odd");
    wrapper(&bin, "qemu-system-x86_64", "exec /usr/bin/qemu-system-x86_64 \"$@\" -m size=48M");
    restart_node(&cluster, 2, &prefer(&bin));
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none web1");
    let before = pid(&cluster, 1, "web1");

    cluster.gnt("instance migrate -f -n node2 web1").exits(1).says(&["node2", "mismatch: pc.ram"]);
    let job = cluster.jobs().iter().map(|job| job.id).max().unwrap();
    cluster.ok(&format!("job info {job}")).says(&["mismatch: pc.ram"]);
    has_status(&cluster, "web1", "running");
    assert_eq!(pid(&cluster, 1, "web1"), before);
}

mod long {
    use super::*;

    #[test]
    fn a_guest_started_under_qemu_7_migrates_to_qemu_10_and_back() {
        if !has_qemu_7() {
            return not_run("a migration from QEMU 7.2 to 10: this needs Debian 12");
        }
        let Some(cluster) = two_nodes() else { return };
        let newer = qemu_10(&cluster);
        restart_node(&cluster, 2, &prefer(&newer.join("bin")));
        // One NIC: QEMU 7.2 cannot take the state of a second user-mode NIC from a newer release.
        cluster
            .ok("instance add -t drbd -n node1:node2 --disk 0:size=8M --disk 1:size=8M -m 112M -o tiny web1");
        booted(&cluster, 1, "web1", 1);
        label_disks(&cluster);
        let identity = || (nics(&cluster), shell(&cluster, "echo =$(cat /proc/sys/kernel/random/boot_id)"));
        let before = identity();
        let machine_type = || {
            cluster.ok("instance info --live web1");
            cluster.instance("web1").running.unwrap().machine.unwrap().machine_type
        };

        for node in [2, 1, 2] {
            in_sync(&cluster, "web1");
            cluster.ok("instance migrate -f web1");
            let program =
                fs::read_link(format!("/proc/{}/exe", pid(&cluster, node, "web1").as_raw_nonzero())).unwrap();
            assert_eq!(program.starts_with(&newer), node == 2, "{program:?}");
            assert_eq!((identity(), boots(&cluster, node, "web1")), (before.clone(), 0));
            assert_eq!(machine_type(), "pc-q35-7.2");
            disks_have_their_own_data(&cluster, 2);
        }

        // A new process gets the newer machine type, which the older QEMU cannot take.
        cluster.ok("instance reboot -t full web1");
        booted(&cluster, 2, "web1", 1);
        assert_eq!((machine_type(), nics(&cluster)), ("pc-q35-10.0".to_owned(), before.0));
        in_sync(&cluster, "web1");
        cluster.gnt("instance migrate -f web1").exits(1).says(&["pc-q35-10.0", "node1"]);
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
    }
}
