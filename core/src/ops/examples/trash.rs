//! Example clusters with an entry in the trash, each with the UUID of that entry.

use uuid::Uuid;

use super::{
    cluster, context, in_sync, instance_name, node_name, with_backups, with_instance, with_snapshot,
};
use crate::{
    calls::Cleanup,
    edit::Edit,
    model::{CleanupId, Cluster},
    ops::{
        BackupRemove, CheckInput, InstanceFailover, InstanceRemove, Op, SnapshotRemove, SnapshotRollback,
        SubmitContext,
    },
};

/// The job that has filled the trash. The laws' own jobs have lower numbers.
const JOB: u64 = 900;

/// Returns the cluster after an operation whose other cleanups are done.
fn after(cluster: Cluster, op: impl Into<Op>) -> (Cluster, Uuid) {
    let context = SubmitContext { seed: Uuid::from_u128(u128::from(JOB)), ..context() };
    let given =
        CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
    let plan = op.into().plan(given).expect("the example is valid");
    let mut edits = plan.edits.clone();
    edits.extend(plan.trash.edits(JOB, context.now_ms));
    for (index, (call, trash)) in plan.trash.deletions().enumerate() {
        let cleanup = Cleanup { trash: Some(trash), ..Cleanup::new(call.clone(), call.text(), false) };
        edits.push(Edit::CleanupPut { id: CleanupId::new(JOB, index), cleanup });
    }
    let mut slot = Some(cluster);
    edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    (slot.expect("it is not destroyed"), plan.trash.entries[0].entry.uuid)
}

pub fn trashed_instance(name: &str) -> (Cluster, Uuid) {
    after(cluster(), InstanceRemove { instance: instance_name(name), shutdown_timeout_s: None })
}

/// Has the disks of db1 before a rollback.
pub fn trashed_content() -> (Cluster, Uuid) {
    after(with_snapshot(in_sync("db1"), "db1"), SnapshotRollback::new(instance_name("db1"), None))
}

/// Has the disks that mail1 left on node2 in a failover to stale replicas.
pub fn trashed_writes() -> (Cluster, Uuid) {
    let stopped = with_instance(cluster(), "mail1", |mail| mail.up = false);
    after(
        stopped,
        InstanceFailover { ignore_consistency: true, ..InstanceFailover::new(instance_name("mail1")) },
    )
}

pub fn trashed_snapshot() -> (Cluster, Uuid) {
    after(with_snapshot(cluster(), "web1"), SnapshotRemove { instance: instance_name("web1"), name: None })
}

pub fn trashed_backups() -> (Cluster, Uuid) {
    let (instance, node) = (instance_name("web1"), node_name("node2"));
    after(with_backups(), BackupRemove { instance, node, generation: None, all: true, uuid: None })
}
