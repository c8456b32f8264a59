//! Hosts with a control and a data network, and a real guest `web1` with `on_failure=recover` that writes numbered blocks.
//! The guest is observed through its process and its console log, so that this works without a master.

use std::{
    fs,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal};

use super::{
    hosts::{CANDIDATES, Hosts, daemon, soon, took},
    network::DATA_NET,
};
use crate::{
    harness::{
        cluster::{Output, wait_until},
        guests::{self, BOOT_LIMIT, process_status},
        tools::{lives, not_run},
    },
    recovery::{boot, is_protected},
};

pub(super) struct Site {
    pub(super) hosts: Hosts,
    uuid: String,
}

impl Site {
    /// Hosts 1 to 3 are master candidates, and host 1 is the master.
    pub(super) fn new(primary: u32, secondary: u32) -> Option<Self> {
        Self::prepared(primary, secondary, |_| {})
    }

    /// The same, with a change before the instance is added.
    pub(super) fn prepared(primary: u32, secondary: u32, prepare: impl FnOnce(&Hosts)) -> Option<Self> {
        let count = primary.max(secondary).max(3);
        let Some(hosts) = Hosts::with_hypervisor(count, 3, "qemu") else {
            not_run("failures of hosts with real guests: this needs root and network namespaces");
            return None;
        };
        let cluster = &hosts.cluster;
        hosts.network.add_data_network();
        prepare(&hosts);
        guests::give_guest(cluster, count);
        cluster.ok("cluster modify --accel tcg -B on_failure=recover");
        for host in 1..=count {
            cluster.ok(&format!("node modify --secondary-ip {DATA_NET}.{host} node{host}"));
        }
        let disks = "--disk 0:size=16M --disk 1:size=64M";
        cluster.ok(&format!(
            "instance add -t mirror -n node{primary}:node{secondary} {disks} -m 96M -o tiny web1"
        ));
        guests::booted(cluster, primary, "web1", 1);
        guests::ask(cluster, "web1", "record on\n", "ACK 3");
        is_protected(cluster, "web1");
        Some(Site { uuid: cluster.instance("web1").uuid, hosts })
    }

    #[track_caller]
    pub(super) fn gnt(&self, line: &str) -> Output {
        self.hosts.gnt(&CANDIDATES, line)
    }

    #[track_caller]
    pub(super) fn shows(&self, line: &str, words: &str) {
        soon(&format!("`{line}` says {words:?}"), || self.gnt(line).stdout.contains(words).then_some(()));
    }

    pub(super) fn isolate(&self, host: u32) {
        self.hosts.network.unplug_data(host);
        self.hosts.network.unplug(host);
    }

    pub(super) fn reconnect(&self, host: u32) {
        self.hosts.network.plug_data(host);
        self.hosts.network.plug(host);
    }

    pub(super) fn power_off(&self, host: u32) {
        self.isolate(host);
        soon("its processes have ended", || {
            self.hosts.signal(host, Signal::KILL);
            self.hosts.network.processes(host).is_empty().then_some(())
        });
    }

    pub(super) fn power_on(&self, host: u32) {
        self.reconnect(host);
        boot(&self.hosts.cluster, host);
        if CANDIDATES.contains(&host) {
            self.control("start", &daemon(host));
        }
    }

    #[track_caller]
    pub(super) fn control(&self, verb: &str, daemon: &str) {
        self.hosts.cluster.devcluster(&[verb, daemon]).exits(0);
    }

    pub(super) fn file(&self, host: u32, name: &str) -> PathBuf {
        self.hosts.cluster.node_dir(host).join("state/node/qemu").join(&self.uuid).join(name)
    }

    /// Returns the guest's process on a host.
    pub(super) fn guest(&self, host: u32) -> Option<Pid> {
        let file = self.file(host, "pid");
        Pid::from_raw(fs::read_to_string(&file).ok()?.trim().parse().ok()?).filter(|_| lives(&file))
    }

    pub(super) fn is_frozen(&self, host: u32) -> bool {
        self.guest(host).is_some_and(|pid| process_status(pid, "State").starts_with('T'))
    }

    /// Returns the blocks that the last guest on a host has acknowledged.
    pub(super) fn acknowledged(&self, host: u32) -> Vec<u64> {
        let log = fs::read(self.file(host, "console.log")).unwrap_or_default();
        let number = |line: &str| line.strip_suffix('\n')?.rsplit_once("ACK ")?.1.trim().parse().ok();
        String::from_utf8_lossy(&log).split_inclusive('\n').filter_map(number).collect()
    }

    pub(super) fn last_ack(&self, host: u32) -> u64 {
        self.acknowledged(host).pop().unwrap_or(0)
    }

    #[track_caller]
    pub(super) fn keeps_writing(&self, host: u32) {
        let before = self.last_ack(host);
        assert!(wait_until(BOOT_LIMIT, || self.last_ack(host) > before + 3), "no write after {before}");
    }

    #[track_caller]
    pub(super) fn writes_for(&self, host: u32, time: Duration) {
        let since = Instant::now();
        while since.elapsed() < time {
            self.keeps_writing(host);
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// Waits for the guest on its new host. The old one must have stopped by then, and none of its writes may be missing.
    #[track_caller]
    pub(super) fn is_recovered(&self, old: u32, new: u32, since: Instant) {
        soon("the guest is started", || self.guest(new));
        took("from the failure to the new guest's start", since);
        assert!(self.guest(old).is_none() || self.is_frozen(old), "two guests run");
        let promised = self.last_ack(old);
        self.keeps_writing(new);
        let found = self.acknowledged(new)[0] - 1;
        assert!(
            promised >= 3 && found >= promised,
            "{promised} blocks were acknowledged, and {found} are there"
        );
        assert_eq!(self.last_ack(old), promised);
    }

    /// Checks that the same process still runs the guest, and that no recovery was even submitted.
    #[track_caller]
    pub(super) fn is_untouched(&self, host: u32, process: Option<Pid>) {
        self.keeps_writing(host);
        self.settle();
        assert_eq!(self.guest(host), process);
        self.gnt("job list").exits(0).does_not_say("NODE_RECOVER").does_not_say("INSTANCE_FAILOVER");
    }

    /// Waits until there is one master, and one guest whose replicas are in sync.
    #[track_caller]
    pub(super) fn settle(&self) {
        self.hosts.master(&CANDIDATES);
        is_protected(&self.hosts.cluster, "web1");
        soon("there is one guest", || (guests::machines(&self.hosts.cluster) == 1).then_some(()));
    }

    /// Stops the guest, and compares its disks with their replicas and with what it has acknowledged.
    #[track_caller]
    pub(super) fn finish(self, host: u32) {
        self.settle();
        self.keeps_writing(host);
        let promised = self.last_ack(host);
        self.gnt("instance shutdown web1").exits(0);
        guests::copies_are_identical(&self.hosts.cluster, "web1");
        assert!(guests::records(&self.hosts.cluster, "web1") >= promised);
    }
}
