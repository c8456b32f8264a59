//! Fencing: ensures that a guest no longer runs on its primary node, when it leaves that node or the node cannot be
//! contacted.

use std::net::IpAddr;

use crate::{
    calls::{Call, MasterCall, VolumeCall},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{
        Plan, Refusal,
        common::{lookup, volumes},
    },
    recovery,
};

/// Instances that a message names.
const NAMED_MAX: usize = 5;

/// The means of ensuring that the guest no longer runs on its old primary node.
#[derive(Debug)]
pub(crate) enum OldPrimary {
    /// Its node stops it.
    Stops,
    /// The site's command is asked.
    Fence { address: IpAddr, command: String },
    /// The operator says so, or the storage will cut it off.
    Gone,
}

/// A guest must never run twice: a node that can't be asked must be known to be off. `fenced` is the operator's word for that.
pub(crate) fn check_old_primary(
    cluster: &Cluster,
    instance: &Instance,
    fenced: bool,
) -> Result<OldPrimary, Refusal> {
    let node = lookup::node(cluster, &instance.primary)?;
    if !node.offline {
        return Ok(OldPrimary::Stops);
    }
    if fenced || node.is_fenced() || !cluster.hypervisor.writes_to_disks() {
        return Ok(OldPrimary::Gone);
    }
    match &cluster.fence_command {
        Some(command) => Ok(OldPrimary::Fence { address: node.primary_ip, command: command.clone() }),
        None if instance.is_fenced_by_storage() => Ok(OldPrimary::Gone),
        None => Err(Refusal::node_unavailable(format!(
            "node {} is marked offline, and its guests may still be running: set a fence command (gnt-cluster modify \
             --fence-command), or make sure that the node is powered off and pass --fenced",
            instance.primary
        ))),
    }
}

/// What somebody does for the guests of a node whose host may be down; `None` where none is to run there.
pub fn lost_host_steps(cluster: &Cluster, node: &NodeName) -> Option<String> {
    let there =
        cluster.primaries_on(node).filter(|instance| instance.up && !recovery::is_covered(cluster, instance));
    let there: Vec<&str> = there.map(|instance| instance.name.as_str()).collect();
    let steps = steps_for_guests(node.as_str(), &there, cluster.fence_command.is_some())?;
    let recovers = cluster.primaries_on(node).any(|instance| recovery::is_covered(cluster, instance));
    Some(if recovers { format!("{}; {steps}", recovery::WAIT_ADVICE) } else { steps })
}

/// The same for these guests.
pub fn steps_for_guests(node: &str, there: &[&str], has_fence_command: bool) -> Option<String> {
    let (named, rest) = there.split_at(there.len().min(NAMED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    let fenced = if has_fence_command { "" } else { "--fenced " };
    (!there.is_empty()).then(|| {
        format!(
            "it is the primary node of {}{more}. If its host will be down for long, make sure that it stays off, \
             and start its instances elsewhere: gnt-node modify --offline yes {node}; gnt-node evacuate -p {fenced}{node}",
            named.join(", ")
        )
    })
}

/// Asks the site's command.
pub(crate) fn plan_fence(plan: Plan, instance: &Instance, address: IpAddr, command: &str) -> Plan {
    let (node, command) = (instance.primary.clone(), command.to_owned());
    let call = Call::Master(MasterCall::Fence { node, address, command });
    // Then the disks are safe without it, and it only frees the guest's addresses.
    if instance.is_fenced_by_storage() { plan.optional(call, Vec::new()) } else { plan.harmless(call) }
}

/// Returns the call by which the storage cuts off the guest on an offline primary, if it has volumes that can be fenced.
/// It goes to the `preferred` node, or to another that reaches their pools.
pub(crate) fn storage_fence(
    cluster: &Cluster,
    instance: &Instance,
    preferred: &NodeName,
) -> Result<Option<Call>, Refusal> {
    let volumes = Vec::from_iter(instance.shared_volumes().filter(|it| it.kind().fences).cloned());
    if volumes.is_empty() || !lookup::node(cluster, &instance.primary)?.offline {
        return Ok(None);
    }
    let pools = || volumes.iter().filter_map(|volume| cluster.pools.get(&volume.pool));
    let is_able = |name: &&NodeName| {
        lookup::node_with_disks(cluster, name)
            .is_ok_and(|node| pools().all(|pool| pool.is_reached_by(node.group)))
    };
    let node = std::iter::once(preferred).chain(cluster.nodes.keys()).find(is_able).ok_or_else(|| {
        Refusal::node_unavailable(format!(
            "no online node reaches the storage of {} to blocklist its old guest",
            instance.name
        ))
    })?;
    Ok(Some(volumes::call(node, VolumeCall::Fence { node: instance.primary.clone(), volumes })))
}
