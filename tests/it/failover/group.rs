//! A cluster with three master candidates, and who of them is the master.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use crate::{
    certificates::remote,
    harness::{
        ask,
        cluster::{Cluster, Output, Running, run, start, wait_for},
    },
};

/// The first nodes are master candidates.
pub(super) const NODES: u32 = 3;

/// The master daemon on a node, as `muster-devcluster` names it.
pub(super) fn daemon(node: u32) -> String {
    if node == 1 { "master".to_owned() } else { format!("master{node}") }
}

/// The candidates.
pub(crate) struct Group {
    pub(crate) cluster: Cluster,
}

impl Group {
    pub(super) fn up() -> Self {
        Self::with_nodes(NODES)
    }

    /// With nodes that are no master candidates, too.
    pub(crate) fn with_nodes(nodes: u32) -> Self {
        let cluster = Cluster::with(&["--nodes", &nodes.to_string(), "--masters", &NODES.to_string()]);
        cluster
            .ok(&format!("cluster client-cert sign --role reader --out {} reader", cluster.dir().display()));
        Group { cluster }
    }

    /// The sockets of all candidates.
    pub(super) fn sockets(&self) -> Vec<PathBuf> {
        (1..=NODES).map(|node| self.cluster.node_dir(node).join("run/master.sock")).collect()
    }

    /// `gnt` as an operator has it, who read the file `env`: it looks for the master on all hosts.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = self.cluster.gnt_command(&line.split_whitespace().collect::<Vec<_>>());
        let sockets = self.sockets().iter().map(|socket| socket.display().to_string()).collect::<Vec<_>>();
        command.env("MUSTER_SOCKET", sockets.join(","));
        command
    }

    #[track_caller]
    pub(crate) fn gnt(&self, line: &str) -> Output {
        run(self.command(line))
    }

    /// [`Group::gnt`] that is left running.
    pub(crate) fn begin(&self, line: &str) -> Running {
        start(self.command(line), "")
    }

    /// [`Group::begin`] on one node's host.
    pub(super) fn begin_at(&self, node: u32, line: &str) -> Running {
        let mut command = self.command(line);
        command.env("MUSTER_SOCKET", self.cluster.node_dir(node).join("run/master.sock"));
        start(command, "")
    }

    /// The candidates without these.
    pub(super) fn others(&self, without: &[u32]) -> Vec<u32> {
        (1..=NODES).filter(|node| !without.contains(node)).collect()
    }

    /// Acts on a candidate's master daemon: `kill`, `start`, `pause`, `resume`.
    #[track_caller]
    pub(crate) fn daemon(&self, verb: &str, node: u32) {
        self.cluster.devcluster(&[verb, &daemon(node)]).exits(0);
    }

    /// The node whose daemon is the master: the one that says so of itself. Of the candidates that live, all others name it, and
    /// all tell so who asks on their own host.
    #[track_caller]
    pub(crate) fn master(&self, living: &[u32]) -> u32 {
        let mut found = 0;
        let sockets = self.sockets();
        let socket = |node: &u32| &sockets[usize::try_from(*node).unwrap() - 1];
        let agree = || {
            // Here first: commands cost much more, and others need the processors, too.
            let said: BTreeSet<_> = living.iter().map(|node| ask::master(socket(node))).collect();
            if said.len() > 1 || said.contains(&None) {
                return false;
            }
            // All at once: each is a process.
            let asked: Vec<(Running, Running)> =
                living.iter().map(|node| self.ask_for_master(*node)).collect();
            let answers: Vec<(Output, Output)> =
                asked.into_iter().map(|(own, passed_on)| (own.finish(), passed_on.finish())).collect();
            let of_itself = living.iter().zip(&answers).filter(|(_, (own, _))| own.status.success());
            let [master] = of_itself.map(|(node, _)| *node).collect::<Vec<_>>()[..] else { return false };
            found = master;
            let name = format!("node{master}");
            let others_say = format!("the master is {name}");
            answers.iter().all(|(own, passed_on)| {
                let is_named = own.stdout.trim() == name || own.stderr.contains(&others_say);
                is_named && passed_on.stdout.trim() == name
            })
        };
        wait_for(&format!("one master among {living:?}"), agree);
        found
    }

    /// What a candidate answers a caller on another host, to whom only the master gives what he asks for; and one on its own.
    fn ask_for_master(&self, node: u32) -> (Running, Running) {
        let line = "cluster getmaster";
        (start(remote(&self.cluster, node, "reader", line), ""), self.begin_at(node, line))
    }
}
