//! The layers of parameters as hooks see them, and the checks on defaults and paths.

use std::collections::BTreeMap;

use crate::harness::cluster::Cluster;

/// Runs a command, and returns the variables that its first script saw.
fn seen(cluster: &Cluster, line: &str) -> BTreeMap<String, String> {
    cluster.take_dumps();
    cluster.ok(line);
    let pre = cluster.take_dumps().into_iter().find(|dump| dump.directory.ends_with("-pre.d"));
    pre.unwrap().env
}

#[track_caller]
fn assert_sees(env: &BTreeMap<String, String>, variables: &str) {
    for (name, value) in variables.split(' ').map(|variable| variable.split_once('=').unwrap()) {
        assert_eq!(env.get(&format!("GANETI_INSTANCE_{name}")).map(String::as_str), Some(value), "{name}");
    }
}

#[test]
fn hooks_see_each_layer_above_the_one_before() {
    let cluster = Cluster::bare(1);
    cluster.ok("cluster init --hypervisor fake --hooks-version 2 -B memory=64M dev");
    cluster.os(1, "plain", "exit 0");
    cluster.install_dumps(1, &["instance-start"]);
    cluster.ok("instance add -t diskless -n node1 -o plain --no-start --no-install web1");
    let start = |flags: &str, variables: &str| {
        assert_sees(&seen(&cluster, &format!("instance start {flags}web1")), variables);
        cluster.ok("instance shutdown web1");
    };
    start("", "HV_serial_speed=38400 BE_maxmem=64 BE_vcpus=1");
    cluster.ok("cluster modify -H kvm:serial_speed=300 -B vcpus=2");
    start("", "HV_serial_speed=300 BE_vcpus=2 VCPUS=2");
    cluster.ok("os modify -H kvm:serial_speed=600 plain");
    start("", "HV_serial_speed=600");
    cluster.ok("instance modify -H serial_speed=1200 web1");
    start("-H serial_speed=2400 -B memory=96M ", "HV_serial_speed=2400 BE_maxmem=96 MEMORY=96");
    start("", "HV_serial_speed=1200 BE_maxmem=64");
    cluster.ok("instance modify -H serial_speed=default web1");
    cluster.ok("os modify -H kvm:serial_speed=default plain");
    cluster.ok("cluster modify -H kvm:kvm_path=/opt/kvm").says(&["kvm_path is stored but has no effect"]);
    start("", "HV_serial_speed=300 HV_kvm_path=/opt/kvm");
}

#[test]
fn only_version_2_sees_every_disk_and_nic() {
    let cluster = Cluster::up(1);
    cluster.install_dumps(1, &["instance-add"]);
    let disks: String = (0..16).map(|index| format!("--disk {index}:size={}M ", index + 1)).collect();
    let nics = "--net 7:link=br7,vlan=7,name=dmz,mac=aa:00:00:00:07:07";
    let large = format!("instance add -t file -n node1 -o none --no-start {disks}{nics} -H cpu_type=host");
    let small = seen(&cluster, "instance add -t file -n node1 -o none --no-start -s 1M small1");
    assert!(seen(&cluster, &format!("{large} large1")).keys().eq(small.keys()));
    cluster.ok("instance remove -f large1");
    cluster.ok("cluster modify --hooks-version 2");
    let env = seen(&cluster, &format!("{large} large2"));
    assert_sees(&env, "DISK_COUNT=16 DISK15_SIZE=16 NIC_COUNT=8 NIC6_MODE=user HV_cpu_type=host");
    assert_sees(&env, "NIC7_NAME=dmz NIC7_BRIDGE=br7 NIC7_VLAN=.7 NIC7_MAC=aa:00:00:00:07:07");
    assert!(!env.contains_key("GANETI_INSTANCE_DISK15_NAME"));
}

#[test]
fn bad_parameters_and_paths_are_refused_before_any_hook() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --hooks-version 2 --allow-path /srv/boot/");
    cluster.ok("instance add -t diskless -n node1 -o none --no-start -H kernel_path=/srv/boot/vmlinuz web1");
    cluster.install_dumps(1, &["cluster-modify", "instance-modify", "instance-start"]);
    for (line, words) in [
        ("cluster modify -H kvm:disk_cache=fast", ["disk_cache=fast", "writeback, none or writethrough"]),
        ("cluster modify -H kvm:disk_aio=native", ["disk_aio=native", "disk_cache=none"]),
        ("cluster modify -B minmem=2G,maxmem=1G", ["minmem=2048", "maxmem=1024"]),
        ("cluster modify -H kvm:cpu_cores=2", ["instance web1", "vcpus=1"]),
        ("cluster modify --disallow-path /srv/boot", ["instance web1", "kernel_path=/srv/boot/vmlinuz"]),
        ("instance modify -H initrd_path=/srv/other web1", ["initrd_path=/srv/other", "(/srv/boot)"]),
        ("instance start -H kernel_path=/srv/other web1", ["kernel_path=/srv/other", "--allow-path"]),
    ] {
        assert!(!cluster.gnt(line).says(&words).status.success(), "{line}");
        assert_eq!(cluster.take_dumps(), [], "{line}");
    }
    cluster.ok("instance modify -H kernel_path=default web1");
    cluster.ok("cluster modify --disallow-path /srv/boot");
}
