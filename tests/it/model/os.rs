//! OS variants and parameters: what the scripts of a definition get, and what is refused before they run.

use std::{collections::BTreeMap, fs};

use crate::cluster::Cluster;

/// Starts a cluster whose definition `debian` has variants, parameters and a `verify` that refuses `fs=fat`.
fn cluster() -> Cluster {
    let cluster = Cluster::up(1);
    let dump = |script: &str| format!("env >{}", cluster.dir().join(script).display());
    cluster.os(1, "debian", &dump("create"));
    cluster.os_script(1, "debian", "rename", &dump("rename"));
    let verify =
        "test \"$1\" = parameters || exit 2\ntest \"$OSP_FS\" != fat || { echo fat has no owners; exit 1; }";
    cluster.os_script(1, "debian", "verify", &format!("{}\n{verify}", dump("verify")));
    let folder = cluster.os_dir(1, "debian");
    fs::write(folder.join("variants.list"), "\u{feff}# newest first\r\ntrixie\r\nbookworm\r\n").unwrap();
    fs::write(folder.join("parameters.list"), "fs The root file system\r\nmirror-host A mirror\r\ndhcp\r\n")
        .unwrap();
    cluster
}

/// Checks variables of a script's last run, given as `NAME=VALUE`, or as `NAME` for one that is not set.
#[track_caller]
fn got(cluster: &Cluster, script: &str, expected: &str) {
    let text = fs::read_to_string(cluster.dir().join(script)).unwrap();
    let env: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
    for word in expected.split_whitespace() {
        let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        assert_eq!(env.get(name).copied(), value, "{name} of {script}");
    }
}

#[test]
fn scripts_get_the_variant_and_the_layered_parameters() {
    let cluster = cluster();
    cluster.ok("os info debian").says(&["trixie", "bookworm", "mirror-host", "The root file system"]);
    cluster.ok("instance add -t file -n node1 -s 1M -o debian --no-start web1");
    got(&cluster, "create", "OS_NAME=debian OS_VARIANT=trixie OSP_FS");

    cluster.ok("os modify -O fs=ext4,mirror-host=a,dhcp=yes -H kvm:nic_type=e1000 debian");
    cluster.ok("os modify -O fs=xfs,mirror-host=b debian+bookworm");
    cluster.ok("instance add -t file -n node1 -s 1M -o debian+bookworm -O mirror-host=c --no-start web2");
    let layered = "OS_NAME=debian OS_VARIANT=bookworm OSP_DHCP=yes OSP_FS=xfs OSP_MIRROR_HOST=c";
    got(&cluster, "verify", layered);
    got(&cluster, "create", &format!("{layered} INSTANCE_OS=debian+bookworm INSTANCE_HV_nic_type=e1000"));

    cluster.ok("instance modify -O mirror-host=default web2");
    cluster.ok("instance rename web2 web3");
    got(&cluster, "rename", "OLD_INSTANCE_NAME=web2 OS_VARIANT=bookworm OSP_MIRROR_HOST=b");
    cluster.ok("instance reinstall -f -o debian+trixie -O dhcp=no web3");
    got(&cluster, "create", "INSTANCE_REINSTALL=1 OS_VARIANT=trixie OSP_FS=ext4 OSP_DHCP=no");
}

#[test]
fn scripts_get_every_disk_and_nic() {
    let cluster = cluster();
    cluster.ok("instance add -t file -n node1 -o debian --disk 0:size=1M --disk 1:size=2M --disk 2:size=3M,name=data \
                --net 0:link=br0,vlan=100,mac=aa:00:00:12:34:56 --net 1:mode=routed,ip=192.0.2.7,name=back \
                -B memory=256,vcpus=2 -H disk_type=scsi-hd web1");
    got(
        &cluster,
        "create",
        "DISK_COUNT=3 DISK_0_NAME DISK_1_SIZE=2 DISK_2_NAME=data DISK_2_FRONTEND_TYPE=scsi-hd",
    );
    got(
        &cluster,
        "create",
        "NIC_COUNT=2 NIC_0_MAC=aa:00:00:12:34:56 NIC_0_BRIDGE=br0 NIC_0_VLAN=.100 NIC_0_IP",
    );
    got(&cluster, "create", "NIC_1_MODE=routed NIC_1_IP=192.0.2.7 NIC_1_NAME=back NIC_1_LINK NIC_1_BRIDGE");
    got(&cluster, "create", "INSTANCE_BE_maxmem=256 INSTANCE_BE_vcpus=2");
    let uuids = cluster.ok("instance list --no-headers -o disk.uuid/2,nic.uuid/1 web1").stdout;
    let uuids: Vec<&str> = uuids.split_whitespace().collect();
    got(&cluster, "create", &format!("DISK_2_UUID={} NIC_1_UUID={}", uuids[0], uuids[1]));
}

#[test]
fn unlisted_variants_and_parameters_are_refused_before_hooks() {
    let cluster = cluster();
    let hooked = cluster.dir().join("hooked");
    cluster.script(1, "instance-add-pre.d", "mark", &format!("touch {}", hooked.display()));
    let add = "instance add -t file -n node1 -s 1M";
    cluster.gnt(&format!("{add} -o debian+sid web1")).exits(1).says(&["sid", "trixie", "--force-variant"]);
    cluster.gnt(&format!("{add} -o debian -O colour=red web1")).exits(1).says(&["colour", "mirror-host"]);
    assert!(!hooked.exists());
    cluster.ok(&format!("{add} -o debian+sid --force-variant web1"));
    got(&cluster, "create", "OS_VARIANT=sid");
    assert!(hooked.exists());
}

#[test]
fn a_failed_verify_is_shown_and_create_does_not_run() {
    let cluster = cluster();
    let before = cluster.snapshot();
    let failed = cluster.gnt("instance add -t file -n node1 -s 1M -o debian -O fs=fat web1").exits(1);
    failed.says(&["verify of OS definition debian failed with exit status 1", "fat has no owners"]);
    assert_eq!(cluster.snapshot(), before);
    cluster.ok("instance add -t file -n node1 -s 1M -o debian --no-install --no-start web1");
    cluster.gnt("instance reinstall -f -O fs=fat web1").exits(1).says(&["fat has no owners"]);
    assert!(!cluster.dir().join("create").exists());
}
