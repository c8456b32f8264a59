//! A cluster with its master on node1, web1 on node2, and web1's secondary or destination on node3.

use std::{fs, path::PathBuf};

use rustix::process::{Signal, kill_process};

use super::guest::{Guest, assert_holds, kernel};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{has_status, in_sync, processes_on},
        node_programs::{is_online, prefer, qemu_10, restart_node, start_node},
    },
    recovery::is_protected,
    upgrade::previous,
};

pub(super) const MIRRORED: &str = "-t mirror -n node2:node3 -s 80M";
const ARGS: [&str; 4] = ["--nodes", "3", "--hypervisor", "qemu"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Variant {
    Plain,
    /// The mirror has a write guard.
    Guarded,
    Qemu10,
    /// The previous release starts the guest and its mirror, and is then upgraded.
    Upgraded,
    /// A cluster of the previous release, which keeps its level.
    Previous,
}

/// The table does not pass with I/O threads yet. `docs/internals/testing.md` says how to run it with them.
fn wants_iothreads() -> bool {
    std::env::var_os("MUSTER_TEST_IOTHREADS").is_some()
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    variant: Variant,
    /// The commands that give a node its QEMU.
    node_setup: Option<String>,
}

impl Site {
    pub(super) fn new(variant: Variant) -> Self {
        let cluster = match variant {
            Variant::Plain | Variant::Qemu10 => Cluster::with(&ARGS),
            Variant::Guarded => Cluster::with(&[&ARGS[..], &["--masters", "3"]].concat()),
            Variant::Upgraded | Variant::Previous => Cluster::of_build(&previous::programs(), &ARGS, |_| {}),
        };
        let node_setup = (variant == Variant::Qemu10).then(|| prefer(&qemu_10(&cluster).join("bin")));
        if let Some(setup) = &node_setup {
            (1..=3).for_each(|node| restart_node(&cluster, node, setup));
        }
        Site { cluster, variant, node_setup }
    }

    /// Starts web1. Unless it is guarded, nothing would restart it after a crash.
    pub(super) fn add_guest(&self, disks: &str) -> Guest {
        let (cluster, boot) = (&self.cluster, self.cluster.dir().join("boot"));
        fs::create_dir(&boot).unwrap();
        fs::write(boot.join("kernel"), kernel()).unwrap();
        let (boot, policy) =
            (boot.display(), if self.variant == Variant::Guarded { "recover" } else { "none" });
        cluster.ok(&format!("cluster modify --accel tcg --allow-path {boot}"));
        if wants_iothreads() {
            cluster.ok("cluster modify -H disk_iothreads=true");
        }
        cluster.ok(&format!(
            "instance add {disks} -m 32M --no-nics -o none -B on_failure={policy} -H kernel_path={boot}/kernel web1"
        ));
        let mut guest = Guest::connect(cluster, 2, 0);
        wait_for("the kernel has halted", || guest.hmp("info registers").contains("EIP=00100021"));
        assert!(!wants_iothreads() || guest.uses_io_thread());
        self.is_redundant();
        if self.variant == Variant::Upgraded {
            for daemon in ["master", "node1", "node2", "node3"] {
                cluster.devcluster(&["kill", daemon]).exits(0);
                cluster.devcluster(&["start", daemon]).exits(0);
            }
            (1..=3).for_each(|node| is_online(cluster, node));
        }
        guest
    }

    fn is_mirrored(&self) -> bool {
        !self.cluster.instance("web1").disks[0].mirrors.is_empty()
    }

    fn is_redundant(&self) {
        if self.variant == Variant::Guarded {
            is_protected(&self.cluster, "web1");
        } else if self.is_mirrored() {
            in_sync(&self.cluster, "web1");
        }
    }

    /// Signals the QEMU programs on node3.
    pub(super) fn signal_secondary(&self, signal: Signal) {
        for pid in processes_on(&self.cluster, 3) {
            let _may_have_exited = kill_process(pid, signal);
        }
    }

    pub(super) fn kill_secondary(&self) {
        self.cluster.devcluster(&["kill", "node3"]).exits(0);
        self.signal_secondary(Signal::KILL);
    }

    /// Kills node3 so that one write of a batch fails while others are still in flight.
    pub(super) fn kill_secondary_during_writes(&self, guest: &mut Guest) {
        self.cluster.devcluster(&["kill", "node3"]).exits(0);
        let servers = processes_on(&self.cluster, 3);
        guest.write_some();
        servers.into_iter().for_each(|pid| kill_process(pid, Signal::KILL).unwrap());
        guest.write_some();
    }

    pub(super) fn start_node(&self, node: u32) {
        match &self.node_setup {
            Some(setup) => start_node(&self.cluster, node, setup),
            None => drop(self.cluster.devcluster(&["start", &format!("node{node}")]).exits(0)),
        }
        is_online(&self.cluster, node);
    }

    /// Returns the directory of the pool `other`, which all nodes share.
    pub(super) fn other_pool(&self) -> PathBuf {
        self.cluster.dir().join("other")
    }

    /// Returns the files of an instance's disk and of its replicas.
    pub(super) fn volumes(&self, instance: &str) -> Vec<PathBuf> {
        let info = self.cluster.instance(instance);
        let disk = &info.disks[0];
        let find = |(node, uuid): (&String, &String)| {
            let folders = [self.cluster.dir().join(node).join("storage"), self.other_pool()];
            let mut files =
                folders.iter().flat_map(fs::read_dir).flatten().map(|entry| entry.unwrap().path());
            files.find(|file| file.ends_with(format!("{uuid}.raw"))).unwrap()
        };
        let replicas = disk.mirrors.iter().map(|replica| (&replica.node, &replica.uuid));
        [(&info.primary, &disk.uuid)].into_iter().chain(replicas).map(find).collect()
    }

    /// Checks that web1 runs, regains its replica, has every write on each volume, and keeps no stray block node.
    pub(super) fn assert_intact(&self, guest: &mut Guest) {
        has_status(&self.cluster, "web1", "running");
        let expected: &[&str] = if self.is_mirrored() { &["mirror_top", "nbd"] } else { &[] };
        guest.write_until("only a mirror is left", |guest| {
            let mut drivers = guest.other_drivers();
            // A guarded mirror has a root that drops TRIM requests.
            if self.variant == Variant::Guarded {
                drivers.pop_if(|last| last == "throttle");
            }
            // A mirror that started above another node keeps its root.
            drivers == expected || drivers == ["mirror_top", "nbd", "throttle"]
        });
        self.is_redundant();
        guest.write_some();
        guest.drain();
        self.volumes("web1").iter().for_each(|volume| assert_holds(volume, guest.records));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for line in ["job list", "instance info web1"] {
                eprintln!("{}", self.cluster.gnt(line));
            }
            for guest in
                fs::read_dir(self.cluster.node_dir(2).join("state/node/qemu")).into_iter().flatten().flatten()
            {
                eprintln!("QEMU said: {:?}", fs::read_to_string(guest.path().join("qemu.log")));
            }
        }
    }
}
