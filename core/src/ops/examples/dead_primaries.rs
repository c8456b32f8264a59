//! Example clusters in which the primary of a mirrored instance is gone.

use super::{in_sync, instance_name, overrides};
use crate::{
    model::{Cluster, Instance, NodeMode},
    recovery::{Guard, GuardRecord},
};

/// As [`in_sync`], but the instance's primary is marked offline and a command can fence it.
pub fn fenced(name: &str) -> Cluster {
    let mut cluster = in_sync(name);
    let primary = cluster.instances[&instance_name(name)].primary.clone();
    cluster.nodes.get_mut(&primary).expect("it is an example").offline = true;
    cluster.fence_command = Some("/usr/local/sbin/fence".to_owned());
    cluster
}

/// The same, with three master candidates and a write guard on each of the instance's mirrors.
pub fn guarded(name: &str) -> Cluster {
    let mut cluster = fenced(name);
    cluster.nodes.update(|node| node.master_candidate = true);
    record_guards(cluster.instances.get_mut(&instance_name(name)).expect("it is an example"));
    cluster
}

fn record_guards(instance: &mut Instance) {
    let record = GuardRecord { guard: Guard { generation: 0, run: 1 }, released: false };
    instance.disks.iter_mut().flat_map(|disk| &mut disk.mirrors).for_each(|copy| copy.guard = Some(record));
}

/// As [`fenced`], but the primary is lost, and the instance has `on_failure=recover` and write guards.
pub fn lost(name: &str) -> Cluster {
    let mut cluster = fenced(name);
    let instance = cluster.instances.get_mut(&instance_name(name)).expect("it is an example");
    instance.params.be = instance.params.be.under(&overrides("on_failure=recover"));
    record_guards(instance);
    let mode = NodeMode::Lost { since_ms: 1, fenced: false };
    cluster.nodes.get_mut(&instance.primary).expect("it is an example").set_mode(Some(mode));
    cluster
}
