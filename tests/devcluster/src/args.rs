//! The command line of `muster-devcluster`.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use muster_host::error_chain;

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout, NODES_PER_NET};
use crate::up::{NODES_MAX, UpOptions};
use crate::{down, holder, up, verbs};

/// Run a cluster of real daemons on loopback addresses, for experiments and tests. Does not require root.
#[derive(Debug, Parser)]
#[command(name = "muster-devcluster", version = env!("MUSTER_LONG_VERSION"))]
struct Args {
    /// The cluster's directory.
    #[arg(long, global = true, env = "MUSTER_DIR", default_value = "muster-dev")]
    dir: PathBuf,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Start the master and node daemons, create the cluster `dev`, and write DIR/env.
    Up {
        /// Number of nodes, node1 to nodeN; at most 1000.
        #[arg(long, default_value_t = 3)]
        nodes: u32,
        /// Hypervisor that runs the instances.
        #[arg(long, value_enum, default_value_t = Hypervisor::Fake)]
        hypervisor: Hypervisor,
        /// Number of master candidates; 3 means node1, node2 and node3.
        #[arg(long, default_value_t = 1)]
        masters: u32,
        /// Give each daemon the host name of its node, for scripts that check it. Requires root.
        #[arg(long)]
        isolate: bool,
        /// Run muster-hooksrv on every node: hooks and no instances. Use it for clusters of hundreds of nodes.
        #[arg(long)]
        hooks_only: bool,
        /// Start the daemons without creating a cluster.
        #[arg(long)]
        bare: bool,
        /// Let the nodes use this host's OS definitions in Ganeti's directories, such as /usr/share/ganeti/os.
        #[arg(long)]
        ganeti_os: bool,
        /// Run each node as a separate host: `DIR/nodeK/netns` names its network namespace, in which it has the address HOSTS.K.
        #[arg(long, hide = true)]
        hosts: Option<String>,
        /// Stop and delete the cluster when this process exits.
        #[arg(long, hide = true)]
        owner: Option<u32>,
    },
    /// Terminate all daemons (including paused ones), scripts and guests. The directory is kept.
    Down,
    /// Kill a daemon (SIGKILL).
    Kill {
        /// node1, node2, ..., master, master2 or master3.
        node: Daemon,
    },
    /// Pause a daemon (SIGSTOP).
    Pause {
        /// node1, node2, ..., master, master2 or master3.
        node: Daemon,
    },
    /// Resume a paused daemon (SIGCONT).
    Resume {
        /// node1, node2, ..., master, master2 or master3.
        node: Daemon,
    },
    /// Restart a killed daemon and wait until it is ready.
    Start {
        /// node1, node2, ..., master, master2 or master3.
        node: Daemon,
    },
    /// List the name, process ID and state of each daemon.
    Status,
    /// Keep the cluster's addresses reserved.
    #[command(hide = true)]
    Hold {
        #[arg(long)]
        owner: Option<u32>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Hypervisor {
    /// Simulated instances: files that record what would run.
    Fake,
    /// Real virtual machines.
    Qemu,
}

impl Hypervisor {
    /// The word for `gnt-cluster init`.
    fn word(self) -> &'static str {
        match self {
            Hypervisor::Fake => "fake",
            Hypervisor::Qemu => "qemu",
        }
    }
}

/// The program: reads the command line, does the verb, tells what went wrong.
pub fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(text) => {
            // A closed stdout changes nothing about what was done.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "muster-devcluster: {}", error_chain(&error));
            ExitCode::FAILURE
        }
    }
}

fn run(args: Args) -> Result<String, DevclusterError> {
    let open = || Layout::open(&args.dir);
    let done = |result: Result<(), DevclusterError>| result.map(|()| String::new());
    match args.verb {
        Verb::Up { nodes, hypervisor, masters, isolate, hooks_only, bare, ganeti_os, hosts, owner } => {
            check(nodes, masters, if hosts.is_some() { NODES_PER_NET } else { NODES_MAX })?;
            let hypervisor = hypervisor.word();
            let hosts = hosts.as_deref();
            let wanted =
                UpOptions { nodes, masters, isolate, hooks_only, hypervisor, bare, ganeti_os, hosts, owner };
            let layout = up::up(&args.dir, wanted)?;
            let what = if bare { "daemons are running" } else { "cluster dev is up" };
            Ok(format!("{what} in {0}; to use it: . {0}/env\n", layout.dir().display()))
        }
        Verb::Down => done(down::down(&open()?)),
        Verb::Kill { node } => done(verbs::kill(&open()?, node)),
        Verb::Pause { node } => done(verbs::pause(&open()?, node)),
        Verb::Resume { node } => done(verbs::resume(&open()?, node)),
        Verb::Start { node } => done(verbs::start_again(&open()?, node)),
        Verb::Status => verbs::status(&open()?),
        Verb::Hold { owner } => done(holder::hold(&args.dir, owner)),
    }
}

fn check(nodes: u32, masters: u32, nodes_max: u32) -> Result<(), DevclusterError> {
    let range = |what, from, to, got| {
        let fine = (from..=to).contains(&got);
        if fine { Ok(()) } else { Err(DevclusterError::Number { what, from, to, got }) }
    };
    range("--nodes", 1, nodes_max, nodes)?;
    range("--masters", 1, nodes, masters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dir_stands_before_or_after_the_verb() {
        for line in [["x", "--dir", "/d", "down"], ["x", "down", "--dir", "/d"]] {
            assert_eq!(Args::try_parse_from(line).unwrap().dir, PathBuf::from("/d"));
        }
    }

    #[test]
    fn numbers_out_of_range_are_refused() {
        assert!(check(3, 1, NODES_MAX).is_ok());
        assert!(check(3, 3, NODES_MAX).is_ok());
        for (nodes, masters) in [(0, 1), (1001, 1), (4, 5), (1, 2), (3, 0)] {
            assert!(check(nodes, masters, NODES_MAX).is_err(), "{nodes} {masters}");
        }
    }
}
