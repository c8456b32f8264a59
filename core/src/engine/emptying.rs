//! Keeps a job that empties a node apart from one that moves a guest there.
//!
//! Locks cannot: a migration to the secondary node does not name that node. Whichever job is planned second is refused.

use super::Engine;
use crate::{
    calls::{Call, HostCall, MasterCall},
    edit::Edit,
    model::{Cluster, Instance, NodeMode},
    ops::{Plan, Refusal},
};

/// Returns the instance that `moving` brings to a node that `emptying` takes out of service.
fn conflict<'a>(cluster: &Cluster, emptying: &Plan, moving: &'a Plan) -> Option<&'a Instance> {
    let after = moving.claim()?;
    let drains = emptying.edits.iter().any(|edit| {
        matches!(edit, Edit::NodeModeSet { node, mode: Some(NodeMode::Maintenance) } if *node == after.primary)
    });
    let reboots = emptying.steps.iter().any(|step| {
        matches!(&step.call, Call::Master(MasterCall::Host(HostCall::RunScripts { node, .. })) if *node == after.primary)
    });
    ((drains || reboots) && cluster.instances.get(&after.name)?.primary != after.primary).then_some(after)
}

impl Engine {
    pub(super) fn check_emptying(&self, id: u64, plan: &Plan) -> Result<(), Refusal> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        // A recovery yields to nothing. A roll then finds its guest before it runs the scripts.
        if self.jobs[&id].submission.op.is_recovery() {
            return Ok(());
        }
        for (other, _) in self.locks.holders().filter(|(other, _)| *other != id) {
            let Some(theirs) = self.jobs[&other].uncommitted_plan() else { continue };
            if let Some(Instance { name, primary, .. }) = conflict(cluster, plan, theirs) {
                return Err(Refusal::conflict(format!(
                    "job {other} is moving {name} to {primary}: try again when it has finished"
                )));
            }
            if let Some(Instance { primary, .. }) = conflict(cluster, theirs, plan) {
                return Err(Refusal::conflict(format!(
                    "job {other} is taking node {primary} into maintenance"
                )));
            }
        }
        Ok(())
    }
}
