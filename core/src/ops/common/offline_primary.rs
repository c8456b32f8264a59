//! The evidence that a replica has every acknowledged write, when its primary is offline and cannot be asked.
//!
//! A write guard without a permit is a proof, together with the secondary's word that no write has failed. Without a guard, the
//! secondary can only say that it has served the replica all along, and the job warns that writes may be missing.

use std::collections::BTreeSet;

use super::{
    lookup,
    mirroring::{self, Replica},
};
use crate::{
    calls::{Call, MirrorCall, NodeCall},
    edit::Edit,
    model::{CopyState, Instance, Mirror},
    names::NodeName,
    ops::{CheckInput, Plan, Refusal, ReplicaSource},
};

/// The advice for a replica that its node does not vouch for.
const ADVICE: &str = "the guest may have kept running without it; if it did not, for example because all nodes \
     lost power at once, or if you accept losing the missing writes, use --ignore-consistency";

/// Whether a guest may have written since the last orderly stop. That includes one that a failed start could not stop again.
fn may_have_written(given: CheckInput<'_>, instance: &Instance) -> bool {
    let is_stop = |undo: &Call| {
        matches!(undo, Call::Node(node, NodeCall::GuestStop { instance: uuid, .. })
            if *uuid == instance.uuid && *node == instance.primary)
    };
    given.cluster.copies_follow(instance) && (instance.up || given.undone.iter().any(is_stop))
}

/// Returns why a replica that is recorded as consistent cannot be relied on.
fn doubt(given: CheckInput<'_>, instance: &Instance, replica: &Mirror) -> Option<&'static str> {
    let cluster = given.cluster;
    if cluster.copies_follow(instance) && cluster.is_unconfirmed(instance) {
        return Some("the restored configuration has not been confirmed by the nodes");
    }
    let needs_guard = may_have_written(given, instance) && cluster.wants_guard(instance);
    (needs_guard && instance.guard_of(replica).is_none()).then_some("its mirror has no write guard yet")
}

/// Refuses to continue from replicas for which there can be no proof.
pub(crate) fn check(given: CheckInput<'_>, instance: &Instance, replicas: &[Replica]) -> Result<(), Refusal> {
    for Replica { label, mirror, .. } in replicas {
        if let Some(why) = doubt(given, instance, mirror) {
            return Err(Refusal::wrong_state(format!(
                "the replica of {label} on {} may be missing writes, because {why}: bring {} back, or use it anyway with \
                 --ignore-consistency",
                mirror.node, instance.primary
            )));
        }
    }
    Ok(())
}

/// Returns the call that asks whether replicas have been served to the primary until now. All are on one node.
fn served(instance: &Instance, replicas: &[Replica]) -> Option<Call> {
    let node = &replicas.first()?.mirror.node;
    let call = MirrorCall::Served { copies: mirroring::uuids(replicas), peer: instance.primary.clone() };
    Some(Call::Node(node.clone(), NodeCall::Mirror(call)))
}

/// Returns the call that cuts the primary off and proves the replicas complete, if all have write guards. All are on one node.
fn revoke(instance: &Instance, replicas: &[Replica]) -> Option<Call> {
    let node = &replicas.first()?.mirror.node;
    let mut copies = Vec::new();
    for Replica { mirror, .. } in replicas {
        copies.push((mirror.volume.name, instance.guard_of(mirror)?));
    }
    let call = MirrorCall::Revoke { copies, peer: instance.primary.clone() };
    Some(Call::Node(node.clone(), NodeCall::Mirror(call)))
}

/// Returns the call for the best evidence about replicas on one node, and warns if that is no proof.
fn evidence(
    plan: &mut Plan,
    given: CheckInput<'_>,
    instance: &Instance,
    replicas: &[Replica],
) -> Option<Call> {
    if let Some(call) = revoke(instance, replicas) {
        return Some(call);
    }
    let call = served(instance, replicas)?;
    if let Some(why) = given.cluster.why_unguarded(instance) {
        let Instance { name, primary, .. } = instance;
        plan.warnings.push(format!(
            "writes may be missing: {name} may have continued on {primary} without its replicas, and has no write guard \
             because {why}"
        ));
    }
    Some(call)
}

fn plan_check(plan: Plan, call: Option<Call>, instance: &Instance, replicas: &[Replica]) -> Plan {
    let Some(call) = call else { return plan };
    plan.check_copies(call, mirroring::copy_check(instance, replicas, ReplicaSource::Server, ADVICE))
}

/// Adds a check that changes nothing, so that no node is fenced in vain. A replica that fails it becomes stale.
pub(crate) fn plan_precheck(
    plan: Plan,
    given: CheckInput<'_>,
    instance: &Instance,
    replicas: &[Replica],
) -> Plan {
    if !may_have_written(given, instance) {
        return plan;
    }
    plan_check(plan, served(instance, replicas), instance, replicas)
}

/// Adds the check that follows the fencing of the primary. A replica that fails it becomes stale.
pub(crate) fn plan_rely(
    mut plan: Plan,
    given: CheckInput<'_>,
    instance: &Instance,
    replicas: &[Replica],
) -> Plan {
    if !may_have_written(given, instance) {
        return plan;
    }
    let call = evidence(&mut plan, given, instance, replicas);
    plan_check(plan, call, instance, replicas)
}

/// Commits the instance as `stopped` after its primary was fenced. A later failover trusts the recorded states, so only the
/// replicas that could be promoted now stay consistent.
pub(crate) fn plan_gone(
    mut plan: Plan,
    given: CheckInput<'_>,
    instance: &Instance,
    stopped: Instance,
) -> Plan {
    plan = plan.edit(Edit::InstancePut { instance: Box::new(stopped) });
    let consistent = mirroring::copies(instance, |mirror| mirror.state == CopyState::Consistent);
    if !may_have_written(given, instance) || consistent.is_empty() {
        return plan;
    }
    let nodes: BTreeSet<&NodeName> = consistent.iter().map(|replica| &replica.mirror.node).collect();
    for node in nodes {
        let here = Vec::from_iter(consistent.iter().filter(|replica| replica.mirror.node == *node).cloned());
        let stale = mirroring::set_all(instance, &here, CopyState::Stale);
        let can_vouch =
            lookup::node_online(given.cluster, node).is_ok() && check(given, instance, &here).is_ok();
        let call = if can_vouch { evidence(&mut plan, given, instance, &here) } else { None };
        plan = match call {
            Some(call) => plan.optional(call, stale),
            None => stale.into_iter().fold(plan, Plan::edit),
        };
    }
    plan.edit(Edit::CopiesSettle { instance: instance.name.clone(), mirrors: Default::default() })
}
