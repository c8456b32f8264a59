//! Security groups: their commands and rights on simulated guests, and their enforcement on real tap devices.
//! `netns::firewall` has real guests on several hosts.

mod commands;
mod copies;
mod enforcement;
mod lab;
mod node_failures;
mod packets;
mod random;
mod teams;

use std::process::Command;

use crate::harness::{
    cluster::{Cluster, Output, run},
    tools::not_run,
};

const ADD: &str = "instance add -t file -s 1M -m 64M -o none";

/// Runs `gnt` with a line that has quotes.
#[track_caller]
pub(crate) fn quoted(cluster: &Cluster, line: &str) -> Output {
    run(cluster.gnt_command(&shlex::split(line).unwrap()))
}

/// Returns the shell blocks of a page of the manual.
pub(crate) fn blocks(page: &str) -> Vec<String> {
    let text = std::fs::read_to_string(format!("{}/../docs/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    text.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Bridged,
    Routed,
}

impl Mode {
    /// Returns the parameters of a network's connection.
    pub(crate) fn connection(self) -> &'static str {
        match self {
            Mode::Bridged => "mode=bridged,link=br0",
            Mode::Routed => "mode=routed",
        }
    }

    /// Tells whether the test can go on here. A test of bridged NICs runs under Debian's kernel instead.
    pub(crate) fn can_run(self) -> bool {
        let probe =
            Command::new("unshare").args(["--net", "nft", "add table inet probe { flags owner; }"]).output();
        if !crate::network::may_make_networks() || !probe.is_ok_and(|it| it.status.success()) {
            not_run("the firewall: this needs root, `ip`, `nft`, network namespaces and /dev/net/tun");
            return false;
        }
        self == Mode::Routed || crate::storage_lab::enter("kernel").is_some()
    }
}

/// Starts simulated nodes with the networks `lan` and `dmz`, and the groups `web` and `db`.
fn simulated(nodes: u32) -> Cluster {
    let cluster = Cluster::up(nodes);
    cluster.ok("cluster modify -N link=br0");
    for (name, subnet) in [("lan", "192.0.2.0/24"), ("dmz", "198.51.100.0/24")] {
        cluster.ok(&format!("network add --network {subnet} {name}"));
        cluster.ok(&format!("network connect -N link=br0 {name} default"));
    }
    quoted(&cluster, "firewall add web --rule 'in tcp/80,443 from any' --rule 'out any to any'").exits(0);
    quoted(&cluster, "firewall add db --rule 'in tcp/5432 from group:web' --rule 'out any to any'").exits(0);
    cluster
}

/// Returns the effective groups of an instance's first NIC.
fn groups(cluster: &Cluster, instance: &str) -> String {
    let params = cluster.instance(instance).nics.remove(0).params;
    params.into_iter().find(|it| it.name == "security_groups").map(|it| it.value).unwrap_or_default()
}
