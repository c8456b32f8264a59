//! OS variants and parameters: what the scripts of a definition get, and what is refused before they run.

use std::{collections::BTreeMap, fs, process::Command};

use crate::harness::cluster::{Cluster, run, wait_for};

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
    let parameters = "fs The root file system\r\nmirror-host A mirror\r\ndhcp\r\n";
    fs::write(folder.join("parameters.list"), parameters).unwrap();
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

#[test]
fn a_modification_of_parameters_is_verified() {
    let cluster = cluster();
    cluster.ok("instance add -t file -n node1 -s 1M -o debian -O fs=xfs --no-start web1");
    cluster.gnt("instance modify -O fs=fat web1").exits(1).says(&["fat has no owners"]);
    cluster.gnt("instance modify --os-parameters-private fs=fat web1").exits(1).says(&["<redacted> has no"]);
    got(&cluster, "verify", "OSP_FS=fat OS_VARIANT=trixie INSTANCE_NAME");
    cluster.ok("instance reinstall -f web1");
    got(&cluster, "create", "OSP_FS=xfs");
}

#[test]
fn scripts_get_nodes_times_and_networks() {
    let cluster = Cluster::up(2);
    cluster.os(2, "debian", &format!("env >{}", cluster.dir().join("create").display()));
    cluster.ok("network add --network 198.51.100.0/28 --gateway 198.51.100.1 --dns 192.0.2.53 \
                --network6 2001:db8::/64 --mac-prefix aa:00:55 lan");
    cluster.ok("network add-tags lan office");
    cluster.ok("cluster modify -N mode=bridged,link=br0");
    cluster.ok("network connect -N mode=bridged,link=br7 lan");
    cluster.ok("instance add -t mirror -n node2:node1 -s 1M -o debian -H firmware=uefi \
                --net 0:network=lan,ip=198.51.100.9 --net 1:link=br0 --no-start web1");
    let network = "NAME=lan SUBNET=198.51.100.0/28 GATEWAY=198.51.100.1 SUBNET6=2001:db8::/64 GATEWAY6 \
                   MAC_PREFIX=aa:00:55 TAGS=office DNS=192.0.2.53";
    for variable in network.split_whitespace() {
        got(&cluster, "create", &format!("NIC_0_NETWORK_{variable}"));
    }
    let uuid = cluster.ok("network list --no-headers -o uuid lan").stdout;
    got(&cluster, "create", &format!("NIC_0_BRIDGE=br7 NIC_1_NETWORK_NAME NIC_0_NETWORK_UUID={uuid}"));
    got(&cluster, "create", "INSTANCE_PRIMARY_NODE=node2 INSTANCE_SECONDARY_NODES=node1");
    got(&cluster, "create", "DISK_COUNT=1 DISK_1_PATH INSTANCE_HV_firmware=uefi INSTANCE_HV_acpi=True");
    let env = fs::read_to_string(cluster.dir().join("create")).unwrap();
    for name in ["INSTANCE_CTIME=", "INSTANCE_MTIME="] {
        let seconds: f64 = env.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap();
        assert!((1.6e9..1e10).contains(&seconds), "{name}{seconds}");
    }
}

/// Returns the files of the daemons, including their logs, that contain a text.
fn files_with(cluster: &Cluster, text: &str) -> String {
    let mut grep = Command::new("grep");
    grep.args(["-rlsF", "--devices=skip", text]).arg(cluster.node_dir(1)).arg(cluster.dir().join("master"));
    run(grep).stdout
}

#[test]
fn secret_values_reach_only_the_scripts() {
    let cluster = cluster();
    cluster.ok("os modify -O fs=ext4 --os-parameters-private mirror-host=of-the-os debian");
    cluster.ok(
        "instance add -t file -n node1 -s 1M -o debian --no-start --os-parameters-private dhcp=swordfish \
                --os-parameters-secret fs=hunter2 web1",
    );
    for script in ["verify", "create"] {
        got(&cluster, script, "OSP_FS=hunter2 OSP_DHCP=swordfish OSP_MIRROR_HOST=of-the-os");
    }
    cluster.ok("instance rename web1 web2");
    got(&cluster, "rename", "OSP_FS=ext4 OSP_DHCP=swordfish");
    cluster
        .gnt("instance reinstall -f --os-parameters-secret sf=hunter2 web2")
        .exits(1)
        .says(&["parameter sf"]);

    cluster.os(1, "debian", "echo $OSP_FS and $OSP_DHCP; exit 1");
    let failed = cluster.gnt("instance reinstall -f --os-parameters-secret fs=hunter2 web2").exits(1);
    failed.says(&["output: <redacted> and <redacted>"]);
    assert_eq!(files_with(&cluster, "hunter2"), "");
    let private = files_with(&cluster, "swordfish");
    assert!(!private.is_empty() && private.lines().all(|file| file.contains("/state/master/")), "{private}");
}

#[test]
fn a_master_restart_loses_secrets_unless_their_script_runs() {
    let cluster = cluster();
    let (started, proceed) = (cluster.dir().join("started"), cluster.dir().join("proceed"));
    cluster.ok("instance add -t file -n node1 -s 1M -o debian --no-start web1");
    let wait = format!("until test -e {}; do sleep 0.05; done", proceed.display());
    cluster.os(1, "debian", &format!("echo $OSP_FS; echo $OSP_FS >>{}; {wait}", started.display()));
    let running = cluster.submit("instance reinstall -f --os-parameters-secret fs=hunter2 web1");
    wait_for("the script runs", || started.exists());
    let waiting = cluster.submit("instance reinstall -f --os-parameters-secret fs=hunter3 web1");
    cluster.devcluster(&["kill", "master"]).exits(0);
    assert_eq!(files_with(&cluster, "hunter"), "");
    cluster.devcluster(&["start", "master"]).exits(0);
    fs::write(&proceed, "").unwrap();
    cluster.gnt(&format!("job watch {running}")).exits(0);
    cluster
        .gnt(&format!("job watch {waiting}"))
        .exits(1)
        .says(&["secret OS parameter fs", "submit the operation again"]);
    assert_eq!(fs::read_to_string(&started).unwrap(), "hunter2\n");
}
