//! The host's devices, CPUs and huge pages in a guest, as the host sees them.

use super::super::lab::Lab;

const DEVICE: &str = "/sys/bus/pci/devices/0000:00:10.0";
const QEMU: &str = "$(cat /var/lib/muster/node/qemu/*/pid)";
const ADD: &str = "gnt-instance add -t diskless -m 32M --no-nics -o tiny -H vga=none";

#[test]
fn a_guest_writes_to_a_passed_disk_and_the_host_gets_it_back() {
    let Some(lab) = Lab::take() else { return };
    let has_driver = |name: &str| format!("readlink {DEVICE}/driver | grep -q /{name}$");
    lab.ok(2, &has_driver("virtio-pci"));
    lab.ok(
        2,
        "dd if=/dev/zero of=/dev/vdc count=8 conv=fsync
        grep -qs ^pci_devices /etc/muster/noded.toml || echo 'pci_devices.disk = [\"00:10.0\"]' >>/etc/muster/noded.toml
        systemctl restart muster-noded",
    );
    lab.until(1, "gnt-node list --live -o pci_devices node2 | grep -q disk");
    lab.ok(1, &format!("{ADD},pci_devices=disk tiny1"));
    assert_eq!(lab.field("tiny1", "pnode"), "node2");
    lab.booted(2);
    lab.keeps_checking(2);
    lab.ok(
        2,
        &format!("{}; test ! -e /dev/vdc; test $(stat -c %u /proc/{QEMU}) != 0", has_driver("vfio-pci")),
    );
    lab.on(1, "gnt-instance migrate -f -n node1 tiny1").exits(1).says(&["passed PCI device"]);

    lab.ok(2, "systemctl restart muster-noded");
    lab.until(1, "gnt-node list --live -o state node2 | grep -q online");
    lab.on(1, &format!("{ADD},pci_devices=disk -n node2 --ignore-capacity tiny2"))
        .exits(1)
        .says(&["no free PCI device"]);
    lab.keeps_checking(2);
    lab.ok(1, "gnt-instance shutdown --timeout 0 tiny1");
    lab.ok(2, &has_driver("virtio-pci"));
    assert_eq!(lab.ok(2, "od -An -tu4 -j1536 -N4 /dev/vdc").stdout.trim(), "3", "the guest's third sector");

    lab.ok(1, "gnt-instance modify -B on_failure=none tiny1; gnt-instance start tiny1");
    lab.ok(2, &format!("{}; kill -KILL {QEMU}", has_driver("vfio-pci")));
    lab.until(2, &has_driver("virtio-pci"));
}

#[test]
fn vcpus_are_pinned_and_memory_comes_from_huge_pages() {
    let Some(lab) = Lab::take() else { return };
    let cut = || {
        lab.ok(2, "sync");
        lab.script(&["cut", "2"], "").exits(0);
    };
    let unused =
        || lab.ok(2, "awk '/^HugePages_Free/ {n=$2} /^HugePages_Rsvd/ {print n-$2}' /proc/meminfo").stdout;
    cut();
    lab.script(&["boot", "2", "2"], "").exits(0);
    lab.ok(2, "sysctl vm.nr_hugepages=22");
    lab.until(1, "gnt-node info --live node2; gnt-node list -o hugepages node2 | grep -q 22");
    lab.ok(1, &format!("{ADD},hugepages=2M,cpu_mask=1:0 -B vcpus=2 tiny1"));
    lab.booted(2);
    let threads = "(echo '{\"execute\":\"qmp_capabilities\"}{\"execute\":\"query-cpus-fast\"}'; sleep 5) |
        socat - UNIX:$(echo /run/muster/*.o) | grep -oP '\"thread-id\": \\K[0-9]{2,}'";
    let allowed = lab.ok(
        2,
        &format!("for it in $({threads}) {QEMU}; do grep Cpus_allowed_list /proc/$it/status | cut -f2; done"),
    );
    assert_eq!(Vec::from_iter(allowed.stdout.lines()), ["1", "0", "0-1"]);
    lab.ok(2, &format!("grep -E '^HugetlbPages:\\s+[1-9]' /proc/{QEMU}/status"));
    // This tests the hosts: without tests/guest/inject_once.c, one with two CPUs crashes the guest within seconds.
    lab.counters(2, "l?");
    lab.ok(2, "sleep 30; test $(grep -c 'GUEST READY' /var/lib/muster/node/qemu/*/console.log) = 1");
    lab.keeps_checking(2);
    assert_eq!(unused().trim(), "6");
    lab.on(1, &format!("{ADD},hugepages=2M tiny2")).exits(1).says(&["has 6 huge pages of 2M left"]);
    lab.ok(1, "gnt-instance remove -f --shutdown-timeout 0 tiny1");
    assert_eq!(unused().trim(), "22");
    // The next test boots it with one CPU.
    cut();
}

#[test]
fn a_guest_with_a_tpm_hyperv_flags_huge_pages_and_added_memory_migrates() {
    let Some(lab) = Lab::take() else { return };
    let reserve = |pages| [1, 2].map(|node| lab.ok(node, &format!("sysctl vm.nr_hugepages={pages}")));
    reserve(80);
    lab.until(1, "gnt-node info --live; test $(gnt-node list -o hugepages | grep -c 80) = 2");
    lab.add_tiny(2, "-H tpm=true,hyperv=true,vmgenid=true,hugepages=2M -B memory_ceiling=1G,vcpus_ceiling=2");
    lab.ok(1, "gnt-instance modify -B maxmem=160,vcpus=2 --disk 0:iops_limit=50 tiny1")
        .says(&["did not react"]);
    lab.in_sync("tiny1");
    lab.ok(1, "gnt-instance migrate -f tiny1");
    lab.keeps_checking(1);
    lab.ok(1, &format!("tr '\\0' ' ' </proc/{QEMU}/cmdline")).says(&["hv-stimer=on", "pc-dimm", "cpus=2,"]);
    for node in [1, 2] {
        lab.ok(node, "grep -rl MUSTRTPM /srv/muster/storage");
    }
    lab.ok(1, "test -s /var/lib/muster/node/qemu/*/tpm/tpm2-00.permall; gnt-instance remove -f --shutdown-timeout 0 tiny1");
    reserve(0);
}
