//! A master candidate that is not the master: commands on its host work as on the master's, callers elsewhere are told who it is.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use super::group::{Group, NODES};
use crate::{
    certificates::remote,
    harness::{
        cluster::{Cluster, devcluster_program, run, wait_for},
        tools::not_run,
    },
};

/// Queries whose output only a job changes. The default fields of `node list` include free space and the log position.
const SHOWS: [&str; 8] = [
    "cluster getmaster",
    "cluster info",
    "node list -o name,role,pinst_cnt",
    "instance list",
    "job list",
    "group list",
    "network list",
    "os list",
];

#[test]
fn commands_on_a_standby_work_as_on_the_master() {
    let group = Group::up();
    let all: Vec<u32> = (1..=NODES).collect();
    let master = group.master(&all);
    let at = |node: u32, line: &str| group.cluster.gnt_at(node, line).exits(0).stdout;
    for standby in group.others(&[master]) {
        let name = format!("web{standby}");
        at(standby, &format!("instance add -t diskless -n node3 -m 64M -o none --no-start {name}"));
        at(standby, &format!("instance modify -m 96M {name}"));
        at(standby, "node token create");
        at(standby, "cluster verify");
        at(standby, &format!("instance rename {name} web1"));
        for line in SHOWS {
            assert_eq!(at(standby, line), at(master, line), "{line} on node{standby}");
        }
        at(standby, "instance remove -f web1");
        group.cluster.gnt_at(standby, "instance start nobody").exits(1).says(&["nobody"]);
    }
    let users = at(master, "job list --no-headers -o user");
    assert!(!users.contains("muster-masterd"), "the user's own name is passed on: {users}");
}

#[test]
fn a_standby_names_the_master_to_callers_elsewhere() {
    let group = Group::up();
    let all: Vec<u32> = (1..=NODES).collect();
    let master = group.master(&all);
    let address = format!("the master is node{master} ({}:1810)", group.cluster.address(master));
    for standby in group.others(&[master]) {
        run(remote(&group.cluster, standby, "reader", "node list")).exits(3).says(&[&address]);
    }
    run(remote(&group.cluster, master, "reader", "node list")).exits(0);
}

/// A group that no system has, for the test's reader.
const READERS: u32 = 47_110;
const NOBODY: u32 = 65_534;
/// Planned changes of the master.
const CHANGES: u32 = 10;

/// `gnt` by a user of the group `muster-reader` on a node's host.
fn as_reader(cluster: &Cluster, node: u32, line: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}"), format!("--groups={READERS}")]);
    command.arg(cluster.dir().join("gnt")).args(line.split_whitespace());
    command.env("MUSTER_SOCKET", cluster.node_dir(node).join("run/master.sock")).env_remove("RUST_LOG");
    command
}

#[test]
fn a_reader_on_a_standbys_host_is_a_reader_on_the_master() {
    if !rustix::process::geteuid().is_root() {
        return not_run("a reader on a standby's host: this needs root");
    }
    let groups = "file=$(mktemp); printf 'root:x:0:\\nmuster-reader:x:47110:\\n' > $file; chmod 644 $file; \
                  mount --bind $file /etc/group; rm $file";
    let cluster = Cluster::isolated(&["--nodes", "3", "--masters", "3"], &["--mount"], groups, |cluster| {
        fs::set_permissions(cluster.dir(), fs::Permissions::from_mode(0o755)).unwrap();
        // Where everybody may run it.
        fs::copy(devcluster_program().with_file_name("gnt"), cluster.dir().join("gnt")).unwrap();
    });
    for node in 1..=3 {
        let socket = cluster.node_dir(node).join("run/master.sock");
        fs::set_permissions(socket, fs::Permissions::from_mode(0o666)).unwrap();
        wait_for("the candidate knows the master", || cluster.gnt_at(node, "node list").status.success());
        run(as_reader(&cluster, node, "node list")).exits(0).says(&["node3"]);
        let add = "instance add -t diskless -n node3 -m 64M -o none --no-start web1";
        run(as_reader(&cluster, node, add)).exits(1).says(&["not allowed"]);
        run(as_reader(&cluster, node, "node token create")).exits(1).says(&["not allowed"]);
    }
}

/// Ends the client also where a change failed.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

mod labs {
    use super::*;

    /// Commands go through one socket, as on a host where nothing is configured; its daemon is replaced at each change.
    #[test]
    fn commands_on_one_host_go_on_while_the_master_changes() {
        let cluster = Cluster::with(&["--nodes", "2", "--masters", "2"]);
        cluster.ok("instance add -t diskless -n node1 -m 64M -o none --no-start web1");
        let is_over = AtomicBool::new(false);
        let commands = std::thread::scope(|scope| {
            let client = scope.spawn(|| {
                let mut commands = 0;
                while !is_over.load(Ordering::Relaxed) {
                    cluster.gnt_at(1, &format!("instance modify -m {}M web1", 64 + commands % 2)).exits(0);
                    commands += 1;
                }
                commands
            });
            let over = Over(&is_over);
            for round in 0..CHANGES {
                cluster.gnt_at(2 - round % 2, "cluster master-failover -f").exits(0);
            }
            drop(over);
            client.join().unwrap()
        });
        assert!(commands > CHANGES, "{commands} commands beside {CHANGES} changes");
    }
}
