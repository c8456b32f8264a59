//! Placement of huge pages and PCI devices, and pinning. `real_hosts::kvm::dedicated` has real pages and devices.

use std::fs;

use serde_json::json;

use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests,
    },
    teams::Member,
};

/// Gives node2 and node3 hosts with 8 GiB, of which 4 are huge pages, and one device named `gpu`.
fn equip(cluster: &Cluster) {
    for node in [2, 3] {
        let (config, root) = (cluster.node_dir(node).join("noded.toml"), cluster.node_dir(node).join("host"));
        for (path, text) in [
            ("proc/meminfo", "MemTotal: 8388608 kB\n"),
            ("proc/cpuinfo", "processor : 0\nprocessor : 1\n"),
            ("sys/kernel/mm/hugepages/hugepages-1048576kB/nr_hugepages", "4\n"),
            ("sys/bus/pci/devices/0000:01:00.0/class", ""),
        ] {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        let more = format!("host_root = {root:?}\npci_devices.gpu = ['01:00', '02:00']\n");
        fs::write(&config, fs::read_to_string(&config).unwrap() + &more).unwrap();
        ["kill", "start"]
            .iter()
            .for_each(|verb| _ = cluster.devcluster(&[verb, &format!("node{node}")]).exits(0));
    }
    wait_for("the devices", || {
        cluster.ok("node list --live -o pci_devices").stdout.matches("gpu").count() == 2
    });
    cluster.ok("cluster modify --enforce-capacity yes --ipolicy-vcpu-ratio 100 --ipolicy-host-memory 1G");
}

#[test]
fn placement_counts_pages_and_devices() {
    let cluster = Cluster::up(3);
    equip(&cluster);
    let add = |options: &str| cluster.gnt(&format!("instance add -s 1M -o none {options}"));
    add("-t file -n node2 -m 3500M big").exits(1).says(&["of memory left"]);
    add("-t file -m 1500M -H hugepages=1G odd").exits(1).says(&["divides maxmem=1500"]);
    add("-t file -n node2 -m 3G -H hugepages=1G db1").exits(0);
    add("-t file -n node2 -m 2G beside").exits(0);
    cluster
        .gnt("instance modify -m 5G db1")
        .exits(1)
        .says(&["has 1 huge page of 1G left, but the instance needs 2"]);
    add("-t mirror -n node3:node2 -m 2G -H hugepages=1G db2")
        .exits(1)
        .says(&["would lack 1 huge page of 1G if node3 fails"]);

    let line = |name| format!("instance add -t file -s 1M -o none -H pci_devices=gpu {name}");
    ["a", "b"].map(|name| cluster.begin(&line(name))).into_iter().for_each(|job| _ = job.finish().exits(0));
    let mut nodes = ["a", "b"].map(|name| cluster.instance(name).primary);
    nodes.sort();
    assert_eq!(nodes, ["node2", "node3"]);
    cluster.ok("cluster modify --enforce-capacity no");
    cluster.gnt(&line("-n node2 c")).exits(1).says(&["has 0 PCI devices named gpu left"]);
    cluster.ok(&line("-n node2 --ignore-capacity c"));
    cluster.gnt("cluster verify").says(&["has 1 PCI device named gpu, but its instances need 2"]);
}

#[test]
fn maintenance_says_what_it_does_with_a_passed_device() {
    let cluster = guests::cluster(3);
    equip(&cluster);
    let team = Member::team(&cluster, "blue", "");
    // The plans depend only on the configuration, so the guest need not have the device.
    cluster.ok("instance add -t diskless -n node2 -o none -m 32M --no-nics --project blue web1");
    team.refused("instance modify -H pci_devices=gpu web1", "requires the role operator");
    cluster.ok("instance modify -H pci_devices=gpu web1");
    team.refused("instance clone web1 web2", "it would get pci_devices=gpu");
    cluster.gnt("instance migrate -f -n node3 web1").exits(1).says(&["passed PCI device", "use failover"]);
    let maintenance = || cluster.gnt("node maintenance on --dry-run node2");
    maintenance()
        .exits(1)
        .says(&["web1: a guest with a passed PCI device cannot be migrated", "always_failover"]);
    cluster.ok("instance modify -B always_failover web1");
    maintenance().exits(0).says(&["web1 has a passed PCI device, so it is shut down and started on node3"]);
    cluster
        .gnt("instance reboot -t full --shutdown-timeout 0 web1")
        .exits(1)
        .says(&["0000:01:00.0 has no IOMMU group"]);
}

#[test]
fn a_guest_is_pinned_on_each_node_or_does_not_start() {
    let cluster = guests::cluster(2);
    let cpu = rustix::thread::sched_getcpu().to_string();
    cluster.ok(&format!("instance add -t diskless -n node1 -o none -m 32M --no-nics -H cpu_mask={cpu} web1"));
    cluster.ok("instance migrate -f -n node2 web1");
    let vcpus = guests::qmp(&guests::monitor(&cluster, 2, "web1"), "query-cpus-fast", json!({})).unwrap();
    let vcpu =
        rustix::process::Pid::from_raw(vcpus[0]["thread-id"].as_i64().unwrap().try_into().unwrap()).unwrap();
    for thread in [vcpu, guests::pid(&cluster, 2, "web1")] {
        assert_eq!(guests::process_status(thread, "Cpus_allowed_list"), cpu);
    }
    cluster.ok("instance shutdown --timeout 0 web1");
    for (hv, why) in [("cpu_mask=0-1023", "has no usable CPU"), ("cpu_mask=0:1", "one for each vCPU")] {
        cluster.gnt(&format!("instance start -H {hv} web1")).exits(1).says(&[why]);
    }
    assert_eq!(guests::machines(&cluster), 0);
}
