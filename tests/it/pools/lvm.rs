//! Instances on real LVM. The lab's kernel is slow, so each test does much, and its guests boot no system.

use std::{
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
};

use super::{activate, field};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::in_sync,
    },
    storage_lab::{enter, sh},
    trash::{entries, use_default_limit},
};

/// Writes through a guest's disk device, and so through its mirror.
fn write(cluster: &Cluster, node: u32, request: &str) {
    let instance = cluster.instance("web1");
    let device = format!(
        "/machine/peripheral/vd-disk{}/virtio-backend",
        &instance.disks[0].uuid.replace('-', "")[12..]
    );
    let mut monitor =
        UnixStream::connect(crate::harness::guests::monitor(cluster, node, &instance.name)).unwrap();
    let line = format!("qemu-io -d {device} \"write {request}\"");
    let command =
        serde_json::json!({ "execute": "human-monitor-command", "arguments": { "command-line": line } });
    write!(monitor, r#"{{"execute":"qmp_capabilities"}}{command}"#).unwrap();
    let answer =
        BufReader::new(monitor).lines().map(Result::unwrap).filter(|line| line.contains("\"return\"")).nth(1);
    assert_eq!(answer.unwrap(), r#"{"return": ""}"#);
}

fn mirror(cluster: &Cluster) {
    // Neither size is a whole number of extents.
    cluster.ok("instance add -t plain -n node1 --disk 0:size=9M --disk 1:size=1M,pool=thin -m 32M --no-nics -o none web1");
    write(cluster, 1, "-P 1 0 1M");
    cluster.ok("instance modify -t drbd -n node2 web1");
    in_sync(cluster, "web1");
    write(cluster, 1, "-P 2 8M 1M");
    cluster.ok("instance failover -f --shutdown-timeout 0 web1");
    assert_eq!(field(cluster, "pnode,status,disk.pools"), "node2:running:muster,thin");
    in_sync(cluster, "web1");
    write(cluster, 2, "-P 3 4M 1M");
    let disk = cluster.instance("web1").disks.remove(0);
    for volume in [&disk.volume, &disk.mirrors[0].volume] {
        sh(&format!(
            "qemu-io -rU -f raw -c 'read -P 1 0 1M' -c 'read -P 2 8M 1M' -c 'read -P 3 4M 1M' /dev/muster/{volume}"
        ));
    }
    cluster
        .ok("node volumes --separator=: node2")
        .says(&[&format!("node2:/dev/ubda:muster:{}:12:web1", disk.volume)]);
    cluster.ok("instance remove -f --purge --shutdown-timeout 0 web1");
}

/// Checks that udev reads a label on a guest's volume only without the package's rule.
fn labels(cluster: &Cluster) {
    cluster.ok("instance add -t plain -n node1 -s 8M -o none --no-start web1");
    let device = activate(cluster);
    let probe = format!("udevadm trigger --settle {device}; udevadm info {device}");
    assert!(sh(&format!("mke2fs -q -L guest {device}; {probe}")).contains("by-label/guest"));
    let rule = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/udev/58-muster-volumes.rules");
    let found = sh(&format!("install -Dt /run/udev/rules.d {rule}; udevadm control --reload; {probe}"));
    assert!(!found.contains("by-label") && !found.contains("ID_FS_"), "{found}");
    cluster.ok("instance remove -f --purge web1");
}

/// Configures LVM to put its errors into its reports, as that of Debian 13 does by default.
fn errors(cluster: &Cluster) {
    sh("echo 'log { report_command_log = 1 }' >>/etc/lvm/lvmlocal.conf");
    assert!(sh("vgs --reportformat json vg0 2>&1 || true").contains("log_seq_num"));
    let added = cluster.gnt("storage add missing lvm vg=vg0").exits(1);
    added.says(&[r#"Volume group "vg0" not found"#]).does_not_say("log_seq_num");
    sh("sed -i '$d' /etc/lvm/lvmlocal.conf");
}

fn ownership_and_space(cluster: &Cluster) {
    let add = |flags| cluster.gnt(&format!("instance add -t plain -n node1 -o none --no-start {flags} web1"));
    add("--ignore-capacity -s 1G").exits(1).says(&["space in pool muster", "insufficient free space"]);
    sh(
        "lvcreate -L 4M -n old muster; lvcreate -L 4M -n foreign muster; echo precious >/dev/muster/old; udevadm settle",
    );
    add("--disk 0:adopt=old,vg=muster").exits(0);
    assert_eq!(sh(&format!("head -n1 {}", activate(cluster))), "precious");
    let tag = format!("muster.cluster={}", cluster.info().uuid);
    sh(&format!(
        "lvcreate -L 4M -n orphan --addtag {tag} muster; lvchange --deltag {tag} muster/old; lvchange -Zn muster/pool"
    ));
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["belong to no instance: orphan", "would show old data"])
        .does_not_say("foreign");
    cluster.ok("instance remove -f --purge web1").says(&["lacks the tag"]);
    assert_eq!(sh("lvs --noheadings -o lv_name | xargs"), "foreign old orphan pool");
}

mod labs {
    use super::*;

    #[test]
    fn a_mirror_gets_in_sync_and_fails_over_and_only_tagged_volumes_are_touched() {
        if enter("lvm").is_none() {
            return;
        }
        Cluster::with_sharing_noticed(&["--nodes", "2"], |_| {})
            .gnt("storage add san lvm vg=muster")
            .exits(1)
            .says(&["node1, node2 see the same volume group"]);
        let cluster = Cluster::with(&["--nodes", "2", "--hypervisor", "qemu"]);
        cluster.ok("cluster modify --accel tcg --vg-name muster");
        cluster.ok("storage add thin lvm vg=muster thinpool=pool devices=/dev/ubda");
        errors(&cluster);
        labels(&cluster);
        mirror(&cluster);
        ownership_and_space(&cluster);
    }

    #[test]
    fn a_guest_keeps_writing_while_the_trash_gives_way_in_a_full_thin_pool() {
        if enter("lvm").is_none() {
            return;
        }
        let cluster = Cluster::with(&["--nodes", "1", "--hypervisor", "qemu"]);
        use_default_limit(&cluster, 1);
        cluster.ok("cluster modify --accel tcg");
        cluster.ok("storage add thin lvm vg=muster thinpool=pool");
        let add = |size| {
            format!(
                "instance add -t plain -n node1 --disk 0:size={size},pool=thin -m 32M --no-nics -o none web1"
            )
        };
        cluster.ok(&add("36M"));
        write(&cluster, 1, "-P 1 0 36M");
        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        cluster.ok(&add("48M"));
        assert_eq!(entries(&cluster), ["web1:instance"]);
        // The pool has 64 MiB, so it is full before the node can notice.
        write(&cluster, 1, "-P 2 0 48M");
        let volume = cluster.instance("web1").disks.remove(0).volume;
        sh(&format!("qemu-io -rU -f raw -c 'read -P 2 0 48M' /dev/muster/{volume}"));
        wait_for("the trash is empty", || entries(&cluster).is_empty());
        assert_eq!(field(&cluster, "status"), "running");
    }
}
