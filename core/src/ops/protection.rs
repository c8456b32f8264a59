//! Delete protection: the backend parameter `protected`.

use super::{
    DisksRecreate, InstanceRebuild, InstanceReinstall, InstanceRemove, InstanceRestore, Operation, Plan,
    Refusal, Row, SnapshotRollback,
};
use crate::model::{Cluster, Instance};

/// The operations that discard the contents of an instance's disks.
const DESTRUCTIVE: [Row; 6] = [
    InstanceRestore::ROW,
    InstanceRemove::ROW,
    InstanceReinstall::ROW,
    InstanceRebuild::ROW,
    SnapshotRollback::ROW,
    DisksRecreate::ROW,
];

/// Refuses to discard data of a protected instance, even in the job that lifts the protection.
pub(super) fn check(
    cluster: &Cluster,
    row: &Row,
    before: Option<&Instance>,
    plan: &Plan,
) -> Result<(), Refusal> {
    let Some(before) = before else { return Ok(()) };
    let loses_disk =
        |after: &Instance| before.disks.iter().any(|disk| after.disks.iter().all(|it| it.id != disk.id));
    // The restore of a lost instance finds its volumes absent, and so has none to delete.
    let replaces_nothing = row.op_id == InstanceRestore::ROW.op_id && plan.cleanups.is_empty();
    let is_destructive = DESTRUCTIVE.iter().any(|it| it.op_id == row.op_id) && !replaces_nothing;
    let discards = is_destructive || plan.claim().is_some_and(loses_disk);
    if discards { refuse_protected(cluster, before) } else { Ok(()) }
}

pub(super) fn refuse_protected(cluster: &Cluster, before: &Instance) -> Result<(), Refusal> {
    if cluster.be_of(before).protected {
        return Err(Refusal::protected(format!(
            "it is protected: first run gnt-instance modify -B protected=false {}",
            before.name
        )));
    }
    Ok(())
}
