//! A recorded cluster of an earlier release, unpacked for the daemons of this build.

use std::{
    fs,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            fs::symlink,
            net::{SocketAddr, UnixListener},
        },
    },
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use serde_json::Value;

use super::BEFORE_RAFT;
use crate::harness::{
    cluster::{Cluster, Output, run, start, wait_for, wait_until},
    python::tests_dir,
};

/// The other tests of a release have finished with its addresses by then.
const TURN_LIMIT: Duration = Duration::from_secs(1200);

pub(super) fn release_dir(release: &str) -> PathBuf {
    tests_dir().join("releases").join(release)
}

pub(super) fn unpack(release: &str, into: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("--no-same-owner").arg("-xJf").arg(release_dir(release).join("state.tar.xz")).arg("-C").arg(into);
    run(tar).exits(0);
}

/// Waits until no other test uses a loopback network. Recorded addresses can't be changed.
pub(super) fn lock_network(network: &str) -> UnixListener {
    let name = SocketAddr::from_abstract_name(format!("muster-devcluster/{network}")).unwrap();
    let mut lock = None;
    wait_until(TURN_LIMIT, || {
        lock = UnixListener::bind_addr(&name).ok();
        lock.is_some()
    });
    lock.expect("the network is free")
}

pub(super) struct Recorded {
    pub(super) cluster: Cluster,
    pub(super) release: &'static str,
    /// The content of `listings.json`.
    pub(super) recording: Value,
    /// The recorded directory of the pool `nas`, which links to the unpacked one.
    pool_link: PathBuf,
    /// Dropped after the cluster.
    _network: UnixListener,
}

impl Drop for Recorded {
    fn drop(&mut self) {
        fs::remove_file(&self.pool_link).ok();
    }
}

impl Recorded {
    /// Unpacks a release's hosts, whose daemons do not run yet. Their clocks will be `later_s` seconds after the recording,
    /// whatever today's date is.
    pub(super) fn unpack(release: &'static str, later_s: i64) -> Self {
        let recording = fs::read(release_dir(release).join("listings.json")).unwrap();
        let recording: Value = serde_json::from_slice(&recording).unwrap();
        let network = recording["network"].as_str().unwrap();
        let lock = lock_network(network);
        let mut cluster = Cluster::with(&["--nodes", "4", "--masters", "3", "--bare", "--hosts", network]);
        for daemon in ["master", "master2", "master3", "node1", "node2", "node3", "node4"] {
            cluster.devcluster(&["kill", daemon]).exits(0);
        }
        for node in 1..=4 {
            fs::remove_dir_all(cluster.node_dir(node).join("state")).unwrap();
            let config = cluster.node_dir(node).join("noded.toml");
            let root = cluster.dir().join("root");
            // The recorded hosts have no directory for the built-in shared pool.
            let text =
                fs::read_to_string(&config).unwrap().replace("shared_storage_dir", "# shared_storage_dir");
            fs::write(&config, format!("{text}host_root = {root:?}\n")).unwrap();
        }
        unpack(release, cluster.dir());
        let pool_link = PathBuf::from(format!("/tmp/muster-pool-{network}"));
        fs::remove_file(&pool_link).ok();
        symlink(cluster.dir().join("pool"), &pool_link).unwrap();
        // Not through the C library, in case this test itself runs under a faked clock.
        let offset_s =
            recording["time"].as_i64().unwrap() + later_s - clock_gettime(ClockId::Realtime).tv_sec;
        cluster.shift_clock(offset_s);
        Self { cluster, release, recording, pool_link, _network: lock }
    }

    /// Starts daemons side by side, since master candidates wait for each other.
    pub(super) fn start(&self, daemons: &[&str]) {
        let begin = |daemon: &&str| start(self.cluster.devcluster_command(&["start", daemon]), "");
        for starting in daemons.iter().map(begin).collect::<Vec<_>>() {
            starting.finish().exits(0);
        }
    }

    /// Starts all daemons, and waits until node1 is the master, as it was, and has heard from all nodes.
    pub(super) fn start_all(&self) {
        self.start(&["node1", "node2", "node3", "node4"]);
        self.start(&["master", "master2", "master3"]);
        self.wait_for_nodes();
    }

    pub(super) fn wait_for_nodes(&self) {
        wait_for("all nodes report", || {
            let nodes = self.cluster.gnt("node list --live --no-headers -o state");
            nodes.stdout.split_whitespace().eq(["online"; 3])
        });
    }

    /// Resumes the queue, and waits for the jobs that the release left unfinished. Returns their statuses.
    pub(super) fn finish_jobs(&self) -> Vec<String> {
        self.cluster.ok("cluster queue info --json").says(&["\"paused\": true"]);
        self.cluster.ok("cluster queue resume");
        let unfinished = self.cluster.jobs().into_iter().filter(|job| job.reason == "unfinished");
        let statuses = unfinished.map(|job| format!("{:?}", self.cluster.job_end(job.id).status()));
        let statuses = statuses.collect();
        if self.release != BEFORE_RAFT {
            wait_for("node1 is the master", || {
                self.cluster.gnt("cluster master-failover -f").status.success()
            });
            self.wait_for_nodes();
        }
        statuses
    }

    /// Runs `gnt` over the network with one of the recorded client certificates.
    pub(super) fn remote(&self, client: &str, line: &str) -> Output {
        let mut command = self.cluster.gnt_command(&line.split_whitespace().collect::<Vec<_>>());
        let files = self.cluster.dir().join(client);
        command.env_remove("MUSTER_SOCKET").env("MUSTER_MASTER", format!("{}:1810", self.cluster.address(1)));
        command
            .env("MUSTER_CERT", files.with_extension("pem"))
            .env("MUSTER_KEY", files.with_extension("key"));
        command.env("MUSTER_CA", self.cluster.dir().join("clients/ca.pem"));
        run(command)
    }
}
