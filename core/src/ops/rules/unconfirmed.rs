//! The rule that no plan acts on an instance of a restored configuration before the nodes have confirmed it.

use super::object::target_instance;
use crate::{
    edit::Edit,
    model::{Cluster, Instance, Unconfirmed},
    ops::{Op, Plan, Refusal, common::lookup},
};

impl Op {
    /// Returns why the master must not submit it yet. A recovery runs only once the primary is offline.
    pub fn awaits_confirmation(&self, cluster: &Cluster) -> Option<&'static str> {
        let instance = target_instance(cluster, self.row(), &self.target())?;
        let waits =
            cluster.is_unconfirmed(instance) && lookup::node_online(cluster, &instance.primary).is_ok();
        waits.then_some(Unconfirmed::REASON)
    }
}

/// Refuses a plan that would call a node for an unconfirmed instance.
///
/// An offline primary cannot be compared, so the ways to leave it stay open. They have checks and overrides of their own.
pub(crate) fn check(plan: &mut Plan, cluster: &Cluster, instance: &Instance) -> Result<(), Refusal> {
    // The restore of a lost instance follows a comparison of its own.
    let confirms =
        |edit: &Edit| matches!(edit, Edit::Confirm { parts } if parts.instances.contains(&instance.uuid));
    if !cluster.is_unconfirmed(instance) || plan.edits.iter().any(confirms) {
        return Ok(());
    }
    if lookup::node_online(cluster, &instance.primary).is_ok() {
        let calls_nodes = !plan.steps.is_empty() || !plan.cleanups.is_empty();
        return if calls_nodes { Err(Refusal::wrong_state(Unconfirmed::REASON.to_owned())) } else { Ok(()) };
    }
    if plan.claim().is_some_and(|after| after.primary != instance.primary) {
        plan.warnings.push(format!(
            "the restored configuration of {} could not be compared with {}, and may be outdated",
            instance.name, instance.primary
        ));
        plan.edits.push(Edit::Confirm { parts: Unconfirmed::instance(instance.uuid) });
    }
    Ok(())
}
