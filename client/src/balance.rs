//! The steps of a balancing plan, for programs that run them one by one. `ClusterBalance` runs a whole plan.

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

#[cfg(test)]
mod tests {
    use muster_core::ops::{ClusterBalance, Op, Operation as _};
    use muster_proto::{convert::operation::operation_from_wire, v1};

    use super::*;

    #[test]
    fn a_step_is_the_job_that_the_master_would_run() {
        let (cluster, _, balance) = ClusterBalance::examples().remove(0);
        let wire = v1::Operation::from(Op::from(balance.clone()));
        let Some(Operation::ClusterBalance(wire)) = wire.operation else { panic!("another operation") };
        for (step, job) in wire.steps.iter().zip(balance.jobs()) {
            let own = v1::Operation { operation: Some(operation_of(step)) };
            assert_eq!(operation_from_wire(own, &cluster.master).unwrap(), job.op);
        }
    }
}
