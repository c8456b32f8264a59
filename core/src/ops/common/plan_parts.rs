//! Building blocks of plans: guest and disk calls, the effect of a running guest on its replicas, and the assignment of
//! generated UUIDs.

use uuid::Uuid;

use super::{allocation, hooks, lookup};
use crate::{
    calls::{BackupCall, Call, CopyEndpoint, HostCall, HotplugChange, MasterCall, NodeCall},
    devices::VolumeRef,
    disk_template::Reach,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance, Mirror, Node},
    names::{InstanceName, NodeName},
    ops::{CheckInput, HookNodes, Plan, Refusal, SHUTDOWN_TIMEOUT_S_MAX},
    spec::GuestSpec,
};

/// Position of the uuid of a new instance, node, client or export.
pub(crate) const OBJECT: usize = 0;
/// Position of the first UUID for new volumes and devices; the others follow it.
pub(crate) const FILES: usize = 1;

/// How long a guest may take to shut down cleanly where the operator gives no limit.
pub(crate) const SHUTDOWN_TIMEOUT_MS: u64 = 120_000;

/// How long an NFSv4 server may keep the locks of a dead client: twice the usual lease of 90 s, because a server looks for
/// expired leases only once in each lease period.
const LOCK_WAIT_MS: u64 = 180_000;

/// At most this many copies of one disk, so that one can be added before the other is removed.
pub(crate) const COPIES_MAX: usize = 2;

/// The first DISK_ID of an instance.
pub(crate) const MIRROR_ID_FIRST: u32 = 1;

/// A node's master daemon is a master candidate's, reached at the node's address.
pub(crate) fn candidate_add(node: &Node) -> Call {
    let (name, uuid, address) = (node.name.clone(), node.uuid, node.primary_ip);
    Call::Master(MasterCall::CandidateAdd { node: name, uuid, address })
}

/// A node's master daemon has no part in the configuration any more.
pub(crate) fn candidate_remove(node: &Node) -> Call {
    Call::Master(MasterCall::CandidateRemove { node: node.name.clone(), uuid: node.uuid })
}

/// Returns the job's UUID at a position.
pub(crate) fn fresh_uuid(given: CheckInput<'_>, position: usize) -> Uuid {
    given.context.uuid(position)
}

/// An instance whose primary can be worked with, or a refusal.
pub(crate) fn instance_reachable<'a>(
    cluster: &'a Cluster,
    name: &InstanceName,
) -> Result<&'a Instance, Refusal> {
    let found = lookup::instance(cluster, name)?;
    lookup::node_with_disks(cluster, &found.primary)
        .map_err(|why| why.reworded(format!("the primary node of {name} is unavailable: {why}")))?;
    Ok(found)
}

/// Refuses what can't be done while the guest runs.
pub(crate) fn refuse_up(instance: &Instance) -> Result<(), Refusal> {
    if instance.up {
        return Err(Refusal::wrong_state(format!("instance {} is up: shut it down first", instance.name)));
    }
    Ok(())
}

/// Returns the limit of a clean shutdown: the requested one, or the default.
pub(crate) fn shutdown_timeout_ms(requested_s: Option<u32>) -> u64 {
    requested_s.map_or(SHUTDOWN_TIMEOUT_MS, |seconds| u64::from(seconds) * 1000)
}

pub(crate) fn check_shutdown_timeout(requested_s: Option<u32>) -> Result<(), Refusal> {
    match requested_s {
        Some(seconds) if seconds > SHUTDOWN_TIMEOUT_S_MAX => Err(Refusal::invalid(format!(
            "the shutdown timeout must be at most {SHUTDOWN_TIMEOUT_S_MAX} seconds, not {seconds}"
        ))),
        Some(_) | None => Ok(()),
    }
}

/// M P S in both phases.
pub(crate) fn instance_nodes(given: CheckInput<'_>, instance: &Instance) -> HookNodes {
    HookNodes::both(hooks::master_primary_secondaries(given.cluster, instance))
}

/// M P S and one node more, in both phases.
pub(crate) fn instance_nodes_and(given: CheckInput<'_>, instance: &Instance, more: &NodeName) -> HookNodes {
    let mut nodes = hooks::master_primary_secondaries(given.cluster, instance);
    nodes.push(more.clone());
    HookNodes::both(nodes)
}

/// Starts an instance's guest on its primary.
pub(crate) fn guest_start(cluster: &Cluster, instance: &Instance, force: bool) -> Call {
    let guest = Box::new(GuestSpec::of(cluster, instance));
    Call::Node(
        instance.primary.clone(),
        NodeCall::GuestStart { guest, force, paused: false, lock_wait_ms: 0 },
    )
}

/// Returns how long a start waits for the locks on an instance's disks. Only a primary that is offline may still hold them,
/// or one from which the instance was recovered.
pub(crate) fn lock_wait_ms(cluster: &Cluster, before: &Instance) -> u64 {
    let is_gone = lookup::node_online(cluster, &before.primary).is_err() || !before.recovered_ms.is_empty();
    if is_gone && before.shared_volumes().next().is_some() { LOCK_WAIT_MS } else { 0 }
}

/// Changes the devices of an instance's guest.
pub(crate) fn hotplug(instance: &Instance, change: HotplugChange) -> Call {
    let call = NodeCall::Hotplug { instance: instance.uuid, name: instance.name.clone(), change };
    Call::Node(instance.primary.clone(), call)
}

/// Stops an instance's guest on its primary.
pub(crate) fn guest_stop(instance: &Instance, timeout_ms: u64) -> Call {
    let (uuid, name) = (instance.uuid, instance.name.clone());
    Call::Node(
        instance.primary.clone(),
        NodeCall::GuestStop { instance: uuid, name, timeout_ms, never_forces: false },
    )
}

/// Sees to it that the guest runs nowhere else before it is started: an undo that failed may have left it running.
/// A node marked offline is taken to be down.
pub(crate) fn plan_elsewhere(plan: Plan, given: CheckInput<'_>, instance: &Instance) -> Plan {
    let left = given.undone.iter().filter(|undo| {
        let node = undo.node().and_then(|name| given.cluster.nodes.get(name));
        node.is_some_and(|node| !node.offline)
            && guest_start(given.cluster, instance, false).unsafe_after(undo)
    });
    left.fold(plan, |plan, undo| plan.harmless(undo.clone()))
}

/// Makes sure that no guest runs, and starts it again on the way back where one is wanted.
pub(crate) fn plan_stop(mut plan: Plan, cluster: &Cluster, instance: &Instance, timeout_ms: u64) -> Plan {
    let stop = guest_stop(instance, timeout_ms);
    // At any other limit, the node warns if it has to force the guest off.
    if instance.up && timeout_ms == 0 {
        plan.notes.push(format!("{} is forced off, because the shutdown timeout is 0", instance.name));
    }
    if instance.up {
        plan.step(stop, guest_start(cluster, instance, false))
    } else {
        // Stopping what is down is fine; a guest that nobody wants up is not started again.
        plan.harmless(stop)
    }
}

/// Like [`plan_stop`] for an instance that is up, but the step fails instead of forcing the guest off.
pub(crate) fn plan_clean_stop(plan: Plan, cluster: &Cluster, instance: &Instance, timeout_ms: u64) -> Plan {
    let (uuid, name) = (instance.uuid, instance.name.clone());
    let stop = NodeCall::GuestStop { instance: uuid, name, timeout_ms, never_forces: true };
    plan.step(Call::Node(instance.primary.clone(), stop), guest_start(cluster, instance, false))
}

/// Copies an image from a node to a node.
pub(crate) fn copy(from: (&NodeName, CopyEndpoint), to: (&NodeName, CopyEndpoint)) -> Call {
    Call::Master(MasterCall::CopyImage {
        from_node: from.0.clone(),
        from: from.1,
        to_node: to.0.clone(),
        to: to.1,
    })
}

/// A new copy that does not hold the disk's data, with the instance's next DISK_ID.
pub(crate) fn new_mirror(
    instance: &mut Instance,
    node: &NodeName,
    volume: VolumeRef,
    state: CopyState,
) -> Mirror {
    let id = instance.next_mirror_id;
    instance.next_mirror_id += 1;
    Mirror { id, node: node.clone(), volume, state, guard: None }
}

/// The one secondary of an instance, where it has one.
pub(crate) fn secondary(instance: &Instance) -> Option<NodeName> {
    instance.secondaries().into_iter().next()
}

/// The node on which an instance goes on with its disks as they are: its secondary, or the named one where any will do.
pub(crate) fn next_primary(
    cluster: &Cluster,
    instance: &Instance,
    named: Option<&NodeName>,
) -> Result<NodeName, Refusal> {
    let (name, primary) = (&instance.name, &instance.primary);
    match (instance.template.reach(), named) {
        (Reach::Primary, _) => {
            let template = instance.template.as_str();
            Err(Refusal::wrong_state(format!(
                "the disks of {name} are not mirrored (template {template}) and exist only on {primary}: add a mirror first, or \
                 copy them elsewhere with gnt-instance move -n NODE, or migrate --copy-disks"
            )))
        }
        (Reach::Secondary, named) => {
            let secondary = secondary(instance).ok_or_else(|| {
                Refusal::wrong_state(format!("{name} has no secondary node: add a mirror first"))
            })?;
            match named {
                Some(node) if *node != secondary => Err(Refusal::invalid(format!(
                    "the replicas of {name} are on {secondary}, not on {node}: gnt-instance replace-disks -n {node} \
                     moves them there"
                ))),
                Some(_) | None => Ok(secondary),
            }
        }
        (Reach::AnyNode, None) => Err(Refusal::invalid(format!(
            "{name} has no secondary node and can run on any node: specify one with -n NODE"
        ))),
        (Reach::AnyNode, Some(node)) if node == primary => {
            Err(Refusal::wrong_state(format!("{name} is already on node {node}")))
        }
        (Reach::AnyNode, Some(node)) => {
            lookup::allocatable(cluster, lookup::node_with_disks(cluster, node)?)?;
            allocation::node_for(cluster, instance, node)?;
            Ok(node.clone())
        }
    }
}

/// Checks that a node may take over as an instance's primary. A drained node may only do so from an offline one, because the
/// instance would otherwise stay down; the result is then the warning for the job.
pub(crate) fn may_take_over(
    cluster: &Cluster,
    instance: &Instance,
    node: &NodeName,
) -> Result<Option<String>, Refusal> {
    let (name, primary) = (&instance.name, &instance.primary);
    if !lookup::node(cluster, primary)?.offline {
        return lookup::node_not_drained(cluster, node).map(|_| None);
    }
    let is_drained = lookup::node_with_disks(cluster, node)?.drained;
    Ok(is_drained
        .then(|| format!("node {node} is drained, but receives {name} because {primary} is offline")))
}

/// The locks of an operation that takes an instance to another node, where one is named.
pub(crate) fn lock_next_primary(locks: Locks, named: Option<&NodeName>) -> Locks {
    match named {
        Some(node) => locks.shared(LockName::Node(node)).shared(LockName::InstanceNetworks),
        // A node with copies can't be removed, so it needs no lock.
        None => locks,
    }
}

pub(crate) fn host(call: HostCall) -> Call {
    Call::Master(MasterCall::Host(call))
}

pub(crate) fn backup(node: &NodeName, call: BackupCall) -> Call {
    Call::Node(node.clone(), NodeCall::Backup(call))
}
