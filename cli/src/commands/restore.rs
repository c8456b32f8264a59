//! Implementation of `gnt-backup restore` and `gnt-backup restore-site`.

use muster_core::ops::{InstanceRestore, SiteRestore};

use super::{
    confirm::is_asked,
    operation::{OperationBatch, Subject, carry_out},
};
use crate::{
    args::{ConnectionFlags, OperationFlags, RestoreFlags, RestoreSiteFlags},
    exit::Failure,
};

pub(super) async fn run(connection: &ConnectionFlags, flags: RestoreFlags) -> Result<(), Failure> {
    // A dry run names the backup and the fate of each disk. Before the jobs that the restore waits for, it would be wrong.
    let operation = OperationFlags::from(flags.operation.clone());
    if is_asked(flags.force, &operation) && operation.depend.is_empty() {
        let dry_run =
            OperationFlags { dry_run: true, submit: false, json: false, print_jobid: false, ..operation };
        carry_out(connection, batch(flags.clone(), dry_run)).await?;
    }
    carry_out(connection, in_place(flags)).await
}

pub(super) fn in_place(flags: RestoreFlags) -> OperationBatch {
    let operation = flags.operation.clone().into();
    batch(flags, operation)
}

fn batch(flags: RestoreFlags, operation: OperationFlags) -> OperationBatch {
    let RestoreFlags { name, backup, node, overwrite_disks, force, placement, operation: _ } = flags;
    let nodes =
        node.into_iter().flat_map(|place| std::iter::once(place.primary).chain(place.secondary)).collect();
    let op = InstanceRestore {
        nodes,
        overwrite_disks,
        placement: placement.into(),
        ..InstanceRestore::new(name.clone(), backup.into())
    };
    let question = format!("This replaces the disks of instance {name} with a backup.");
    OperationBatch::one(op, operation).after(question, force).about(Subject::Instance(name))
}

pub(super) fn site(flags: RestoreSiteFlags) -> OperationBatch {
    let RestoreSiteFlags { remote, start, allow_empty_disks, take_over, force, placement, operation } = flags;
    let question =
        "The old site must be off: two copies of a guest would use the same addresses, and diverge.";
    let needs_answer = start || take_over;
    // The dry run of a start would find its instance not restored.
    let start = start && !operation.dry_run;
    let op = SiteRestore {
        start,
        allow_empty_disks,
        take_over,
        placement: placement.into(),
        ..SiteRestore::new(remote)
    };
    OperationBatch::one(op, operation).after(question, force || !needs_answer)
}
