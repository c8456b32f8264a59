//! A guard for upgrades, during which `gnt` is newer than the master: protobuf would let that master ignore the fields that
//! it does not know, and report success.

use muster_client::{Master, answer};
use muster_core::params::BeParams;
use muster_proto::v1::{self, GetClusterRequest, operation::Operation};

use crate::exit::Failure;

/// Whether an operation has a field that masters without parameter tables do not know.
fn has_new_fields(operation: &Operation) -> bool {
    let any = |sizes: &[usize], flags: &[bool]| sizes.iter().any(|size| *size > 0) || flags.contains(&true);
    if let Operation::InstanceAdd(op) = operation {
        let sizes =
            [op.disks.len(), op.nics.len(), op.hv_params.len(), op.be_params.len(), op.os_params.len()];
        any(&sizes, &[op.no_nics, op.no_install])
    } else if let Operation::InstanceModify(op) = operation {
        let sizes =
            [op.disks.len(), op.nics.len(), op.hv_params.len(), op.be_params.len(), op.os_params.len()];
        any(&sizes, &[op.os.is_some(), op.disk_template.is_some(), op.offline.is_some()])
    } else if let Operation::ClusterModify(op) = operation {
        let has_defaults =
            op.defaults.as_ref().is_some_and(|defaults| *defaults != v1::DefaultsChange::default());
        any(&[op.allow_paths.len(), op.disallow_paths.len()], &[has_defaults, op.ganeti_compat.is_some()])
    } else {
        matches!(operation, Operation::InstanceStart(op) if !op.hv_params.is_empty() || !op.be_params.is_empty())
            || matches!(operation, Operation::InstanceReinstall(op) if !op.os_params.is_empty())
            || matches!(operation, Operation::InstanceMove(op) if op.shutdown_timeout_s.is_some())
            || matches!(operation, Operation::DiskGrow(op) if op.absolute)
            || matches!(operation, Operation::GroupAdd(op) if !op.ipolicy.is_empty())
            || matches!(operation, Operation::GroupModify(op) if !op.ipolicy.is_empty())
            || matches!(operation, Operation::NetworkConnect(op) if !op.vlan.is_empty())
    }
}

/// Iterates over the creations that leave their memory or vCPUs to the cluster's defaults.
fn inheriting(operations: &mut [v1::Operation]) -> impl Iterator<Item = &mut v1::InstanceAdd> {
    operations.iter_mut().filter_map(|one| {
        let Some(Operation::InstanceAdd(op)) = &mut one.operation else { return None };
        (op.source.is_none() && (op.memory_mib == 0 || op.vcpus == 0)).then_some(op)
    })
}

/// Refuses operations of which the master would ignore a part, and fills in the defaults that it lacks. Only operations with
/// new fields or defaults cost a request.
pub(super) async fn check(master: &Master, operations: &mut [v1::Operation]) -> Result<(), Failure> {
    let needs_new_master = operations.iter().filter_map(|one| one.operation.as_ref()).any(has_new_fields);
    if !needs_new_master && inheriting(operations).next().is_none() {
        return Ok(());
    }
    let cluster = answer(master.queries().get_cluster(GetClusterRequest {})).await?;
    if !cluster.be_params.is_empty() {
        return Ok(());
    }
    if !needs_new_master {
        let built_in = BeParams::default();
        for op in inheriting(operations) {
            op.memory_mib = if op.memory_mib == 0 { built_in.memory_mib() } else { op.memory_mib };
            op.vcpus = if op.vcpus == 0 { built_in.vcpus.0 } else { op.vcpus };
        }
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "nothing was done: the master runs Muster {}, which would ignore some of these options; upgrade it first",
        cluster.version
    )))
}
