//! A cluster whose nodes are hosts by themselves: who is the master there, and what is asked on which host.

use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};

use super::{
    network::{NET, Network},
    witness,
};
use crate::{
    certificates::remote_at,
    harness::{
        ask,
        cluster::{Cluster, Output, STATE_LIMIT, run},
    },
};

/// The master candidates are hosts 1 to 3.
pub(super) const CANDIDATES: [u32; 3] = [1, 2, 3];
const LOOK_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Hosts {
    pub(super) cluster: Cluster,
    /// Goes after what runs in it.
    pub(super) network: Network,
}

impl Hosts {
    /// A cluster of this many hosts, on each of which is a witness, and an instance `webK` that does not run. `None` where this
    /// machine can't have hosts.
    pub(super) fn up(count: u32) -> Option<Self> {
        let hosts = Self::with(count, 3)?;
        witness::install(&hosts.cluster, count);
        let allow = ["cluster", "modify", "--allow-command", "/usr/bin/touch *"];
        run(hosts.cluster.gnt_command(&allow)).exits(0);
        for host in 1..=count {
            hosts
                .cluster
                .ok(&format!("instance add -t diskless -n node{host} -m 64M -o none --no-start web{host}"));
        }
        Some(hosts)
    }

    /// A cluster of this many hosts, of which the first ones are master candidates.
    pub(super) fn with(count: u32, candidates: u32) -> Option<Self> {
        Self::with_hypervisor(count, candidates, "fake")
    }

    pub(super) fn with_hypervisor(count: u32, candidates: u32, hypervisor: &str) -> Option<Self> {
        let network = Network::new(count).filter(|_| rustix::process::geteuid().is_root())?;
        let (nodes, masters) = (count.to_string(), candidates.to_string());
        let args = ["--nodes", &nodes, "--masters", &masters, "--hosts", NET, "--hypervisor", hypervisor];
        let cluster = Cluster::with_prepared(&args, |cluster| {
            for host in 1..=count {
                std::fs::create_dir(cluster.node_dir(host)).unwrap();
                symlink(network.path(host), cluster.node_dir(host).join("netns")).unwrap();
            }
        });
        Some(Hosts { cluster, network })
    }

    /// `gnt` for whoever reaches these candidates.
    fn command(&self, among: &[u32], line: &str) -> Command {
        let mut command = self.cluster.gnt_command(&line.split_whitespace().collect::<Vec<_>>());
        let socket = |host: &u32| self.cluster.node_dir(*host).join("run/master.sock").display().to_string();
        command.env("MUSTER_SOCKET", among.iter().map(socket).collect::<Vec<_>>().join(","));
        command
    }

    #[track_caller]
    pub(super) fn gnt(&self, among: &[u32], line: &str) -> Output {
        run(self.command(among, line))
    }

    /// `gnt` on a host, as a client that knows the master by an address alone.
    #[track_caller]
    pub(super) fn gnt_through(&self, host: u32, address: &str, line: &str) -> Output {
        run(self.network.on_host(host, &remote_at(&self.cluster, address, "reader", line)))
    }

    /// [`Hosts::gnt`] that is left running.
    pub(super) fn begin(&self, among: &[u32], line: &str) -> Asked {
        let (since, command) = (Instant::now(), self.command(among, line));
        Asked(thread::spawn(move || (run(command), since.elapsed())))
    }

    /// Repairs what a job could not undo because it did not reach a host, and waits until nothing is wrong any more.
    #[track_caller]
    pub(super) fn settle(&self) {
        let since = Instant::now();
        soon("nothing is wrong any more", || {
            let verify = self.gnt(&CANDIDATES, "cluster verify");
            for part in verify.stdout.split("`gnt-job repair ").skip(1) {
                let job = part.split('`').next().unwrap();
                self.gnt(&CANDIDATES, &format!("job repair {job}"));
            }
            verify.status.success().then_some(())
        });
        took("nothing is wrong any more", since);
    }

    /// Sends a signal to all processes of a host.
    pub(super) fn signal(&self, host: u32, signal: Signal) {
        for pid in self.network.processes(host) {
            // One that has just ended needs none.
            let _ = kill_process(pid, signal);
        }
    }

    /// The host that all of these candidates name as the master; it is one of them.
    #[track_caller]
    pub(super) fn master(&self, among: &[u32]) -> u32 {
        soon(&format!("one master for all of {among:?}"), || {
            let named = |host: u32| {
                let socket = self.cluster.node_dir(host).join("run/master.sock");
                ask::master(&socket)?.strip_prefix("node")?.parse::<u32>().ok()
            };
            let master = named(among[0]).filter(|master| among.contains(master))?;
            among[1..].iter().all(|host| named(*host) == Some(master)).then_some(master)
        })
    }
}

/// Waits for something, and fails the test when it does not come. Here the time counts, so that it looks more often than others do.
#[track_caller]
pub(super) fn soon<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let since = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(since.elapsed() < STATE_LIMIT, "{what}: not so after {STATE_LIMIT:?}");
        thread::sleep(LOOK_PAUSE);
    }
}

/// The master daemon on a host, as `muster-devcluster` names it.
pub(super) fn daemon(host: u32) -> String {
    if host == 1 { "master".to_owned() } else { format!("master{host}") }
}

/// The candidates without these.
pub(super) fn others(without: &[u32]) -> Vec<u32> {
    CANDIDATES.into_iter().filter(|host| !without.contains(host)).collect()
}

/// A command that was begun. Its end comes with the time that it took.
pub(super) struct Asked(JoinHandle<(Output, Duration)>);

impl Asked {
    /// Its end; prints what it said and how long it took.
    #[track_caller]
    pub(super) fn finish(self) -> Output {
        let (output, time) = self.0.join().unwrap();
        let said = format!("{}{}", output.stdout, output.stderr);
        eprintln!("{time:.1?}: `{}` {}: {}", output.line, output.status, said.trim());
        output
    }

    /// Fails the test if it was done.
    #[track_caller]
    pub(super) fn fails(self) -> Output {
        let output = self.finish();
        assert_ne!(output.status.code(), Some(0), "{output}");
        output
    }
}

/// Prints what took how long.
pub(super) fn took(what: &str, since: Instant) {
    eprintln!("{:.1?}: {what}", since.elapsed());
}
