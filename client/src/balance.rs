//! The jobs that carry out a balancing plan.

use muster_proto::v1::{BalanceStep, DisksReplace, InstanceMigrate, operation::Operation};

/// Whether a step changes the primary node. Any other step replaces the secondary.
pub fn is_migration(step: &BalanceStep) -> bool {
    step.primary != step.from_primary
}

/// Returns the operation of a step. Its target is named, so a job fails if its instance has moved since the plan was made.
pub fn operation_of(step: &BalanceStep) -> Operation {
    let instance = step.instance.clone();
    if is_migration(step) {
        let node = Some(step.primary.clone());
        Operation::InstanceMigrate(InstanceMigrate {
            instance,
            node,
            allow_failover: true,
            ..Default::default()
        })
    } else {
        Operation::DisksReplace(DisksReplace {
            instance,
            new_secondary: step.secondary.clone(),
            ..Default::default()
        })
    }
}
