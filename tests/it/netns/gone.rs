//! The page "The master is gone", on hosts that fail: what it tells people to type is typed, and does what it says.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;

use rustix::process::Signal;

use super::hosts::{Hosts, daemon, soon};
use crate::harness::{
    cluster::{Output, devcluster_program, start},
    tools::not_run,
};

const PAGE: &str = include_str!("../../../docs/runbooks/master-is-gone.md");
const LOOK: &str = "What to look at";
const CONTINUE: &str = "Continue without the lost hosts";
const RESTORE: &str = "Restore a backup";
const LOST: &str = "What else the lost host had";
const BACK: &str = "When the lost host is back";

/// A part of the page: one of the blocks with commands below a heading.
#[track_caller]
fn block(heading: &str, number: usize) -> Vec<&'static str> {
    let (_, below) = PAGE.split_once(&format!("\n## {heading}\n")).expect(heading);
    let section = below.split("\n## ").next().unwrap();
    let block = section.split("```\n").skip(1).step_by(2).nth(number).expect("the page has this block");
    block.lines().map(|line| line.strip_prefix("node2# ").expect("a command on node2")).collect()
}

/// Somebody who is woken up, with a shell on one host, and files in the directories that the page names.
struct Shell<'a> {
    hosts: &'a Hosts,
    /// For `node2` on the page.
    here: u32,
    /// For `node1`.
    lost: u32,
}

impl Shell<'_> {
    /// The programs as they are on a host.
    fn programs(&self) -> PathBuf {
        let dir = self.hosts.cluster.dir().join(format!("bin{}", self.here));
        if dir.exists() {
            return dir;
        }
        fs::create_dir(&dir).unwrap();
        let built = devcluster_program();
        for name in ["gnt-cluster", "gnt-node"] {
            symlink(built.with_file_name("gnt"), dir.join(name)).unwrap();
        }
        let config = self.hosts.cluster.node_dir(self.here).join("masterd.toml");
        let masterd = format!(
            "exec '{}' --config '{}' \"$@\"",
            built.with_file_name("muster-masterd").display(),
            config.display()
        );
        let systemctl = format!(
            "test \"$2\" = muster-masterd || exit 9\n\
             case $1 in start) verb=start is='is already running';; stop) verb=kill is='is not running';; *) exit 9;; esac\n\
             said=$('{}' --dir '{}' $verb {} 2>&1) && exit\n\
             case $said in *\"$is\"*) ;; *) echo \"$said\"; exit 1;; esac",
            built.display(),
            self.hosts.cluster.dir().display(),
            daemon(self.here)
        );
        for (name, body) in [("muster-masterd", masterd), ("systemctl", systemctl)] {
            fs::write(dir.join(name), format!("#!/bin/sh\n{body}\n")).unwrap();
            fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        dir
    }

    /// Types a command of the page at a terminal, and says yes if it is asked.
    fn types(&self, line: &str) -> Output {
        let own = self.hosts.cluster.dir().display();
        let line = line.replace("node1", &format!("node{}", self.lost)).replace(" /", &format!(" {own}/"));
        let mut command = Command::new("script");
        command.args(["-qec", &line, "/dev/null"]);
        let path = std::env::var("PATH").unwrap();
        command.env("PATH", format!("{}:{path}", self.programs().display()));
        command.env("MUSTER_SOCKET", self.hosts.cluster.node_dir(self.here).join("run/master.sock"));
        start(command, "y\n").finish()
    }

    /// All of a block's commands, each of which does what it should.
    #[track_caller]
    fn follows(&self, heading: &str, number: usize) {
        for line in block(heading, number) {
            self.types(line).exits(0);
        }
    }

    /// The page's first question, asked until a host is named.
    #[track_caller]
    fn master(&self) -> u32 {
        let [begin, question] = block(LOOK, 0)[..] else { panic!("two commands") };
        self.types(begin).exits(0);
        soon("there is a master", || {
            // The terminal shows what was typed, too.
            let answer = self.types(question).stdout;
            answer.lines().find_map(|line| line.trim().strip_prefix("node")?.parse().ok())
        })
    }

    /// Its second question: why there is none.
    #[track_caller]
    fn says_why(&self, missing: &[u32]) {
        let [question] = block(LOOK, 1)[..] else { panic!("one question") };
        let missing: Vec<String> = missing.iter().map(|host| format!("node{host}")).collect();
        self.types(question)
            .exits(1)
            .says(&[&format!("unreachable: {}.", missing.join(", ")), "--no-voting"]);
    }
}

fn lose(hosts: &Hosts, lost: &[u32]) {
    lost.iter().for_each(|host| hosts.signal(*host, Signal::KILL));
}

/// Starts both daemons. A master daemon may end again, since another one is the master: systemd starts it every few seconds.
fn come_back(hosts: &Hosts, lost: &[u32]) {
    for host in lost {
        hosts.cluster.devcluster(&["start", &format!("node{host}")]).exits(0);
        hosts.cluster.devcluster(&["start", &daemon(*host)]);
    }
}

/// An instance that runs on a host, and can run on others.
fn add_instance(hosts: &Hosts, host: u32) {
    hosts.cluster.ok(&format!("instance add -t sharedfile -s 1M -n node{host} -m 64M -o none web1"));
}

/// The instance of a lost host runs elsewhere, and stays there when the host is back and is a candidate again.
#[track_caller]
fn clears_up(hosts: &Hosts, shell: &Shell<'_>, is_candidate: bool) {
    let lost = format!("node{}", shell.lost);
    let told = shell.types("gnt-cluster verify").exits(1);
    told.says(&["web1", &format!("gnt-node modify --offline yes {lost}"), "gnt-node evacuate -p --fenced"]);
    shell.follows(LOST, 0);
    shell.follows(LOST, 1);
    let place =
        || hosts.gnt(&[shell.here], "instance list --no-headers -o pnode,status web1").exits(0).stdout;
    let elsewhere = place();
    assert!(elsewhere.contains("running") && !elsewhere.contains(&lost), "{elsewhere}");
    come_back(hosts, &[shell.lost]);
    shell.follows(BACK, 0);
    if !is_candidate {
        soon("it is a candidate again", || {
            hosts.cluster.devcluster(&["start", &daemon(shell.lost)]);
            block(BACK, 1).iter().all(|line| shell.types(line).status.success()).then_some(())
        });
    }
    let back = Shell { hosts, here: shell.lost, lost: shell.here };
    assert_eq!(back.master(), shell.master());
    assert_eq!(place(), elsewhere);
}

const WHY: &str = "hosts that are lost: this needs root, `ip`, network namespaces and bridges";

mod labs {
    use super::*;

    #[test]
    fn of_three_candidates_another_one_takes_over() {
        let Some(hosts) = Hosts::with(3, 3) else { return not_run(WHY) };
        add_instance(&hosts, 1);
        lose(&hosts, &[1]);
        let master = Shell { hosts: &hosts, here: 2, lost: 1 }.master();
        let shell = Shell { hosts: &hosts, here: master, lost: 1 };
        hosts.gnt(&[master], "instance modify -m 96M web1").exits(0);
        clears_up(&hosts, &shell, true);

        // Two are away: one of them is enough.
        let [here, other] = if master == 2 { [3, 2] } else { [2, 3] };
        lose(&hosts, &[1, other]);
        let shell = Shell { hosts: &hosts, here, lost: other };
        shell.says_why(&[1, other]);
        come_back(&hosts, &[1]);
        assert_ne!(shell.master(), other);
        come_back(&hosts, &[other]);
    }
}

mod long {
    use super::*;

    #[test]
    fn of_five_candidates_two_may_be_away() {
        let Some(hosts) = Hosts::with(5, 5) else { return not_run(WHY) };
        add_instance(&hosts, 2);
        lose(&hosts, &[1, 2]);
        let shell = Shell { hosts: &hosts, here: 3, lost: 2 };
        assert!([3, 4, 5].contains(&shell.master()));
        hosts.gnt(&[3], "instance modify -m 96M web1").exits(0);

        lose(&hosts, &[4, 5]);
        shell.says_why(&[1, 2, 4, 5]);
        shell.follows(CONTINUE, 0);
        assert_eq!(shell.master(), 3);
        for lost in [1, 4, 5] {
            hosts.gnt(&[3], &format!("node modify --offline yes node{lost}")).exits(0);
        }
        clears_up(&hosts, &shell, false);
    }

    /// The old master's daemon must keep running when the nodes refuse it, or it can't be made a candidate again.
    #[test]
    fn of_one_candidate_a_backup_is_left() {
        let Some(hosts) = Hosts::with(3, 2) else { return not_run(WHY) };
        hosts.cluster.ok("node modify --master-candidate no node2");
        add_instance(&hosts, 1);
        let dir = hosts.cluster.dir().display();
        for (kind, command) in [("backups", "backup"), ("safe", "export-keys")] {
            fs::create_dir(hosts.cluster.dir().join(kind)).unwrap();
            let name = if kind == "safe" { "prod-keys" } else { "prod" };
            hosts.cluster.ok(&format!("cluster {command} {dir}/{kind}/{name}"));
        }
        // The nodes know that there was more.
        for host in [2, 3] {
            hosts
                .cluster
                .ok(&format!("instance add -t diskless -n node{host} -o none --no-start later{host}"));
        }
        hosts.cluster.nodes_have_seen(&[2, 3], "later3");
        lose(&hosts, &[1]);
        let shell = Shell { hosts: &hosts, here: 2, lost: 1 };
        let [stop, restore, begin] = block(RESTORE, 0)[..] else { panic!("three commands") };
        shell.types(stop).exits(0);
        shell.types(restore).exits(0).says(&["restored cluster dev"]);
        shell.types(begin).exits(1).says(&["--accept-loss"]);
        shell.follows(RESTORE, 1);
        assert_eq!(shell.master(), 2);
        clears_up(&hosts, &shell, false);
    }

    #[test]
    fn of_two_candidates_the_other_one_continues() {
        let Some(hosts) = Hosts::with(3, 2) else { return not_run(WHY) };
        add_instance(&hosts, 1);
        lose(&hosts, &[2]);
        let shell = Shell { hosts: &hosts, here: 1, lost: 2 };
        assert_eq!(shell.master(), 1);
        hosts.gnt(&[1], "instance modify -m 96M web1").exits(0);
        come_back(&hosts, &[2]);
        let shell = Shell { hosts: &hosts, here: 2, lost: 1 };
        assert_eq!(shell.master(), 1);

        lose(&hosts, &[1]);
        shell.says_why(&[1]);
        let [take_over] = block(CONTINUE, 0)[..] else { panic!("one command") };
        let told = shell.types(take_over).exits(0);
        told.says(&[
            "node2 is now the master",
            "node1: it is the primary node of web1.",
            "gnt-node evacuate -p",
        ]);
        assert_eq!(shell.master(), 2);
        clears_up(&hosts, &shell, false);
    }
}
