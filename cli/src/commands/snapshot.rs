//! Implementation of `gnt-instance snapshot`.

use muster_client::{Master, answer};
use muster_core::ops::{SnapshotCreate, SnapshotRemove, SnapshotRollback};
use muster_proto::v1::ListInstancesRequest;

use super::operation::{self, OperationBatch, Subject};
use crate::{
    args::{ConnectionFlags, snapshot::SnapshotVerb},
    exit::Failure,
    output::{fields::select, print, snapshots as render},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: SnapshotVerb) -> Result<(), Failure> {
    let SnapshotVerb::List { instance, name, list } = verb else {
        return operation::carry_out(connection, asked(verb).expect("the other verbs are operations")).await;
    };
    let selection = select(render::FIELDS, render::DEFAULT, &list)?;
    let request = ListInstancesRequest {
        names: instance.iter().map(ToString::to_string).collect(),
        ..ListInstancesRequest::default()
    };
    let instances =
        answer(Master::connect(connection).await?.queries().list_instances(request)).await?.instances;
    let mut rows =
        Vec::from_iter(instances.into_iter().flat_map(|it| std::iter::repeat(it.name).zip(it.snapshots)));
    if let Some((instance, name)) = instance.zip(name) {
        rows.retain(|(_, snapshot)| snapshot.name == name.as_str());
        if rows.is_empty() {
            return Err(Failure::Refused(format!("{instance} has no snapshot {name}")));
        }
    }
    print(&selection.render(&rows)?)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: SnapshotVerb) -> Option<OperationBatch> {
    Some(match verb {
        SnapshotVerb::List { .. } => return None,
        SnapshotVerb::Create { instance, name, operation } => {
            OperationBatch::one(SnapshotCreate { instance, name }, operation)
        }
        SnapshotVerb::Remove { instance, name, force, operation } => {
            let snapshot = name.as_ref().map_or("the snapshot".to_owned(), |name| format!("snapshot {name}"));
            let question = format!("This deletes {snapshot} of instance {instance}.");
            OperationBatch::one(SnapshotRemove { instance: instance.clone(), name }, operation)
                .on_terminal_after(question, force)
                .about(Subject::Instance(instance))
        }
        SnapshotVerb::Rollback { instance, name, force, placement, operation } => {
            let snapshot = name.as_ref().map_or("its snapshot".to_owned(), |name| format!("snapshot {name}"));
            let question = format!(
                "This rolls instance {instance} back to {snapshot}; later data, disks and settings are given up."
            );
            let rollback = SnapshotRollback {
                placement: placement.into(),
                ..SnapshotRollback::new(instance.clone(), name)
            };
            OperationBatch::one(rollback, operation).after(question, force).about(Subject::Instance(instance))
        }
    })
}
