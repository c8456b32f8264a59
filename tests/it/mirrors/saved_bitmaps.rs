//! Dirty bitmaps across a stop of a guest whose secondary is away. web1 has no operating system, and the test writes for it.

use std::{fs, os::unix::fs::FileExt, path::PathBuf, process::Command};

use rustix::process::{Signal, kill_process};
use serde_json::json;

use super::{power_off, power_on};
use crate::harness::{
    cluster::{Cluster, run, wait_for},
    guests::{cluster, copies_are_identical, has_status, in_sync, monitor, pairs, pid, qmp},
    node_programs::{restart_node, start_node},
    python::tests_dir,
    tools::not_run,
};

const CHUNK: u64 = 64 << 10;

fn io(cluster: &Cluster, request: &str) {
    let monitor = monitor(cluster, 2, "web1");
    let device = qmp(&monitor, "query-block", json!({})).unwrap()[0]["qdev"].as_str().unwrap().to_owned();
    let line = format!("qemu-io -d {device} \"{request}\"");
    assert_eq!(qmp(&monitor, "human-monitor-command", json!({ "command-line": line })).unwrap(), "");
}

/// Changes one chunk, in the MiB with this number.
fn change(cluster: &Cluster, mib: u64) {
    io(cluster, &format!("write -q -P {} {mib}M 4k", mib + 2));
}

/// Returns a cluster in which web1 has 64 MiB of data on node2 and node3, and empty bitmaps.
fn site(size: &str) -> Cluster {
    add_guest(cluster(3), size)
}

fn add_guest(cluster: Cluster, size: &str) -> Cluster {
    cluster.ok(&format!(
        "instance add -t mirror -n node2:node3 -s {size} -m 32M --no-nics -o none -B on_failure=none --ignore-capacity web1"
    ));
    in_sync(&cluster, "web1");
    (0..4).for_each(|part| io(&cluster, &format!("write -q -P 1 {}M 16M", part * 16)));
    settle(&cluster);
    cluster
}

fn settle(cluster: &Cluster) {
    wait_for("both bitmaps are empty", || {
        let nodes =
            qmp(&monitor(cluster, 2, "web1"), "query-named-block-nodes", json!({ "flat": true })).unwrap();
        let bitmaps =
            nodes.as_array().unwrap().iter().filter_map(|node| node["dirty-bitmaps"].as_array()).flatten();
        bitmaps
            .filter(|bitmap| {
                bitmap["count"] == 0 && bitmap["name"].as_str().is_some_and(|it| it.contains('/'))
            })
            .count()
            == 2
    });
}

fn lose_secondary(cluster: &Cluster, mib: u64) {
    power_off(cluster, 3);
    change(cluster, mib);
    wait_for("the replica is stale", || cluster.instance("web1").disks[0].mirrors[0].state != "consistent");
}

fn stop(cluster: &Cluster) {
    cluster.ok("instance shutdown --timeout 0 web1");
}

/// Brings the secondary back, and returns the method of the resync and the bytes that it has sent.
#[track_caller]
fn resync(cluster: &Cluster) -> (String, u64) {
    power_on(cluster, 3);
    cluster.ok("instance sync-mirrors --wait web1");
    let log = cluster.log("node2");
    let line = log.lines().rfind(|line| line.contains("resynced a replica")).unwrap();
    let field =
        |name: &str| line.split_once(name).unwrap().1.split(' ').next().unwrap().trim_matches('"').to_owned();
    (field("method="), field("sent_bytes=").parse().unwrap())
}

fn saved_files(cluster: &Cluster) -> Vec<PathBuf> {
    let folder = cluster.node_dir(2).join("state/node/qemu/00000000-0000-0000-0000-000000000000");
    let files = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|it| it == "json")).collect()
}

#[test]
fn bitmaps_survive_orderly_stops_and_a_restart_of_the_daemon() {
    let cluster = site("64M");
    lose_secondary(&cluster, 1);
    stop(&cluster);
    cluster.devcluster(&["kill", "node2"]).exits(0);
    power_on(&cluster, 2);
    cluster.ok("instance start web1");
    assert_eq!(saved_files(&cluster).len(), 0, "a running guest outdates its file");
    change(&cluster, 7);
    cluster.ok("instance reboot -t full --shutdown-timeout 0 web1");
    change(&cluster, 63);
    assert_eq!(resync(&cluster), ("bitmap".to_owned(), 3 * CHUNK));
    copies_are_identical(&cluster, "web1");

    // The secondary goes away only while the guest is down.
    stop(&cluster);
    power_off(&cluster, 3);
    cluster.ok("instance start web1");
    change(&cluster, 9);
    assert_eq!(resync(&cluster), ("bitmap".to_owned(), CHUNK));
    copies_are_identical(&cluster, "web1");
}

#[test]
fn any_doubt_falls_back_to_checksums_which_send_only_the_chunks_that_differ() {
    let cluster = site("64M");
    let (disk, _) = pairs(&cluster, "web1").remove(0);
    let outside_write =
        || fs::File::options().write(true).open(&disk).unwrap().write_all_at(b"x", 60 << 20).unwrap();
    let damage = || fs::write(&saved_files(&cluster)[0], "{").unwrap();
    let activation = || {
        cluster.ok("instance activate-disks web1");
        assert_eq!(saved_files(&cluster).len(), 0);
        cluster.ok("instance deactivate-disks web1");
    };
    let crash = || {
        cluster.ok("instance start web1");
        change(&cluster, 50);
        kill_process(pid(&cluster, 2, "web1"), Signal::KILL).unwrap();
        has_status(&cluster, "web1", "ERROR_crashed");
    };
    let doubts: [(&dyn Fn(), u64); 4] = [(&outside_write, 2), (&damage, 1), (&activation, 1), (&crash, 2)];
    for ((doubt, chunks), mib) in doubts.into_iter().zip(1..) {
        lose_secondary(&cluster, mib);
        stop(&cluster);
        doubt();
        cluster.ok("instance start web1");
        assert_eq!(resync(&cluster), ("checksums".to_owned(), chunks * CHUNK), "doubt {mib}");
        copies_are_identical(&cluster, "web1");
        settle(&cluster);
    }
}

#[test]
fn the_bitmap_of_a_disk_of_2_tib_is_saved_and_one_of_holes_is_not_followed() {
    let cluster = site("2T");
    lose_secondary(&cluster, 1);
    io(&cluster, "write -q -P 9 2047G 4k");
    stop(&cluster);
    cluster.ok("instance start web1");
    assert_eq!(resync(&cluster), ("bitmap".to_owned(), 2 * CHUNK));
    let mut last = [0];
    fs::File::open(&pairs(&cluster, "web1")[0].1).unwrap().read_exact_at(&mut last, 2047 << 30).unwrap();
    assert_eq!(last, [9]);

    settle(&cluster);
    lose_secondary(&cluster, 2);
    (1984..2048).for_each(|gib| io(&cluster, &format!("discard -q {gib}G 1G")));
    assert_eq!(resync(&cluster), ("checksums".to_owned(), 2 * CHUNK));
}

mod long {
    use super::*;
    use crate::upgrade::previous;

    #[test]
    fn a_bitmap_of_the_previous_release_outlasts_the_upgrade() {
        let cluster =
            Cluster::of_build(&previous::programs(), &["--nodes", "3", "--hypervisor", "qemu"], |_| {});
        cluster.ok("cluster modify --accel tcg");
        let cluster = add_guest(cluster, "64M");
        lose_secondary(&cluster, 1);
        stop(&cluster);
        for daemon in ["node1", "node2", "master"] {
            previous::upgrade(&cluster, daemon);
        }
        crate::harness::node_programs::is_online(&cluster, 2);
        cluster.ok("instance start web1");
        change(&cluster, 7);
        assert_eq!(resync(&cluster), ("bitmap".to_owned(), 2 * CHUNK));
        copies_are_identical(&cluster, "web1");
    }

    /// Cuts node2's power at each step of a command in turn, until it completes. Returns the steps.
    fn cut_at_each_step(command: &str, prepare: fn(&Cluster)) -> Option<Vec<String>> {
        if !rustix::process::geteuid().is_root() {
            not_run("power cuts while a bitmap is saved or loaded: these need root");
            return None;
        }
        let cluster = site("64M");
        let [armed, told, library] =
            ["armed", "armed.step", "power_cut.so"].map(|name| cluster.dir().join(name));
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", &format!("-DARMED={armed:?}"), "-o"]).arg(&library);
        compile.arg(tests_dir().join("guest/power_cut.c"));
        run(compile).exits(0);
        let setup = format!("export LD_PRELOAD={}", library.display());
        restart_node(&cluster, 2, &setup);
        let mut steps = Vec::new();
        for number in 1..30 {
            lose_secondary(&cluster, number);
            prepare(&cluster);
            let saved = Vec::from_iter(
                saved_files(&cluster).into_iter().map(|path| (fs::read(&path).unwrap(), path)),
            );
            fs::write(&armed, number.to_string()).unwrap();
            let mut running = cluster.begin(command);
            wait_for("the step or the end", || !armed.exists() || running.is_over());
            if armed.exists() {
                return Some(steps);
            }
            power_off(&cluster, 2);
            steps.push(fs::read_to_string(&told).unwrap());
            // A change of the directory is lost until that has been synced.
            if steps.iter().filter(|it| *it == "sync of the directory").count() == 1
                && steps.last().unwrap() == "sync of the directory"
            {
                saved_files(&cluster).into_iter().for_each(|path| fs::remove_file(path).unwrap());
                saved.iter().for_each(|(content, path)| fs::write(path, content).unwrap());
            }
            start_node(&cluster, 2, &setup);
            running.finish();
            cluster.ok("instance start web1");
            change(&cluster, 30 + number);
            resync(&cluster);
            copies_are_identical(&cluster, "web1");
            settle(&cluster);
        }
        panic!("the command does not end: {steps:?}");
    }

    #[track_caller]
    fn assert_has(steps: &[String], wanted: &[&str]) {
        assert!(wanted.iter().all(|step| steps.iter().any(|it| it == step)), "{steps:?}");
    }

    #[test]
    fn a_power_cut_at_each_step_of_saving_leaves_identical_replicas() {
        let Some(steps) = cut_at_each_step("instance shutdown --timeout 0 web1", |_| ()) else { return };
        assert_has(
            &steps,
            &["\"stop\"", "nbd-server-start", "\"quit\"", "sync of the file", "sync of the directory"],
        );
    }

    #[test]
    fn a_power_cut_at_each_step_of_loading_leaves_identical_replicas() {
        let Some(steps) = cut_at_each_step("instance start web1", stop) else { return };
        assert_has(
            &steps,
            &["removal", "sync of the directory", "write -q -z", "block-dirty-bitmap-merge", "\"cont\""],
        );
    }
}
