//! Support for a master of release 0.1.0 during an upgrade: it has no defaults for memory and vCPUs.

use muster_client::{Master, answer};
use muster_core::params::BeParams;
use muster_proto::v1::{self, GetClusterRequest, operation::Operation};

use crate::exit::Failure;

/// Iterates over the creations that leave their memory or vCPUs to the cluster's defaults.
fn inheriting(operations: &mut [v1::Operation]) -> impl Iterator<Item = &mut v1::InstanceAdd> {
    operations.iter_mut().filter_map(|one| {
        let Some(Operation::InstanceAdd(op)) = &mut one.operation else { return None };
        (op.source.is_none() && (op.memory_mib == 0 || op.vcpus == 0)).then_some(op)
    })
}

/// Fills in the built-in values if the master has no defaults. Only a creation that omits one costs a request.
pub(super) async fn fill_defaults(master: &Master, operations: &mut [v1::Operation]) -> Result<(), Failure> {
    if inheriting(operations).next().is_none()
        || !answer(master.queries().get_cluster(GetClusterRequest {})).await?.be_params.is_empty()
    {
        return Ok(());
    }
    let built_in = BeParams::default();
    for op in inheriting(operations) {
        op.memory_mib = if op.memory_mib == 0 { built_in.memory_mib() } else { op.memory_mib };
        op.vcpus = if op.vcpus == 0 { built_in.vcpus.0 } else { op.vcpus };
    }
    Ok(())
}
