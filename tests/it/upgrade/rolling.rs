//! Running clusters of the previous release, upgraded host by host and rolled back. Each has three master candidates.

use std::{
    collections::BTreeSet,
    ops::RangeInclusive,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use muster_proto::v1::JobStatus;
use serde_json::Value;

use super::{
    VERSION,
    previous::{self, downgrade, master_daemon, socket, start_old, stop, upgrade},
};
use crate::{
    backups::list,
    harness::{
        ask,
        cluster::{Cluster, run, wait_for},
        guests::{
            self, booted, copies_are_identical, give_guest, has_write_guards, in_sync, last_ack, processes,
            records, writes_past,
        },
    },
};

const HOSTS: [u32; 3] = [1, 2, 3];
const OLD_LEVEL: u64 = 5;
const NEW_LEVEL: u64 = 6;
/// A client's pause between two jobs, which leaves the guest some CPU time.
const PAUSE: Duration = Duration::from_millis(200);
const BACKUP: &str = "backup export -n node3 --incremental web1";

/// Makes a cluster with a guest on node1 that writes all the time, mirrored to node2.
fn with_writer() -> Cluster {
    let args = ["--nodes", "3", "--masters", "3", "--hypervisor", "qemu"];
    let cluster = Cluster::of_build(&previous::programs(), &args, |cluster| give_guest(cluster, 3));
    previous::gnt(&cluster, "cluster modify --accel tcg").exits(0);
    previous::gnt(&cluster, "instance add -t mirror -n node1:node2 -s 16M -m 96M -o tiny web1").exits(0);
    booted(&cluster, 1, "web1", 1);
    in_sync(&cluster, "web1");
    guests::ask(&cluster, "web1", "record on\n", "ACK 3");
    cluster
}

/// Makes a cluster with the fake hypervisor, whose instance web1 is mirrored from node2 to node3.
fn without_guests() -> Cluster {
    let cluster = Cluster::of_build(&previous::programs(), &["--nodes", "3", "--masters", "3"], |_| {});
    previous::gnt(&cluster, "instance add -t mirror -n node2:node3 -s 1M -o none web1").exits(0);
    cluster
}

fn boot_id(cluster: &Cluster) -> String {
    guests::shell(cluster, "echo =$(cat /proc/sys/kernel/random/boot_id)").remove(0)
}

#[track_caller]
fn keeps_writing(cluster: &Cluster, node: u32) {
    writes_past(cluster, node, "web1", last_ack(cluster, node, "web1") + 3);
}

/// Replaces both daemons of a host, and waits until the master has heard from all nodes.
fn replace_host(cluster: &Cluster, node: u32, replace: fn(&Cluster, &str)) {
    replace(cluster, &format!("node{node}"));
    replace(cluster, &master_daemon(node));
    all_are_online(cluster);
}

#[track_caller]
fn all_are_online(cluster: &Cluster) {
    wait_for("all nodes are online", || {
        cluster.gnt("node list --live --no-headers -o state").stdout.split_whitespace().eq(["online"; 3])
    });
}

/// Waits until these candidates agree that one of them is the master, and returns it.
#[track_caller]
fn master_among(cluster: &Cluster, candidates: &[u32]) -> u32 {
    let is_master = |node: &u32| {
        let name = Some(format!("node{node}"));
        candidates.iter().all(|asked| ask::master(&socket(cluster, *asked)) == name)
    };
    let mut master = None;
    wait_for("the candidates agree on a master", || {
        master = candidates.iter().copied().find(is_master);
        master.is_some()
    });
    master.unwrap()
}

/// Hands the master role to a node.
#[track_caller]
fn hand_over(cluster: &Cluster, node: u32) {
    if master_among(cluster, &HOSTS) != node {
        cluster.gnt_at(node, "cluster master-failover -f").exits(0);
    }
    assert_eq!(master_among(cluster, &HOSTS), node);
}

/// Kills the master daemon of a node that is the master, and waits for its successor.
#[track_caller]
fn kill_master(cluster: &Cluster, node: u32) {
    assert_eq!(master_among(cluster, &HOSTS), node);
    cluster.devcluster(&["kill", &master_daemon(node)]).exits(0);
    master_among(cluster, &Vec::from_iter(HOSTS.into_iter().filter(|other| *other != node)));
}

/// Returns the cluster's level, which only a master of this build reports.
fn level(cluster: &Cluster) -> Option<u64> {
    serde_json::from_str::<Value>(&cluster.gnt("cluster info --json").stdout).ok()?["level"].as_u64()
}

/// Counts the candidates that have a copy for a rollback.
fn rollback_copies(cluster: &Cluster) -> usize {
    let copy = |node: &u32| cluster.node_dir(*node).join(format!("state/master.before-{VERSION}"));
    HOSTS.iter().filter(|node| copy(node).exists()).count()
}

#[track_caller]
fn has_the_old_level(cluster: &Cluster) {
    assert_eq!((level(cluster), rollback_copies(cluster)), (Some(OLD_LEVEL), 0));
}

#[track_caller]
fn reaches_the_new_level(cluster: &Cluster) {
    wait_for("the level has risen", || level(cluster) == Some(NEW_LEVEL));
    wait_for("each candidate has a copy for a rollback", || rollback_copies(cluster) == HOSTS.len());
}

/// Returns the reasons of web1's jobs whose summary has this word.
fn mirror_jobs(cluster: &Cluster, word: &str) -> Vec<String> {
    let jobs = cluster.jobs().into_iter();
    jobs.filter(|job| job.summary.contains(word) && job.summary.contains("web1"))
        .map(|job| job.reason)
        .collect()
}

/// Migrates the guest from node1 to node2, and checks that both disks have every record that it acknowledged.
fn migrates_and_has_lost_nothing(cluster: &Cluster, boot: &str) {
    has_write_guards(cluster, "web1", true);
    cluster.ok("instance migrate -f web1");
    keeps_writing(cluster, 2);
    assert_eq!(boot_id(cluster), boot);
    in_sync(cluster, "web1");
    cluster.ok("cluster verify").does_not_say("ENODEVERSION");
    let acknowledged = last_ack(cluster, 2, "web1");
    cluster.ok("instance shutdown web1");
    assert!(records(cluster, "web1") >= acknowledged, "{} of {acknowledged}", records(cluster, "web1"));
    copies_are_identical(cluster, "web1");
}

/// Two clients, one of each release, that submit jobs all the time. Each job leaves a trace that can be counted.
#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    /// The ID and the reason of each job that a master has acknowledged.
    acknowledged: Mutex<Vec<(u64, String)>>,
}

/// Ends the load also if the test fails, since a scope joins its threads first.
struct EndsLoad<'a>(&'a Load);

impl Drop for EndsLoad<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::SeqCst);
    }
}

impl Load {
    fn run(cluster: &Cluster, during: impl FnOnce(&Load)) -> Load {
        cluster.ok("instance add -t mirror -n node2:node3 -s 1M -m 32M -o none --no-start idle1");
        let load = Load::default();
        let old_gnt = |node, line: &str| previous::gnt_command(cluster, node, line);
        let new_gnt = |node, line: &str| {
            let mut command = cluster.gnt_command(&Vec::from_iter(line.split_whitespace()));
            command.env("MUSTER_SOCKET", socket(cluster, node));
            command
        };
        std::thread::scope(|scope| {
            let _ends_load = EndsLoad(&load);
            scope.spawn(|| load.client("tag", old_gnt, |reason| format!("cluster add-tags {reason}")));
            scope.spawn(|| load.client("grow", new_gnt, |_| "instance grow-disk idle1 0 1M".to_owned()));
            during(&load);
        });
        load
    }

    /// Submits to each candidate in turn. A submission may fail while that candidate is down.
    fn client(&self, name: &str, gnt: impl Fn(u32, &str) -> Command, line: fn(&str) -> String) {
        for (turn, node) in HOSTS.into_iter().cycle().enumerate() {
            if self.is_over.load(Ordering::SeqCst) {
                return;
            }
            let reason = format!("{name}{turn}");
            let submitted = run(gnt(node, &format!("{} --submit --reason {reason}", line(&reason))));
            if submitted.status.success() {
                self.acknowledged.lock().unwrap().push((submitted.job(), reason));
                // This only bounds the queue. `check` looks at the results.
                run(gnt(node, &format!("job wait {}", submitted.job())));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until the present master has acknowledged jobs of both clients.
    #[track_caller]
    fn advances(&self) {
        let before = self.acknowledged.lock().unwrap().len();
        wait_for("both clients get jobs accepted", || {
            let since = &self.acknowledged.lock().unwrap()[before..];
            // The first answer of each may come from the former master.
            let count = |name: &&str| since.iter().filter(|(_, reason)| reason.starts_with(name)).count();
            ["tag", "grow"].iter().all(|name| count(name) >= 2)
        });
    }

    /// Checks that every acknowledged job exists, and that each successful job has had its effect once.
    fn check(self, cluster: &Cluster) {
        wait_for("all jobs have ended", || cluster.jobs().iter().all(ask::is_ended));
        let jobs = cluster.jobs();
        let acknowledged = self.acknowledged.into_inner().unwrap();
        for (id, reason) in &acknowledged {
            assert!(
                jobs.iter().any(|job| job.id == *id && job.reason == *reason),
                "job {id} ({reason}) is lost"
            );
        }
        let (mut tags, mut growths) = (BTreeSet::new(), 0);
        for job in &jobs {
            let has_succeeded = job.status() == JobStatus::Success;
            if job.reason.starts_with("tag") {
                assert!(has_succeeded && tags.insert(job.reason.as_str()), "{job:#?}");
            }
            // A growth is refused while the daemon of one of its nodes restarts.
            if job.reason.starts_with("grow") && has_succeeded {
                growths += 1;
            }
        }
        assert_eq!(BTreeSet::from_iter(cluster.ok("cluster list-tags").stdout.lines()), tags);
        assert_eq!(list(cluster, "instance list idle1", "disk.size/0"), (1 + growths).to_string());
        eprintln!("{} jobs were acknowledged; {} tags, {growths} growths", acknowledged.len(), tags.len());
        assert!(growths >= 10);
    }
}

/// Saves the guest's disk, and returns the range of the last record that the copy may have.
fn saved(cluster: &Cluster, line: &str) -> RangeInclusive<u64> {
    let before = last_ack(cluster, 1, "web1");
    let output = previous::gnt(cluster, line).exits(0);
    if line == BACKUP && cluster.exports().len() > 1 {
        output.does_not_say("full backup");
    }
    let after = records(cluster, "web1");
    keeps_writing(cluster, 1);
    before..=after
}

/// Runs operations whose steps are on node2 and node3.
fn operations_work(cluster: &Cluster) {
    for line in [
        "instance add -t mirror -n node3:node2 -s 16M -m 96M -o tiny --no-start web2",
        "instance failover -f web2",
        "instance snapshot create web2",
        "instance snapshot rollback -f web2",
        "backup export -n node2 --incremental --keep 1 web2",
        "backup export -n node2 --incremental --keep 1 web2",
        "backup verify web2",
        "backup remove --all web2",
        "instance start web2",
        "instance migrate -f web2",
        "instance migrate -f web2",
        "instance modify -t file web2",
        "instance remove -f --shutdown-timeout 0 web2",
    ] {
        cluster.ok(line);
    }
}

fn shell(cluster: &Cluster, node: u32, script: &str) {
    let mut command = Command::new("sh");
    command.current_dir(cluster.node_dir(node).join("state")).args(["-ec", script]);
    run(command).exits(0);
}

fn old_master_daemon(cluster: &Cluster, node: u32) -> Command {
    let mut command = Command::new(previous::programs().join("muster-masterd"));
    command.arg("--config").arg(cluster.node_dir(node).join("masterd.toml"));
    command
}

mod long {
    use super::*;

    #[test]
    fn no_job_or_write_is_lost_while_the_master_changes_between_the_releases() {
        let cluster = &with_writer();
        let (boot, qemus) = (boot_id(cluster), processes(cluster));
        let load = Load::run(cluster, |load| {
            let goes_on = || {
                load.advances();
                keeps_writing(cluster, 1);
            };
            goes_on();
            replace_host(cluster, 3, upgrade);
            // From the old release to the new one, back, and forth again.
            for node in [3, 1, 3] {
                hand_over(cluster, node);
                goes_on();
            }
            has_the_old_level(cluster);
            // Both survivors are old.
            kill_master(cluster, 3);
            goes_on();
            cluster.devcluster(&["start", "master3"]).exits(0);

            replace_host(cluster, 1, upgrade);
            hand_over(cluster, 2);
            goes_on();
            // Both survivors are new.
            kill_master(cluster, 2);
            goes_on();
            start_old(cluster, &["master2"]);
            master_among(cluster, &HOSTS);
            has_the_old_level(cluster);
            wait_for("the old candidate has caught up", || {
                let findings = cluster.gnt("cluster verify").stdout;
                findings.contains("node2: ENODEVERSION") && !findings.contains("ENODECOPY")
            });

            upgrade(cluster, "node2");
            all_are_online(cluster);
            let adopted = processes(cluster);
            assert!(qemus.iter().all(|pid| adopted.contains(pid)), "{qemus:?} are not all among {adopted:?}");
            assert_eq!(mirror_jobs(cluster, "MIRRORS"), [""; 0], "the mirror broke");
            upgrade(cluster, "master2");
            all_are_online(cluster);
            reaches_the_new_level(cluster);
            has_write_guards(cluster, "web1", true);
            let resyncs = mirror_jobs(cluster, "MIRRORS_SYNC");
            assert!(
                matches!(&resyncs[..], [reason] if reason.contains("needs a write guard")),
                "{resyncs:?}"
            );
            goes_on();
            hand_over(cluster, 2);
            kill_master(cluster, 2);
            goes_on();
            cluster.devcluster(&["start", "master2"]).exits(0);
        });
        all_are_online(cluster);
        load.check(cluster);
        migrates_and_has_lost_nothing(cluster, &boot);
    }

    #[test]
    fn operations_and_backup_chains_work_with_each_mix_of_releases() {
        let cluster = &with_writer();
        let boot = boot_id(cluster);
        let snapshot = saved(cluster, "instance snapshot create web1 old");
        let mut generations = vec![saved(cluster, BACKUP)];
        // The master is old, and then new. node2 stays old.
        for node in [3, 1] {
            replace_host(cluster, node, upgrade);
            hand_over(cluster, 1);
            all_are_online(cluster);
            operations_work(cluster);
            generations.push(saved(cluster, BACKUP));
        }
        cluster.ok("node list").says(&["still need the upgrade", ": node2"]);
        replace_host(cluster, 2, upgrade);
        reaches_the_new_level(cluster);
        generations.push(saved(cluster, BACKUP));
        migrates_and_has_lost_nothing(cluster, &boot);

        cluster.ok("backup verify web1");
        for (number, expected) in (1..).zip(generations) {
            let source = format!("--src-node node3 --src-dir web1 --generation {number}");
            cluster.ok(&format!("backup import -t file -n node1 {source} --no-start copy"));
            let found = records(cluster, "copy");
            assert!(expected.contains(&found), "generation {number} has {found} records, not {expected:?}");
            cluster.ok("instance remove -f copy");
        }
        cluster.ok("instance snapshot rollback -f web1 old");
        let found = records(cluster, "web1");
        assert!(snapshot.contains(&found), "the snapshot has {found} records, not {snapshot:?}");
        copies_are_identical(cluster, "web1");
    }

    /// Of two candidates only the master votes, so a hand-over moves the vote and needs an election.
    #[test]
    fn two_candidates_of_different_releases_hand_over_in_both_directions() {
        let cluster = &Cluster::of_build(&previous::programs(), &["--nodes", "3", "--masters", "2"], |_| {});
        replace_host(cluster, 2, upgrade);
        for (turn, node) in [2, 1, 2, 1].into_iter().enumerate() {
            master_among(cluster, &[1, 2]);
            cluster.gnt_at(node, "cluster master-failover -f").exits(0);
            assert_eq!(master_among(cluster, &[1, 2]), node);
            cluster.ok(&format!("cluster add-tags turn{turn}"));
        }
        assert_eq!(cluster.ok("cluster list-tags").stdout, "turn0\nturn1\nturn2\nturn3\n");
    }

    #[test]
    fn before_the_level_rises_the_old_programs_suffice_to_go_back() {
        let cluster = &without_guests();
        [1, 2].into_iter().for_each(|node| replace_host(cluster, node, upgrade));
        hand_over(cluster, 1);
        all_are_online(cluster);
        cluster.ok("instance add -t mirror -n node1:node2 -s 1M -o none web2");
        cluster.ok("instance snapshot create web2 kept");
        cluster.ok("backup export -n node1 --incremental web2");
        cluster.ok("instance failover -f web1");
        let last_job = cluster.last_job();
        has_the_old_level(cluster);

        [1, 2].into_iter().for_each(|node| replace_host(cluster, node, downgrade));
        hand_over(cluster, 1);
        all_are_online(cluster);
        assert_eq!(cluster.job(last_job.id).log, last_job.log);
        assert_eq!(
            list(cluster, "instance list", "name,pnode,status"),
            "web1:node3:running web2:node1:running"
        );
        for line in [
            "backup verify web2",
            "instance shutdown web2",
            "instance snapshot rollback -f web2 kept",
            "instance failover -f web1",
        ] {
            previous::gnt(cluster, line).exits(0);
        }
        previous::gnt(cluster, "cluster verify").exits(0);
    }

    #[test]
    fn after_the_level_has_risen_the_way_back_is_the_documented_rollback() {
        let cluster = &without_guests();
        cluster.ok("cluster add-tags kept");
        HOSTS.into_iter().for_each(|node| replace_host(cluster, node, upgrade));
        reaches_the_new_level(cluster);
        let master = master_among(cluster, &HOSTS);
        cluster.ok("cluster add-tags lost");

        downgrade(cluster, "node3");
        wait_for("node3 is refused", || list(cluster, "node list node3", "state") == "incompatible");
        cluster
            .gnt("instance failover -f web1")
            .exits(1)
            .says(&["node3", "0.4.0"])
            .does_not_say("unreachable");

        let daemons = ["master", "master2", "master3", "node1", "node2", "node3"];
        daemons.into_iter().for_each(|daemon| stop(cluster, daemon));
        run(old_master_daemon(cluster, 1)).exits(1).says(&["has format", "up to 5"]);
        HOSTS.into_iter().for_each(|node| shell(cluster, node, &format!("mv master master.{VERSION}")));
        shell(cluster, master, &format!("cp -a master.before-{VERSION} master"));
        let mut accept_loss = old_master_daemon(cluster, master);
        accept_loss.arg("--accept-loss");
        run(accept_loss).exits(0);
        start_old(cluster, &daemons);
        let old_gnt = |line: &str| run(previous::gnt_command(cluster, master, line));
        wait_for("all nodes are online", || {
            old_gnt("node list --live --no-headers -o state").stdout.split_whitespace().eq(["online"; 3])
        });
        for node in HOSTS.into_iter().filter(|node| *node != master) {
            old_gnt(&format!("node modify --master-candidate yes node{node}")).exits(0);
        }
        assert_eq!(old_gnt("cluster list-tags").exits(0).stdout, "kept\n");
        old_gnt("instance failover -f web1").exits(0);
        // Until then it reports the lost commits.
        downgrade(cluster, &master_daemon(master));
        wait_for("the cluster is whole", || old_gnt("cluster verify").status.success());
    }
}
