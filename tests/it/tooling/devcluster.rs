//! `muster-devcluster` itself, as its users see it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::harness::{
    cluster::{Cluster, devcluster_program, run, start, wait_for, wrapped},
    dumps::dump_body,
    tools::lives,
};

#[test]
fn the_env_file_makes_gnt_work_in_a_shell() {
    let cluster = Cluster::up(2);
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(
        ". \"$1\" && gnt-node list --no-headers -o name && gnt instance list && muster-devcluster status && echo \"$MUSTER_DIR\"",
    );
    shell.arg("sh").arg(cluster.dir().join("env"));
    run(shell).exits(0).says(&["node1", "node2", "master", "running", &cluster.dir().display().to_string()]);
    the_tab_key_completes_commands_and_names(&cluster);
}

/// What a user types into a real bash on a terminal, which `script` (of Debian's required packages) provides.
fn the_tab_key_completes_commands_and_names(cluster: &Cluster) {
    cluster.ok("instance add -t diskless -n node2 -o none --no-start web1");
    let mut terminal = Command::new("script");
    terminal.args(["-qec", "bash --norc --noprofile -i", "/dev/null"]).env("TERM", "dumb");
    let typed = format!(
        ". '{}'\n. <(gnt completions bash)\n\
         gnt-instance inf\tw\t --json | grep admin_state\n\
         gnt inst\tli\t --no-h\t-o name,pnode --sep\t: w\t\nexit\n",
        cluster.dir().join("env").display()
    );
    start(terminal, &typed).finish().exits(0).says(&["\"admin_state\": \"down\"", "web1:node2"]);
}

#[test]
fn the_quickstart_leaves_other_directories_alone() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("thesis.txt");
    fs::write(&file, "years of work").unwrap();
    let quickstart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/quickstart.sh");
    let mut command = Command::new(&quickstart);
    command.arg(dir.path());
    run(command).exits(1).says(&[&dir.path().display().to_string(), "name a new directory"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    for wrong in [&["--qmeu"][..], &["a", "b"], &[""], &["--image"]] {
        let mut command = Command::new(&quickstart);
        command.args(wrong);
        run(command).exits(2).says(&["usage: deploy/quickstart.sh [--qemu [--image FILE|URL]] [DIR]"]);
    }
    let mut command = Command::new(&quickstart);
    command.current_dir(dir.path()).args(["--qemu", "--image", "absent.qcow2"]);
    run(command).exits(1).says(&[&format!("cannot read the image {}/absent.qcow2", dir.path().display())]);
}

#[test]
fn with_one_cpu_a_node_joins_only_when_the_previous_one_has_been_added() {
    let pin = |command: Command| {
        let mut pinned = Command::new("taskset");
        pinned.args(["--cpu-list", &rustix::thread::sched_getcpu().to_string()]);
        wrapped(pinned, &command)
    };
    let cluster = Cluster::made(&["--nodes", "4"], |_| {}, pin);
    let log = fs::read_to_string(cluster.dir().join("master/log")).unwrap();
    let place = |text: String| log.find(&text).unwrap_or_else(|| panic!("{text} is not in {log}"));
    for node in 2..4 {
        let next_joins = place(format!("requested to join node=node{}", node + 1));
        assert!(place(format!("ADD_NODE(node{node}) ended")) < next_joins, "{log}");
    }
}

#[test]
fn verbs_act_on_one_daemon() {
    let cluster = Cluster::up(2);
    let status = |wanted: &str| {
        let text = cluster.devcluster(&["status"]).exits(0).stdout;
        assert!(text.lines().any(|line| line.starts_with("node2\t") && line.ends_with(wanted)), "{text}");
        assert!(text.lines().any(|line| line.starts_with("node1\t") && line.ends_with("running")), "{text}");
    };
    status("running");
    cluster.devcluster(&["pause", "node2"]).exits(0);
    status("paused");
    cluster.devcluster(&["resume", "node2"]).exits(0);
    status("running");
    cluster.devcluster(&["start", "node2"]).exits(1).says(&["node2 is already running"]);
    cluster.devcluster(&["kill", "node2"]).exits(0);
    status("down");
    cluster.devcluster(&["kill", "node2"]).exits(1).says(&["node2 is not running"]);
    cluster.devcluster(&["start", "node2"]).exits(0);
    status("running");
    cluster.devcluster(&["kill", "node3"]).exits(1).says(&["node3"]);
    cluster.devcluster(&["kill", "web1"]).exits(2).says(&["web1"]);
}

#[test]
fn a_started_master_serves_at_once() {
    let cluster = Cluster::up(2);
    for _ in 0..3 {
        cluster.devcluster(&["kill", "master"]).exits(0);
        cluster.gnt("node list").exits(3);
        cluster.devcluster(&["start", "master"]).exits(0);
        cluster.ok("node list").says(&["node2"]);
    }
}

#[test]
fn down_ends_paused_daemons_and_scripts_that_are_left() {
    let cluster = Cluster::up(2);
    let left = "( trap '' TERM HUP; sleep 1000 ) & ( setsid sleep 1000 ) &";
    cluster.script(2, "instance-add-pre.d", "10-leaves", &format!("{left}\n{}", dump_body(&cluster.dumps())));
    cluster.ok("instance add -t diskless -n node2 -o none web1");
    cluster.devcluster(&["pause", "node2"]).exits(0);
    let data_dir = cluster.take_dumps()[0].env["GANETI_DATA_DIR"].clone();
    let members = || {
        let mark = format!("GANETI_DATA_DIR={data_dir}").into_bytes();
        let entries = fs::read_dir("/proc").unwrap();
        let environs = entries.filter_map(|entry| fs::read(entry.ok()?.path().join("environ")).ok());
        environs.filter(|environ| environ.split(|byte| *byte == 0).any(|entry| entry == mark)).count()
    };
    assert!(members() >= 2, "the script's children are there");
    let pid_files = ["node1/noded.pid", "node2/noded.pid", "master/masterd.pid", "holder.pid"];
    let pid_files = pid_files.map(|name| cluster.dir().join(name));
    assert!(pid_files.iter().all(|file| lives(file)));
    cluster.devcluster(&["down"]).exits(0);
    assert!(!pid_files.iter().any(|file| lives(file)));
    assert_eq!(members(), 0);
    cluster.devcluster(&["down"]).exits(0);
}

#[test]
fn clusters_side_by_side_have_their_own_addresses() {
    let (first, second) = (Cluster::bare(1), Cluster::bare(1));
    assert_ne!(first.net(), second.net());
    assert!(first.net().starts_with("127."));
}

#[test]
fn a_cluster_that_is_up_is_not_made_again_and_one_that_is_down_is() {
    let cluster = Cluster::up(1);
    cluster.devcluster(&["up", "--nodes", "1"]).exits(1).says(&["is already up"]);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web1");
    cluster.script(1, "instance-add-pre.d", "10-no", "exit 1");
    cluster.devcluster(&["down"]).exits(0);
    cluster.devcluster(&["up", "--nodes", "1"]).exits(0);
    cluster.ok("instance list").does_not_say("web1");
    // Hooks are the operator's own and stay.
    cluster.gnt("instance add -t diskless -n node1 -o none --no-start web1").exits(1).says(&["10-no"]);
}

#[test]
fn what_can_not_be_is_refused_in_words() {
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    let long = dir.path().join("d".repeat(100));
    // Arguments, what is said.
    let table: [(&[&str], &str); 5] = [
        (&["--dir", long.to_str().unwrap(), "up"], "108"),
        (&["up", "--nodes", "0"], "--nodes"),
        (&["up", "--nodes", "2", "--masters", "3"], "--masters"),
        (&["down"], "no cluster in"),
        (&["start", "node1"], "no cluster in"),
    ];
    for (args, said) in table {
        let mut command = Command::new(devcluster_program());
        command.current_dir(dir.path()).env_remove("MUSTER_DIR");
        if !args.contains(&"--dir") {
            command.arg("--dir").arg(dir.path());
        }
        command.args(args);
        run(command).exits(1).says(&[said]);
    }
}

#[test]
fn a_cluster_ends_with_the_process_it_was_made_for() {
    let dir = tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap();
    let path = dir.path().join("c");
    let mut owner = Command::new("sleep").arg("600").spawn().unwrap();
    let mut command = Command::new(devcluster_program());
    command.arg("--dir").arg(&path).args([
        "up",
        "--nodes",
        "1",
        "--bare",
        "--owner",
        &owner.id().to_string(),
    ]);
    run(command).exits(0);
    let pid: String = fs::read_to_string(path.join("node1/noded.pid")).unwrap();
    owner.kill().unwrap();
    owner.wait().unwrap();
    wait_for("the cluster is gone", || {
        !path.exists() && !Path::new(&format!("/proc/{}/exe", pid.trim())).exists()
    });
}

mod long {
    use super::*;

    #[test]
    fn the_bench_runs_again_after_one_that_was_killed_and_leaves_nothing_behind() {
        let cluster = Cluster::up(3);
        let bench = |rounds: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_muster-bench"));
            command.arg("--dir").arg(cluster.dir()).args([
                "--clients",
                "2",
                "--jobs",
                "2",
                "--rounds",
                rounds,
            ]);
            command
        };
        let mut killed = bench("100000").spawn().unwrap();
        wait_for("it works", || cluster.jobs().len() > 20);
        killed.kill().unwrap();
        killed.wait().unwrap();
        for _ in 0..2 {
            run(bench("2")).exits(0).says(&[
                "run-parts",
                "bare gRPC calls",
                "xargs -P2",
                "fdatasync",
                "jobs of 2 clients",
            ]);
            assert!(cluster.jobs().iter().all(|job| job.reason != "muster-bench"));
            assert_eq!(cluster.instances().len(), 0);
        }
    }

    #[test]
    fn the_bench_measures_many_nodes_beside_a_baseline() {
        let up = |nodes: &str| Cluster::with(&["--nodes", nodes, "--masters", "3", "--hooks-only"]);
        let (cluster, baseline) = (up("5"), up("3"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster-bench"));
        command.arg("--dir").arg(cluster.dir()).arg("--baseline").arg(baseline.dir());
        command.args(["--many-nodes", "--rounds", "1"]);
        let figures = [
            "adding node 5",
            "one script on each of 4 nodes",
            "idle master",
            "master's death",
            "the baseline",
        ];
        run(command).exits(0).says(&figures);
        assert_eq!(cluster.nodes().len(), 5);
    }

    #[test]
    fn the_bench_measures_the_pages_of_the_console() {
        let cluster = Cluster::up(3);
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster-bench"));
        command.arg("--dir").arg(cluster.dir()).args(["--console", "5", "--rounds", "1"]);
        run(command).exits(0).says(&["/console/instances", "/console/hooks/runs"]);
        assert_eq!(cluster.instances().len(), 5);
    }
}
