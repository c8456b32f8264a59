//! The master's store and its log cut short, with flipped bytes, empty, gone, or on a full disk; backups, and what a restore brings
//! back. Whatever was done to the files, a start serves the very same state or refuses, and says how to restore.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use muster_proto::v1;

use crate::harness::{
    cluster::{Cluster, Output, devcluster_program, run, wait_for},
    small_disk::SmallDisk,
};

/// What a master must serve after a start, or refuse to start. Without what moves by itself.
#[derive(Debug, PartialEq)]
struct State {
    uuid: String,
    serial: u64,
    nodes: Vec<String>,
    instances: Vec<String>,
    jobs: Vec<v1::Job>,
}

fn state(cluster: &Cluster) -> State {
    let info = cluster.info();
    let instances = cluster.instances().into_iter().map(|instance| {
        format!("{:?}", v1::InstanceInfo { state_age_ms: None, status: String::new(), ..instance })
    });
    State {
        uuid: info.uuid,
        serial: info.serial,
        nodes: cluster.nodes().into_iter().map(|node| node.name).collect(),
        instances: instances.collect(),
        jobs: cluster.jobs(),
    }
}

fn master_dir(cluster: &Cluster) -> PathBuf {
    cluster.node_dir(1).join("state/master")
}

fn store(cluster: &Cluster) -> PathBuf {
    master_dir(cluster).join("cluster.db")
}

/// The master's files, to be put back.
type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files(cluster: &Cluster) -> Files {
    let entries = fs::read_dir(master_dir(cluster)).unwrap().map(|entry| entry.unwrap().path());
    entries.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn put_back(cluster: &Cluster, files: &Files) {
    let folder = master_dir(cluster);
    fs::create_dir_all(&folder).unwrap();
    for entry in fs::read_dir(folder).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    for (path, content) in files {
        fs::write(path, content).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    }
}

#[track_caller]
fn kill(cluster: &Cluster) {
    cluster.devcluster(&["kill", "master"]).exits(0);
}

fn start(cluster: &Cluster) -> Output {
    cluster.devcluster(&["start", "master"])
}

fn restore(cluster: &Cluster, file: &Path) -> Output {
    cluster.program("masterd", 1, &["--restore", &file.display().to_string()])
}

fn backup(cluster: &Cluster, name: &str) -> PathBuf {
    let file = cluster.dir().join(name);
    cluster.ok(&format!("cluster backup {}", file.display()));
    file
}

/// A cluster with a history in main file and log, a backup from its middle, and a master that was killed.
fn killed(nodes: u32) -> (Cluster, PathBuf, State) {
    let cluster = Cluster::up(nodes);
    for name in ["web1", "web2", "web3"] {
        cluster.ok(&format!("instance add -t diskless -n node1 -o none --no-start -m 64M {name}"));
    }
    let file = backup(&cluster, "dev.backup");
    cluster.ok("instance modify -m 96M web1");
    cluster.ok("instance remove -f web2");
    cluster.gnt("instance start web2").exits(1);
    cluster.ok("instance modify -m 128M web1");
    let before = state(&cluster);
    // Who reads the history waits until the store's file has all of it; what is restored here is that file alone.
    cluster.ok("hooks history");
    kill(&cluster);
    (cluster, file, before)
}

/// Puts the killed master's files back with one damage done to them, and starts: the same state, or a refusal that helps.
/// Gives whether it was refused.
#[track_caller]
fn same_or_refused(
    cluster: &Cluster,
    whole: &Files,
    before: &State,
    what: &str,
    damage: impl FnOnce(&mut Files),
) -> bool {
    let mut damaged = whole.clone();
    damage(&mut damaged);
    put_back(cluster, &damaged);
    let started = start(cluster);
    if started.status.success() {
        assert_eq!(state(cluster), *before, "served after {what}");
        kill(cluster);
        return false;
    }
    let directory = master_dir(cluster).display().to_string();
    started.exits(1).says(&[&directory, "muster-masterd --restore FILE"]);
    true
}

/// After whatever damage: a restore keeps what is there, and the master goes on from the backup.
#[track_caller]
fn restored(cluster: &Cluster, file: &Path) {
    restore(cluster, file).exits(0).says(&["restored cluster dev", "--accept-loss"]);
    start(cluster).exits(1).says(&["--accept-loss"]);
    cluster.accept_loss(1);
    start(cluster).exits(0);
    assert_eq!(cluster.instance("web1").memory_mib, 64);
    cluster.instance("web2");
    cluster.ok("instance modify -m 80M web1");
    assert_eq!(cluster.instance("web1").memory_mib, 80);
}

/// SQLite removes the log of a file that seems to be in use no more: the master's locks must hold.
#[test]
fn who_looks_into_the_files_of_a_running_master_takes_nothing() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start -m 64M web1");
    for file in ["cluster.db", "log.db"] {
        let mut look = Command::new("python3");
        look.arg("-c").arg("import sqlite3, sys\nsqlite3.connect(sys.argv[1]).execute('select * from sqlite_schema').fetchall()");
        look.arg(master_dir(&cluster).join(file));
        run(look).exits(0);
    }
    cluster.ok("instance modify -m 96M web1");
    let before = state(&cluster);
    kill(&cluster);
    start(&cluster).exits(0);
    assert_eq!(state(&cluster), before);
}

#[test]
fn a_flipped_byte_in_the_store_is_never_served() {
    let (cluster, file, before) = killed(2);
    let path = store(&cluster);
    let log = path.with_extension("db-wal");
    let with_log = files(&cluster);
    // The log holds newer copies of most pages. A restore of the store itself merges it into the file, where all counts.
    restore(&cluster, &path).exits(0);
    let whole: Files = files(&cluster)
        .into_iter()
        .filter(|(path, _)| !path.display().to_string().contains(".replaced-"))
        .collect();
    assert!(!whole.contains_key(&log));
    let length = whole[&path].len();
    // The header's fields that decide how the rest is read, the schema, and places all over.
    let header = [0, 16, 18, 19, 20, 21, 27, 31, 35, 47, 56, 59, 63, 95, 100, 103, 105, 108];
    let places = header.into_iter().chain((1..24).map(|part| length * part / 24));
    let mut refused = 0;
    for at in places {
        let flip = |files: &mut Files| files.get_mut(&path).unwrap()[at] ^= 0x10;
        refused += u32::from(same_or_refused(&cluster, &whole, &before, &format!("a flip at {at}"), flip));
    }
    assert!(refused >= 8, "only {refused} flips were noticed");
    // The record of an instance, where it stands last: in the log.
    let record = b"\"name\":\"web1\"";
    let at = with_log[&log].windows(record.len()).rposition(|window| window == record).unwrap();
    let flip = |files: &mut Files| files.get_mut(&log).unwrap()[at + 9] ^= 1;
    assert!(same_or_refused(&cluster, &with_log, &before, "a flip in a record", flip));
    restored(&cluster, &file);
}

/// Flips, cuts and removes one of the files; gives how often a start was refused.
fn damage_all_over(cluster: &Cluster, whole: &Files, before: &State, path: &Path) -> u32 {
    let (name, length) = (path.file_name().unwrap().to_str().unwrap(), whole[path].len());
    assert!(length > 8_000, "{name} has {length} bytes");
    let mut refused = 0;
    for at in [0, 3, 15, 31, 40, length - 1].into_iter().chain((1..8).map(|part| length * part / 8)) {
        let flip = |files: &mut Files| files.get_mut(path).unwrap()[at] ^= 0x10;
        refused +=
            u32::from(same_or_refused(cluster, whole, before, &format!("a flip at {at} of {name}"), flip));
    }
    for left in [0, 1, 32, length / 2, length - 4096, length - 1] {
        let cut = |files: &mut Files| files.get_mut(path).unwrap().truncate(left);
        refused += u32::from(same_or_refused(cluster, whole, before, &format!("{name} cut to {left}"), cut));
    }
    let remove = |files: &mut Files| drop(files.remove(path));
    refused + u32::from(same_or_refused(cluster, whole, before, &format!("{name} removed"), remove))
}

#[test]
fn a_store_that_lost_its_end_is_made_whole_from_the_log() {
    let (cluster, file, before) = killed(2);
    let whole = files(&cluster);
    let newest = store(&cluster).with_extension("db-wal");
    damage_all_over(&cluster, &whole, &before, &newest);
    let remove = |files: &mut Files| drop(files.remove(&newest));
    assert!(!same_or_refused(&cluster, &whole, &before, "the last commits removed", remove));
    let is_store = |file: &Path| file.file_name().unwrap().to_str().unwrap().starts_with("cluster.db");
    let remove = |files: &mut Files| files.retain(|file, _| !is_store(file));
    assert!(!same_or_refused(&cluster, &whole, &before, "the whole store removed", remove));
    assert!(!same_or_refused(&cluster, &whole, &before, "nothing", |_| {}));
    put_back(&cluster, &whole);
    restored(&cluster, &file);
}

#[test]
fn a_log_that_lost_something_is_never_served() {
    let (cluster, file, before) = killed(2);
    let whole = files(&cluster);
    let newest = master_dir(&cluster).join("log.db-wal");
    assert!(damage_all_over(&cluster, &whole, &before, &newest) >= 8);
    let is_log = |file: &Path| file.file_name().unwrap().to_str().unwrap().starts_with("log.");
    let remove = |files: &mut Files| files.retain(|file, _| !is_log(file));
    assert!(same_or_refused(&cluster, &whole, &before, "a removed log", remove));
    // As a host that never had anything, though its node is in a cluster.
    put_back(&cluster, &Files::new());
    start(&cluster).exits(0);
    cluster
        .gnt("instance list")
        .exits(3)
        .says(&["is not a master candidate", "muster-masterd --restore FILE"]);
    kill(&cluster);
    // With the master's keys: node2 too says what it has seen.
    put_back(&cluster, &whole);
    restored(&cluster, &file);
}

#[test]
fn a_backup_is_whole_and_private_and_made_while_jobs_go_on() {
    let cluster = Cluster::up(2);
    let target = cluster.dir().join("dev.backup");
    let going: Vec<_> = (1..=12)
        .map(|number| {
            cluster.begin(&format!("instance add -t diskless -n node2 -o none --no-start web{number}"))
        })
        .collect();
    for number in 1..=5 {
        let line = format!("cluster backup -f --json {}", target.display());
        let output = cluster.ok(&line).says(&["the backup contains no private keys"]);
        let told: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        assert_eq!(told["bytes"], fs::metadata(&target).unwrap().len(), "backup {number}");
        assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o600);
        let bytes = fs::read(&target).unwrap();
        assert!(!bytes.windows(11).any(|window| window == b"PRIVATE KEY"), "backup {number}");
    }
    for add in going {
        add.finish().exits(0);
    }
    cluster.gnt(&format!("cluster backup {}", target.display())).exits(1).says(&["already exists", "-f"]);
    cluster.gnt("cluster backup /nowhere/dev.backup").exits(1).says(&["/nowhere/dev.backup"]);
    let left: BTreeSet<String> = files(&cluster).keys().map(|path| path.display().to_string()).collect();
    assert!(!left.iter().any(|name| name.contains("snapshot")), "{left:?}");
    // Not while the master runs, and not a word of it is changed then.
    restore(&cluster, &target).exits(1).says(&["muster-masterd is using", "stop it"]);
    let before = state(&cluster);
    assert_eq!(before.instances.len(), 12);
    backup(&cluster, "last.backup");
    kill(&cluster);
    restore(&cluster, &cluster.dir().join("last.backup")).exits(0).says(&["12 instances"]);
    start(&cluster).exits(0);
    assert_eq!(state(&cluster), before, "nothing came after the backup");
}

#[test]
fn a_restored_master_passes_the_epochs_that_the_nodes_have_seen() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t diskless -n node3 -o none --no-start -m 64M web1");
    let file = backup(&cluster, "dev.backup");
    let then = cluster.info();
    cluster.ok("instance modify -m 96M web1");
    cluster.ok("instance add -t diskless -n node2 -o none --no-start web2");
    for _ in 0..4 {
        kill(&cluster);
        start(&cluster).exits(0);
        cluster.ok("instance modify -m 96M web1");
    }
    let seen = cluster.info().epoch;
    assert!(seen >= then.epoch + 4);
    kill(&cluster);
    restore(&cluster, &file).exits(0).says(&["1 instances", "cluster.db.replaced-"]);
    start(&cluster).exits(1).says(&["newer commits", "node3: serial", "cluster.db", "--accept-loss"]);
    cluster.accept_loss(1);
    start(&cluster).exits(0);
    let info = cluster.info();
    assert!(info.epoch > seen && info.serial == then.serial, "{info:?}");
    // All nodes take it: their scripts run, their facts are those of the older configuration.
    cluster.script(
        3,
        "instance-modify-pre.d",
        "10-seen",
        &format!("touch {}", cluster.dir().join("seen").display()),
    );
    cluster.ok("instance modify -m 72M web1").does_not_say("warning");
    assert!(cluster.dir().join("seen").exists());
    cluster.ok("instance add -t diskless -n node2 -o none --no-start web3").does_not_say("warning");
    let facts = cluster.node_dir(2).join("state/data/ssconf_instance_list");
    wait_for("node2 has the facts", || fs::read_to_string(&facts).is_ok_and(|text| text == "web1\nweb3\n"));
    // And the next start needs no flag.
    kill(&cluster);
    start(&cluster).exits(0);
    assert_eq!(cluster.instance("web1").memory_mib, 72);
}

/// Starts the master so that none of its files may grow by more than a little: what can be had without root.
fn start_limited(cluster: &Cluster) {
    let largest = files(cluster).values().map(Vec::len).max().unwrap();
    let blocks = (largest + 64 * 1024) / 512;
    let mut command = Command::new("/bin/sh");
    command.arg("-c").arg(format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" \"$@\""));
    command.arg(devcluster_program()).arg("--dir").arg(cluster.dir()).args(["start", "master"]);
    run(command).exits(0);
}

/// The job that a submission was answered with; `None` where it was refused, or nobody answered.
#[track_caller]
fn job_id(submission: &Output) -> Option<u64> {
    let id = submission.stdout.trim().strip_prefix("JobID: ").map(|id| id.parse().unwrap());
    assert!(id.is_some() || matches!(submission.status.code(), Some(1 | 3)), "{submission}");
    id
}

#[test]
fn a_full_disk_ends_the_master_and_loses_nothing() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node2 -o none --no-start -m 64M web1");
    kill(&cluster);
    let small = SmallDisk::mount(&master_dir(&cluster), 3);
    match &small {
        Some(_) => drop(start(&cluster).exits(0)),
        None => start_limited(&cluster),
    }
    let mut answered = vec![cluster.submit("instance modify -m 80M web1")];
    if let Some(small) = &small {
        small.fill();
    }
    // The client that the end of the master leaves without an answer tries on.
    let mut unanswered = None;
    wait_for("the disk is full", || {
        let mut client = cluster.begin("instance modify -m 96M web1 --submit");
        wait_for("an answer or the master's end", || client.is_over() || !cluster.master_lives());
        if client.is_over() {
            job_id(&client.finish()).map(|id| answered.push(id)).is_none()
        } else {
            unanswered = Some(client);
            true
        }
    });
    wait_for("the master has ended", || !cluster.master_lives());
    let log = cluster.log("master");
    assert!(log.contains("full"), "{log}");
    if let Some(small) = &small {
        let again = start(&cluster);
        if !again.status.success() {
            again.exits(1).says(&["full"]);
        }
        small.make_room();
    }
    let is_small = small.is_some();
    if cluster.gnt("cluster getmaster").status.code() != Some(0) {
        start(&cluster).exits(0);
    }
    answered.extend(unanswered.and_then(|client| job_id(&client.finish())));
    let known: BTreeSet<u64> = cluster.jobs().iter().map(|job| job.id).collect();
    for id in answered {
        assert!(known.contains(&id), "job {id} was answered and is lost");
        assert_eq!(cluster.job_end(id).status(), v1::JobStatus::Success, "job {id}");
    }
    cluster.ok("instance modify -m 112M web1");
    assert_eq!(cluster.instance("web1").memory_mib, 112);
    if is_small {
        cluster.gnt("cluster verify").exits(1).says(&["state/master is full"]);
    }
}
