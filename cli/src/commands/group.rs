//! Implementation of `gnt-group`.

use muster_core::ops::{GroupAdd, GroupAssignNodes, GroupModify, GroupRemove, GroupRename};

use super::{
    operation::{self, OperationBatch},
    show, tags,
};
use crate::{
    args::{ConnectionFlags, GroupOperation, GroupVerb},
    exit::Failure,
};

/// What its tags are of.
const KIND: &str = "group";

pub(super) async fn run(connection: &ConnectionFlags, verb: GroupVerb) -> Result<(), Failure> {
    match verb {
        GroupVerb::Query(query) => show::groups(connection, query).await,
        GroupVerb::Tags(verb) => tags::run(connection, KIND, verb).await,
        GroupVerb::Operation(verb) => operation::carry_out(connection, operation(verb)?).await,
    }
}

/// The operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: GroupVerb) -> Result<Option<OperationBatch>, Failure> {
    Ok(match verb {
        GroupVerb::Query(_) => None,
        GroupVerb::Tags(verb) => tags::asked(KIND, verb),
        GroupVerb::Operation(verb) => Some(operation(verb)?),
    })
}

fn operation(verb: GroupOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        GroupOperation::Add { name, alloc_policy, policy, operation } => {
            OperationBatch::one(GroupAdd { name, alloc_policy, ipolicy: policy.change()? }, operation)
        }
        GroupOperation::Modify { name, alloc_policy, policy, operation } => {
            OperationBatch::one(GroupModify { name, alloc_policy, ipolicy: policy.change()? }, operation)
        }
        GroupOperation::Remove { name, operation } => OperationBatch::one(GroupRemove { name }, operation),
        GroupOperation::Rename { name, new_name, operation } => {
            OperationBatch::one(GroupRename { name, new_name }, operation)
        }
        GroupOperation::AssignNodes { name, nodes, prompt: _, operation } => {
            OperationBatch::one(GroupAssignNodes { group: name, nodes }, operation)
        }
    })
}
