//! `gnt-instance trim`, with a real guest that writes records to its first disk and has ext4 on its second.

use std::{fs, os::unix::fs::MetadataExt, process::Command};

use serde_json::json;

use super::{power_off, power_on, went_on};
use crate::{
    harness::{
        cluster::{Cluster, run, wait_for},
        guests::{
            ask, booted, cluster, copies_are_identical, give_guest, in_sync, last_ack, monitor, pairs, qmp,
            writes_past,
        },
        node_programs::{has_qemu_7, prefer, qemu_10, restart_node, wrapper},
        python::tests_dir,
        tools::not_run,
    },
    recovery::is_protected,
    sparse_disks::in_guest,
};

const GARBAGE_MIB: u64 = 40;

/// Returns the space of web1's last disk and of its replica, in KiB.
fn used_kib(cluster: &Cluster) -> [u64; 2] {
    <[_; 2]>::from(pairs(cluster, "web1").pop().unwrap()).map(|file| fs::metadata(file).unwrap().blocks() / 2)
}

/// Starts web1 on node2 and node3, with a deleted file that still takes space. Returns the space without that file.
fn add_guest(cluster: &Cluster, options: &str) -> [u64; 2] {
    let disks = "--disk 0:size=16M --disk 1:size=64M";
    cluster.ok(&format!("instance add -t mirror -n node2:node3 {disks} -m 128M -o tiny {options} web1"));
    booted(cluster, 2, "web1", 1);
    in_sync(cluster, "web1");
    in_guest(cluster, "mke2fs -b 4096 /dev/vdb && mkdir /data && mount -t ext4 /dev/vdb /data && sync");
    let before = used_kib(cluster);
    let write = format!(
        "dd if=/agent.tar.gz of=/one bs=1M count=1; for n in $(seq {GARBAGE_MIB}); do cat /one; done >/data/big"
    );
    // The guest's own weekly trim has no effect, but ext4 remembers it.
    in_guest(cluster, &format!("{write}; echo kept >/data/small; sync; rm /data/big; sync; fstrim /data"));
    assert!(used_kib(cluster)[1] >= before[1] + GARBAGE_MIB * 1024);
    ask(cluster, "web1", "agent\n", "AGENT READY");
    ask(cluster, "web1", "record on\n", "ACK 3");
    before
}

#[track_caller]
fn assert_trimmed(cluster: &Cluster, before: [u64; 2]) {
    let after = used_kib(cluster);
    assert!(
        (0..2).all(|side| after[side] <= before[side] + GARBAGE_MIB * 1024 / 20),
        "{before:?}, then {after:?}"
    );
}

fn states(cluster: &Cluster) -> Vec<String> {
    cluster.instance("web1").disks.iter().map(|disk| disk.mirrors[0].state.clone()).collect()
}

fn trims_both_copies(cluster: &Cluster, options: &str) {
    let before = add_guest(cluster, options);
    cluster.ok("instance trim --dry-run web1");
    cluster.ok("instance add-tags web1 prod");
    crate::cookbook::policies::install(cluster, "redundancy");
    for line in ["instance trim web1", "instance grow-disk web1 1 1M"] {
        cluster.gnt(line).exits(1).says(&["production stays redundant"]);
    }
    cluster.ok("instance remove-tags web1 prod");
    assert_eq!(states(cluster), ["consistent"; 2]);
    cluster.ok("instance trim web1").says(&["redundancy pauses", "node3"]);
    assert_eq!(states(cluster), ["consistent"; 2], "the job includes the resync");
    assert_trimmed(cluster, before);
    in_guest(cluster, "grep kept /data/small");
    let promised = last_ack(cluster, 2, "web1");
    cluster.ok("instance failover -f --shutdown-timeout 0 web1");
    went_on(cluster, 3, promised);
    cluster.ok("instance shutdown --timeout 0 web1");
    copies_are_identical(cluster, "web1");
}

fn guarded_cluster() -> Cluster {
    let args = ["--nodes", "3", "--masters", "3", "--hypervisor", "qemu"];
    let cluster = Cluster::with_prepared(&args, |cluster| give_guest(cluster, 3));
    cluster.ok("cluster modify --accel tcg");
    cluster
}

#[test]
fn a_trim_frees_both_copies_of_a_guarded_guest_that_keeps_writing() {
    trims_both_copies(&guarded_cluster(), "-B on_failure=recover");
}

#[test]
fn a_trim_that_cannot_work_gives_up_no_redundancy() {
    let cluster = cluster(2);
    cluster.ok("instance add -t mirror -n node1:node2 -s 16M -m 32M -o none web1");
    cluster.gnt("instance trim web1").exits(1).says(&["needs qemu-guest-agent", "no agent is running"]);
    assert!(cluster.last_job().child_jobs.is_empty() && !cluster.last_job().committed);
    cluster.ok("instance modify -H disk_discard=ignore web1");
    cluster.gnt("instance trim web1").exits(1).says(&["disk_discard=ignore"]);
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.gnt("instance trim web1").exits(1).says(&["web1 is shut down"]);
}

fn has_mirrors(cluster: &Cluster) -> bool {
    qmp(&monitor(cluster, 2, "web1"), "query-block-jobs", json!({})).unwrap() != json!([])
}

/// Starts a trim, and holds it after the guest has written what the detached replicas lack.
fn held_trim(cluster: &Cluster) -> u64 {
    let gate = cluster.dir().join("gate");
    let wait = |op: &str| {
        format!(
            "[ $GANETI_OP_CODE = {op} ] || exit 0; until [ -e {}.{op} ]; do sleep 0.1; done",
            gate.display()
        )
    };
    cluster.script(1, "global-pre.d", "10-trim", &wait("OP_INSTANCE_FSTRIM"));
    cluster.script(1, "global-pre.d", "20-sync", &wait("OP_INSTANCE_MIRRORS_SYNC"));
    let job = cluster.submit("instance trim web1");
    wait_for("the replicas are stale", || states(cluster) == ["stale"; 2]);
    writes_past(cluster, 2, "web1", last_ack(cluster, 2, "web1") + 40);
    assert!(has_mirrors(cluster) && states(cluster) == ["stale"; 2], "they are stale first, and stay so");
    fs::write(gate.with_extension("OP_INSTANCE_FSTRIM"), "").unwrap();
    wait_for("the replicas are detached", || !has_mirrors(cluster));
    writes_past(cluster, 2, "web1", last_ack(cluster, 2, "web1") + 5);
    job
}

fn release(cluster: &Cluster, job: u64) {
    fs::write(cluster.dir().join("gate.OP_INSTANCE_MIRRORS_SYNC"), "").unwrap();
    cluster.gnt(&format!("job watch {job}")).exits(1);
}

#[test]
fn the_secondary_dies_during_a_trim_and_catches_up_later() {
    let cluster = cluster(3);
    let before = add_guest(&cluster, "");
    let job = held_trim(&cluster);
    power_off(&cluster, 3);
    release(&cluster, job);
    writes_past(&cluster, 2, "web1", last_ack(&cluster, 2, "web1") + 5);
    power_on(&cluster, 3);
    in_sync(&cluster, "web1");
    assert_trimmed(&cluster, before);
    let promised = last_ack(&cluster, 2, "web1");
    cluster.ok("instance failover -f --shutdown-timeout 0 web1");
    went_on(&cluster, 3, promised);
}

#[test]
fn the_primary_dies_during_a_trim_and_no_failover_takes_the_stale_replica() {
    let cluster = guarded_cluster();
    add_guest(&cluster, "-B on_failure=recover");
    is_protected(&cluster, "web1");
    let job = held_trim(&cluster);
    let promised = last_ack(&cluster, 2, "web1");
    power_off(&cluster, 2);
    release(&cluster, job);
    cluster.ok("node modify --offline yes node2");
    cluster.gnt("instance failover -f --fenced web1").exits(1).says(&["stale", "--ignore-consistency"]);
    assert_eq!(cluster.instance("web1").primary, "node2");
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok("node modify --offline no node2");
    cluster.ok("instance start web1");
    went_on(&cluster, 2, promised);
    in_sync(&cluster, "web1");
    cluster.ok("instance shutdown --timeout 0 web1");
    copies_are_identical(&cluster, "web1");
}

mod labs {
    use super::*;

    fn can_replace_qemu() -> bool {
        let can = has_qemu_7() && rustix::process::geteuid().is_root() && cfg!(target_arch = "x86_64");
        if !can {
            not_run("trims under other builds of QEMU: these need root and Debian 12 on x86-64");
        }
        can
    }

    #[test]
    fn a_trim_works_with_the_io_threads_of_qemu_10() {
        if can_replace_qemu() {
            let cluster = cluster(3);
            let setup = prefer(&qemu_10(&cluster).join("bin"));
            (2..=3).for_each(|node| restart_node(&cluster, node, &setup));
            trims_both_copies(&cluster, "-B on_failure=none -H disk_iothreads=true");
            cluster.ok("instance start web1");
            cluster.ok("instance info --live web1").says(&["I/O thread"]);
        }
    }

    #[test]
    fn a_qemu_that_passes_trim_on_keeps_a_guarded_replica_identical() {
        if !can_replace_qemu() {
            return;
        }
        let cluster = guarded_cluster();
        let (bin, changed) = (cluster.dir().join("wrappers"), cluster.dir().join("qemu-system-x86_64"));
        let mut change = Command::new("python3");
        change.arg(tests_dir().join("guest/pass_trim.py")).arg("/usr/bin/qemu-system-x86_64").arg(&changed);
        run(change).exits(0);
        let data = "-L /usr/share/qemu -L /usr/share/seabios";
        let line = format!(
            "QEMU_MODULE_DIR=/usr/lib/x86_64-linux-gnu/qemu exec {} {data} \"$@\"",
            changed.display()
        );
        wrapper(&bin, "qemu-system-x86_64", &line);
        restart_node(&cluster, 2, &prefer(&bin));
        for (guard, kept_mib) in [(false, 2), (true, 8)] {
            cluster.ok(&format!("instance add -t mirror -n node2:node3 -s 8M -m 32M --no-nics -o none -B write_guard={guard} web1"));
            in_sync(&cluster, "web1");
            let monitor = monitor(&cluster, 2, "web1");
            let device = qmp(&monitor, "query-block", json!({})).unwrap()[0]["qdev"].take();
            for request in ["write -q -P 7 0 8M", "discard -q 0 6M", "flush"] {
                let line = format!("qemu-io -d {} \"{request}\"", device.as_str().unwrap());
                qmp(&monitor, "human-monitor-command", json!({ "command-line": line }));
            }
            assert_eq!(used_kib(&cluster).map(|kib| kib / 1024), [kept_mib; 2], "write_guard={guard}");
            copies_are_identical(&cluster, "web1");
            cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        }
    }
}
