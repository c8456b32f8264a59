//! The daemons are killed at each step of a snapshot, a rollback, a backup and its pruning, and in the middle of the long steps.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{
    disk_files, disks, restored, settle, write,
    writer::{self, assert_moment},
};
use crate::harness::{
    cluster::{Cluster, STATE_LIMIT, run, wait_for},
    guests,
};

fn restart(cluster: &Cluster, daemons: &[&str]) {
    for verb in ["kill", "start"] {
        daemons.iter().for_each(|daemon| drop(cluster.devcluster(&[verb, daemon]).exits(0)));
    }
}

/// Runs a command once for each of its steps and cleanups, at which the master dies, and `nodes` with it. `around` gets a
/// function that does so and returns whether the job has succeeded. Returns the number of deaths.
pub(crate) fn at_each_step(
    cluster: &Cluster,
    command: &str,
    nodes: &[&str],
    mut around: impl FnMut(&mut dyn FnMut() -> bool),
) -> usize {
    let mut deaths = 0;
    for point in ["step.answered", "commit.after", "cleanup.after"] {
        for pass in 1.. {
            let before = deaths;
            around(&mut || {
                cluster.devcluster(&["kill", "master"]).exits(0);
                let mut armed = cluster.devcluster_command(&["start", "master"]);
                armed.env("MUSTER_FAILPOINT", format!("{point}:{pass}"));
                run(armed).exits(0);
                let mut client = cluster.begin(&format!("{command} --print-jobid"));
                wait_for("the end of the job or of the master", || {
                    client.is_over() || !cluster.master_lives()
                });
                if cluster.master_lives() {
                    cluster.devcluster(&["kill", "master"]).exits(0);
                } else {
                    deaths += 1;
                    restart(cluster, nodes);
                }
                cluster.devcluster(&["start", "master"]).exits(0);
                settle(cluster, client.finish().stdout.trim().parse().unwrap())
            });
            cluster.ok("cluster verify");
            if deaths == before || point == "commit.after" {
                break;
            }
        }
    }
    deaths
}

fn numbers(cluster: &Cluster) -> BTreeSet<usize> {
    cluster
        .exports()
        .iter()
        .map(|it| usize::try_from(it.generation.as_ref().unwrap().number).unwrap())
        .collect()
}

mod labs {
    use super::*;

    #[test]
    fn a_node_daemon_in_the_middle_of_copies_and_of_a_merge() {
        let cluster = Cluster::up(3);
        cluster.ok("instance add -t file -n node2 -s 64M -o none --no-start web1");
        let fill = |byte| fs::write(&disk_files(&cluster, "web1")[0], vec![byte; 64 << 20]).unwrap();
        // Kills a daemon as soon as a new file appears.
        let interrupt = |command: &str, node, directory: &Path, suffix: &str| {
            let files = || {
                BTreeSet::from_iter(
                    fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()),
                )
            };
            let (old, begun, mut client) =
                (files(), Instant::now(), cluster.begin(&format!("{command} --print-jobid")));
            while !files().difference(&old).any(|name| name.ends_with(suffix)) && !client.is_over() {
                assert!(begun.elapsed() < STATE_LIMIT);
                std::thread::sleep(Duration::from_millis(1));
            }
            restart(&cluster, &[node]);
            settle(&cluster, client.finish().stdout.trim().parse().unwrap())
        };
        fill(1);
        cluster.ok("backup export -n node3 --incremental web1");
        let (directory, mut bytes) = (PathBuf::from(&cluster.exports()[0].path), vec![1]);
        for (byte, node, suffix) in [(2, "node2", ".qcow2"), (3, "node3", ".qcow2"), (4, "node3", ".pruned")]
        {
            fill(byte);
            bytes.extend(
                interrupt("backup export -n node3 --incremental --keep 1 web1", node, &directory, suffix)
                    .then_some(byte),
            );
            assert!(
                restored(&cluster, 3, bytes.len())[0] == vec![bytes[bytes.len() - 1]; 64 << 20],
                "{node} at {suffix}"
            );
            wait_for("the pruning", || fs::read_dir(&directory).unwrap().count() == 5);
        }
        let storage = cluster.node_dir(2).join("storage");
        if !interrupt("instance snapshot create web1", "node2", &storage, ".raw") {
            cluster.ok("instance snapshot create web1");
        }
        fill(5);
        let byte =
            if interrupt("instance snapshot rollback -f web1", "node2", &storage, ".raw") { 4 } else { 5 };
        assert!(disks(&cluster, "web1")[0] == vec![byte; 64 << 20]);
        cluster.ok("cluster verify");
    }
}

mod long {
    use super::*;

    #[test]
    fn backups_and_pruning_of_a_writing_guest() {
        const BACKUP: &str = "backup export -n node3 --incremental --keep 2 web1";
        let cluster = guests::cluster(3);
        writer::start(&cluster, 2, "-t file -n node2");
        let mut moments =
            Vec::from([(); 2].map(|()| writer::during(&cluster, 2, || drop(cluster.ok(BACKUP)))));
        for nodes in [&[][..], &["node2", "node3"]] {
            let mut failures = 0;
            let deaths = at_each_step(&cluster, BACKUP, nodes, |job| {
                let first = writer::round(&cluster, 2);
                if job() {
                    moments.push(first..=writer::round(&cluster, 2))
                } else {
                    failures += 1
                }
                assert_eq!(numbers(&cluster), [moments.len() - 1, moments.len()].into());
                numbers(&cluster)
                    .into_iter()
                    .for_each(|number| assert_moment(&restored(&cluster, 3, number), &moments[number - 1]));
                assert_eq!(fs::read_dir(&cluster.exports()[0].path).unwrap().count(), 13);
            });
            // A new master continues the job, and a new node daemon has lost the capture.
            assert!(
                deaths >= 10 && (failures > 0) != nodes.is_empty(),
                "{deaths} deaths, {failures} failures"
            );
        }
        assert_eq!(guests::boots(&cluster, 2, "web1"), 1);
    }

    #[test]
    fn snapshots_of_a_writing_guest_and_rollbacks() {
        let (cluster, mut moments) = (guests::cluster(3), Vec::new());
        writer::start(&cluster, 2, "-t file -n node2");
        let deaths = at_each_step(&cluster, "instance snapshot create web1", &["node2"], |job| {
            moments.push(writer::during(&cluster, 2, || assert!(job())))
        });
        assert!(deaths >= 2, "{deaths}");
        cluster.ok("instance shutdown --timeout 0 web1");
        cluster.ok("instance modify -t mirror -n node3 web1");
        let rollbacks = Vec::from_iter(
            cluster
                .instance("web1")
                .snapshots
                .iter()
                .map(|it| format!("instance snapshot rollback -f web1 {}", it.name)),
        );
        let deaths = at_each_step(&cluster, &rollbacks[0], &["node2", "node3"], |job| {
            write(&cluster, 5, 9);
            assert!(job());
            assert_moment(&disks(&cluster, "web1"), &moments[0]);
            guests::copies_are_identical(&cluster, "web1");
        });
        assert!(deaths >= 12, "{deaths}");
        for (rollback, rounds) in rollbacks.iter().zip(&moments) {
            cluster.ok(rollback);
            assert_moment(&disks(&cluster, "web1"), rounds);
        }
    }
}
