//! The failover of an automatic recovery. It obtains proof that the old guest cannot write, and commits the new primary. The
//! start is a follow-up job, so no failure leads back to the old primary.

use super::InstanceFailover;
use crate::{
    calls::{Call, HostCall, MirrorCall, NodeCall},
    edit::Edit,
    model::{Cluster, Instance},
    names::NodeName,
    ops::{
        CheckInput, Condition, Plan, Refusal, ReplicaSource,
        common::{
            lookup,
            mirroring::{self, Replica},
            plan_parts,
        },
        instance::start::InstanceStart,
    },
    recovery::{self, RECOVERIES_MAX},
};

const ADVICE: &str =
    "bring the old primary back, or accept the loss with gnt-instance failover --ignore-consistency";

impl InstanceFailover {
    /// Returns the failover that recovers an instance from its lost primary.
    pub fn recovery(instance: &Instance) -> Self {
        InstanceFailover {
            recover_generation: Some(instance.generation),
            ..InstanceFailover::new(instance.name.clone())
        }
    }
}

/// Checks that the instance may be recovered now, and returns the condition of the commit.
pub(crate) fn check(
    op: &InstanceFailover,
    given: CheckInput<'_>,
    instance: &Instance,
) -> Result<Condition, Refusal> {
    let cluster = given.cluster;
    let primary = &instance.primary;
    if op.fenced || op.ignore_consistency {
        return Err(Refusal::invalid(
            "an automatic recovery takes neither fenced nor ignore_consistency".to_owned(),
        ));
    }
    if !instance.up || op.recover_generation != Some(instance.generation) || !cluster.wants_recovery(instance)
    {
        return Err(Refusal::conflict(
            "the automatic recovery is no longer wanted: the instance has changed".to_owned(),
        ));
    }
    let since_ms = lookup::lost_since_ms(cluster, primary)?;
    recovery::check_proof(cluster, instance).map_err(Refusal::wrong_state)?;
    recovery::check_rate(instance, given.context.now_ms).map_err(Refusal::wrong_state)?;
    // A failed move may have left a guest on its target. The plan stops it there if that node is online.
    for undo in given.undone {
        if let Some(target) = undo.node()
            && plan_parts::guest_start(cluster, instance, false).unsafe_after(undo)
        {
            refuse_unfenced(cluster, target)?;
        }
    }
    if instance.needs_node_fence() {
        refuse_unfenced(cluster, primary)?;
    }
    Ok(Condition::StillLost { node: primary.clone(), since_ms })
}

/// Refuses if a guest on this node can neither be stopped nor is known to be dead.
fn refuse_unfenced(cluster: &Cluster, name: &NodeName) -> Result<(), Refusal> {
    let Some(node) = cluster.nodes.get(name) else { return Ok(()) };
    if node.offline && !node.is_fenced() {
        return Err(Refusal::wrong_state(format!("its guest may still run on {name}, which is not fenced")));
    }
    Ok(())
}

/// Adds the proof, the edit and the start. `promoted` are the replicas that become the disks.
pub(crate) fn plan(
    plan: Plan,
    given: CheckInput<'_>,
    before: &Instance,
    after: &Instance,
    promoted: &[Replica],
) -> Plan {
    let mut plan = plan_parts::plan_elsewhere(plan, given, before);
    if given.cluster.copies_follow(before) {
        let guards =
            promoted.iter().filter_map(|it| Some((it.mirror.volume.name, before.guard_of(&it.mirror)?)));
        let revoke = MirrorCall::Revoke { copies: guards.collect(), peer: before.primary.clone() };
        let check = mirroring::copy_check(before, promoted, ReplicaSource::Server, ADVICE);
        plan = plan
            .check_copies(Call::Node(after.primary.clone(), NodeCall::Mirror(revoke)), check)
            .harmless(plan_parts::host(HostCall::AwaitFreeze { node: before.primary.clone() }));
    }
    let mut recovered = mirroring::stopped(given.cluster, before, after);
    recovered.recovered_ms.insert(0, given.context.now_ms);
    recovered.recovered_ms.truncate(RECOVERIES_MAX);
    let start = InstanceStart {
        restart_generation: Some(after.generation),
        ..InstanceStart::new(after.name.clone())
    };
    plan.edit(Edit::InstancePut { instance: Box::new(recovered) }).then(start)
}
