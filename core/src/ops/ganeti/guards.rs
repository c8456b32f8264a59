//! The rules that every operation on an instance obeys during a move from Ganeti.

use uuid::Uuid;

use crate::{
    calls::{Call, GanetiCall, NodeCall},
    model::{Cluster, Instance, Tracked},
    ops::{InstanceShutdown, Operation, Plan, Refusal, Row},
};

/// Whether Ganeti has yet to take an instance offline after a live import.
pub(super) fn is_retiring(cluster: &Cluster, instance: Uuid) -> bool {
    cluster.cleanups.values().any(|it| matches!(&it.call, Call::Node(_, NodeCall::Ganeti(GanetiCall::Retire { record, .. })) if record.uuid == instance))
}

/// Refuses to work on a guest that Ganeti could still start, or to give out a name or an address that Ganeti uses.
pub(in crate::ops) fn check(
    cluster: &Cluster,
    row: &Row,
    before: Option<&Instance>,
    plan: &Plan,
) -> Result<(), Refusal> {
    if cluster.transition.is_none() {
        return Ok(());
    }
    if before.is_some_and(|it| is_retiring(cluster, it.uuid))
        && !plan.steps.is_empty()
        && row.op_id != InstanceShutdown::ROW.op_id
    {
        return Err(Refusal::wrong_state("it is not offline in Ganeti yet: the master keeps trying, and gnt cluster verify shows the error".to_owned()));
    }
    let Some(after) = plan.claim() else { return Ok(()) };
    for other in cluster.in_ganeti().filter(|other| other.record.uuid != after.uuid) {
        let old = before.map(|before| shared(before, other)).unwrap_or_default();
        if let Some(new) = shared(after, other).iter().find(|it| !old.contains(it)) {
            return Err(Refusal::in_use(format!(
                "the {new} is reserved for the Ganeti instance {}; if that is gone, run gnt import ganeti cluster",
                other.record.name
            )));
        }
    }
    Ok(())
}

/// Lists the name and the addresses that an instance has in common with one of Ganeti.
pub(super) fn shared(instance: &Instance, other: &Tracked) -> Vec<String> {
    let name = (instance.name == other.record.name).then(|| format!("name {}", instance.name));
    let macs = instance
        .nics
        .iter()
        .filter(|nic| other.macs.contains(&nic.mac))
        .map(|nic| format!("MAC address {}", nic.mac));
    let ips = instance
        .nics
        .iter()
        .filter_map(|nic| nic.ip)
        .filter(|ip| other.ips.contains(ip))
        .map(|ip| format!("address {ip}"));
    name.into_iter().chain(macs).chain(ips).collect()
}

/// Refuses an instance of Ganeti whose name or addresses another one has in Muster.
pub(super) fn check_unique(cluster: &Cluster, tracked: &Tracked) -> Result<(), Refusal> {
    let mut others = cluster.instances.values().filter(|it| it.uuid != tracked.record.uuid);
    let conflict = others.find_map(|it| {
        Some(format!("instance {} already has the {}", it.name, shared(it, tracked).first()?))
    });
    conflict.map(Refusal::in_use).map_or(Ok(()), Err)
}
