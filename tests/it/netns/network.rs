//! Hosts as network namespaces: each has one or two interfaces, at a switch that is a namespace, too.
//!
//! Nothing here has a name or a file. A namespace lasts as long as its keeper, which ends with the test however that ends, and
//! what runs in it.

use std::fs;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use rustix::{
    process::Pid,
    thread::{LinkNameSpaceType, move_into_link_name_space},
};

use crate::harness::cluster::{run, wrapped};

/// First three numbers of the hosts' addresses; no other cluster has them, since each has a network of its own.
pub(super) const NET: &str = "10.64.0";

/// The same for the data network, if there is one.
pub(super) const DATA_NET: &str = "10.64.1";
/// The hardware address of nobody: what is sent there is lost without a word.
const NOBODY: &str = "02:00:00:00:00:ff";

struct Namespace {
    keeper: Child,
}

impl Namespace {
    fn new() -> Option<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; exec cat"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut keeper = command.spawn().ok()?;
        // It says something as soon as it is in there.
        let is_there = keeper.stdout.as_mut().unwrap().read_exact(&mut [0]).is_ok();
        let namespace = Namespace { keeper };
        is_there.then_some(namespace)
    }

    fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/ns/net", self.keeper.id()))
    }

    /// Runs `ip` in there with these commands, one a line.
    fn try_ip(&self, commands: &str) -> Option<Output> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path().display())).args(["ip", "-batch", "-"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().ok()?;
        child.stdin.take().unwrap().write_all(commands.as_bytes()).ok()?;
        child.wait_with_output().ok()
    }

    #[track_caller]
    fn ip(&self, commands: &str) {
        let output = self.try_ip(commands).unwrap();
        assert!(output.status.success(), "{commands}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // Without stdin it ends by itself, too.
        let _ = self.keeper.kill();
        let _ = self.keeper.wait();
    }
}

/// A switch with hosts 1 to N.
pub(super) struct Network {
    switch: Namespace,
    hosts: Vec<Namespace>,
}

pub(super) fn hardware_address(host: u32) -> String {
    format!("02:00:00:00:00:{host:02x}")
}

impl Network {
    /// `None` where this machine makes no network namespaces, or no switches.
    pub(super) fn new(hosts: u32) -> Option<Self> {
        let switch = Namespace::new()?;
        let made = switch.try_ip("link add br0 type bridge\nlink set br0 up\n")?;
        made.status.success().then_some(())?;
        let mut network = Network { switch, hosts: Vec::new() };
        for number in 1..=hosts {
            let host = Namespace::new()?;
            network.switch.ip(&format!(
                "link add h{number} type veth peer name eth0 netns {}\nlink set h{number} master br0 up\n",
                host.keeper.id()
            ));
            host.ip(&format!(
                "link set lo up\nlink set eth0 address {}\naddr add {NET}.{number}/24 dev eth0\nlink set eth0 up\n",
                hardware_address(number)
            ));
            network.hosts.push(host);
        }
        Some(network)
    }

    fn host(&self, host: u32) -> &Namespace {
        &self.hosts[usize::try_from(host).unwrap() - 1]
    }

    /// The namespace of a host.
    pub(super) fn path(&self, host: u32) -> PathBuf {
        self.host(host).path()
    }

    /// What runs on a host, without what keeps the host.
    pub(super) fn processes(&self, host: u32) -> Vec<Pid> {
        let keeper = self.host(host).keeper.id().cast_signed();
        let namespace = fs::read_link(self.path(host)).unwrap();
        let pids =
            fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let runs_there =
            |pid: &i32| fs::read_link(format!("/proc/{pid}/ns/net")).is_ok_and(|its| its == namespace);
        pids.filter(|pid| *pid != keeper).filter(runs_there).filter_map(Pid::from_raw).collect()
    }

    /// Whether a host has an address.
    pub(super) fn has_address(&self, host: u32, address: &str) -> bool {
        let shown = self.host(host).try_ip(&format!("addr show to {address}\n")).unwrap();
        assert!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
        !shown.stdout.is_empty()
    }

    pub(super) fn add_address(&self, host: u32, address: &str) {
        self.host(host).ip(&format!("addr add {address}/32 dev eth0\n"));
    }

    pub(super) fn remove_address(&self, host: u32, address: &str) {
        self.host(host).ip(&format!("addr del {address}/32 dev eth0\n"));
    }

    /// The hardware address that a host has in mind for an address.
    pub(super) fn neighbour(&self, host: u32, address: &str) -> Option<String> {
        let shown = self.host(host).try_ip(&format!("neigh show to {address}\n"))?;
        let text = String::from_utf8(shown.stdout).ok()?;
        text.split_whitespace().skip_while(|word| *word != "lladdr").nth(1).map(str::to_owned)
    }

    /// Has a host believe that nobody has an address.
    pub(super) fn mislead(&self, host: u32, address: &str) {
        self.host(host).ip(&format!("neigh replace {address} lladdr {NOBODY} dev eth0 nud stale\n"));
    }

    /// Runs a command on a host.
    pub(super) fn on_host(&self, host: u32, command: &Command) -> Command {
        let mut there = Command::new("nsenter");
        there.arg(format!("--net={}", self.path(host).display()));
        wrapped(there, command)
    }

    /// Runs a shell script on a host, and returns its output.
    #[track_caller]
    pub(super) fn sh(&self, host: u32, script: &str) -> String {
        run(self.on_host(host, Command::new("sh").args(["-ec", script]))).exits(0).stdout
    }

    /// Calls a function on a host. The sockets that it makes stay there.
    pub(super) fn within<T: Send>(&self, host: u32, work: impl FnOnce() -> T + Send) -> T {
        let namespace = fs::File::open(self.path(host)).unwrap();
        let enter = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            work()
        };
        std::thread::scope(|scope| scope.spawn(enter).join().unwrap())
    }

    /// Gives a host another network device, which leads nowhere.
    pub(super) fn add_device(&self, host: u32, name: &str) {
        self.host(host).ip(&format!("link add {name} type bridge\nlink set {name} up\n"));
    }

    /// Gives every host a second interface, on a bridge of its own.
    pub(super) fn add_data_network(&self) {
        self.switch.ip("link add br1 type bridge\nlink set br1 up\n");
        for (number, host) in (1..).zip(&self.hosts) {
            self.switch.ip(&format!(
                "link add d{number} type veth peer name eth1 netns {}\nlink set d{number} master br1 up\n",
                host.keeper.id()
            ));
            host.ip(&format!("addr add {DATA_NET}.{number}/24 dev eth1\nlink set eth1 up\n"));
        }
    }

    pub(super) fn unplug_data(&self, host: u32) {
        self.switch.ip(&format!("link set d{host} down\n"));
    }

    pub(super) fn plug_data(&self, host: u32) {
        self.switch.ip(&format!("link set d{host} up\n"));
    }

    /// Returns the bytes that a host has sent and received on the data network, with all headers.
    pub(super) fn data_bytes(&self, host: u32) -> u64 {
        let table = fs::read_to_string(format!("/proc/{}/net/dev", self.host(host).keeper.id())).unwrap();
        let counters: Vec<&str> = table.split_once("eth1:").unwrap().1.split_whitespace().collect();
        [counters[0], counters[8]].iter().map(|bytes| bytes.parse::<u64>().unwrap()).sum()
    }

    /// Pulls a host's cable: nobody reaches it, and it notices.
    pub(super) fn unplug(&self, host: u32) {
        self.switch.ip(&format!("link set h{host} down\n"));
    }

    pub(super) fn plug(&self, host: u32) {
        self.switch.ip(&format!("link set h{host} up\n"));
    }

    /// Loses all that hosts of one side send to the other. Neither can tell this from silence.
    pub(super) fn lose(&self, from: &[u32], to: &[u32]) {
        self.direct(from, to, |_| NOBODY.to_owned());
    }

    /// [`Network::lose`] in both directions.
    pub(super) fn cut(&self, one: &[u32], other: &[u32]) {
        self.lose(one, other);
        self.lose(other, one);
    }

    pub(super) fn heal(&self, one: &[u32], other: &[u32]) {
        self.direct(one, other, hardware_address);
        self.direct(other, one, hardware_address);
    }

    /// Says where the hosts in `from` send what is for those in `to`.
    fn direct(&self, from: &[u32], to: &[u32], address: impl Fn(u32) -> String) {
        for host in from {
            let lines = to.iter().filter(|to| *to != host).map(|to| {
                format!("neigh replace {NET}.{to} lladdr {} dev eth0 nud permanent\n", address(*to))
            });
            self.host(*host).ip(&lines.collect::<String>());
        }
    }
}
