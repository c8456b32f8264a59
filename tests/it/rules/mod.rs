//! The hook rules R, E, W, B and X10 of `docs/hooks/rules.md`, each shown on real daemons. (D and the rest of X are shown where scripts are run, in hooksrv.)
//!
//! The operation is mostly `instance modify` of a mirrored instance: its set is master, primary and secondary, and it asks nothing
//! of the nodes themselves, so that what is seen comes from hooks alone.

mod approval;
mod deferral;
mod denials;
mod effects;
mod environment;
mod graded;
mod guards;
mod many_nodes;
mod office;
mod operation_file;
mod post;
mod reach;
mod redelivery;
mod restart;

use crate::harness::cluster::{Cluster, Output};

/// node1 to node3 and web1 on node2 with node3 as secondary, down.
fn cluster_with_web1() -> Cluster {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 16M -m 64M -p 1 -o none --no-start web1");
    cluster
}

const PRE: &str = "instance-modify-pre.d";
const POST: &str = "instance-modify-post.d";

/// Changes web1's memory; the set is node1, node2, node3.
#[track_caller]
fn modify(cluster: &Cluster, memory: u64) -> Output {
    cluster.gnt(&format!("instance modify -m {memory} web1"))
}

/// A script that says that it runs, then waits until the gate is opened.
fn waiting_script(cluster: &Cluster, mark: &str) -> String {
    let dir = cluster.dir().display();
    format!(": > '{dir}/{mark}.runs'; while [ ! -e '{dir}/{mark}.gate' ]; do sleep 0.02; done")
}

/// Waits until the script of [`waiting_script`] runs.
#[track_caller]
fn runs(cluster: &Cluster, mark: &str) {
    let path = cluster.dir().join(format!("{mark}.runs"));
    crate::harness::cluster::wait_for("the script runs", || path.exists());
}

/// Lets the scripts of [`waiting_script`] end.
fn open_gate(cluster: &Cluster, mark: &str) {
    std::fs::write(cluster.dir().join(format!("{mark}.gate")), "").unwrap();
}

/// Returns the lines of a file in the cluster's directory; none if it is missing.
fn lines(cluster: &Cluster, name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(cluster.dir().join(name)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}
