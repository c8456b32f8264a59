//! The optional hardware and resources of guests: disk limits, a TPM, resizing, and dedicated resources.

mod dedicated;
mod disk_limits;
mod resizing;
mod tpm;

use rustix::process::{Signal, kill_process};

use crate::harness::{cluster::Cluster, guests};

/// Returns list fields of an instance, separated by spaces.
#[track_caller]
fn fields(cluster: &Cluster, instance: &str, names: &str) -> String {
    let listed =
        cluster.ok(&format!("instance list --live --no-headers --units m -o {names} {instance}")).stdout;
    Vec::from_iter(listed.split_whitespace()).join(" ")
}

/// Kills all that runs on node2, and starts web1 from its replicas.
pub(crate) fn lose_node2(cluster: &Cluster) {
    cluster.devcluster(&["kill", "node2"]).exits(0);
    guests::processes_on(cluster, 2).into_iter().for_each(|pid| _ = kill_process(pid, Signal::KILL));
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance failover -f --fenced web1");
}
