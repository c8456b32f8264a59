//! Implementation of `gnt-group`.

use muster_client::{Master, answer};
use muster_core::{
    names::GroupName,
    ops::{GroupAdd, GroupAssignNodes, GroupModify, GroupRemove, GroupRename},
};
use muster_proto::v1::{GroupInfo, ListGroupsRequest};

use super::{
    operation::{self, OperationBatch},
    tags, texts,
};
use crate::{
    args::{ConnectionFlags, GroupOperation, GroupVerb},
    exit::Failure,
    output::{fields::select, groups as render, one_or_array, print, print_json},
};

/// What its tags are of.
const KIND: &str = "group";

pub(super) async fn run(connection: &ConnectionFlags, verb: GroupVerb) -> Result<(), Failure> {
    match verb {
        GroupVerb::List { names, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            print(&selection.render(&ask(connection, names).await?)?)
        }
        GroupVerb::Info { names, json } => {
            let named = names.len();
            let groups = ask(connection, names).await?;
            if json.json {
                print_json(&one_or_array(groups.iter().map(render::group_json).collect(), named))
            } else {
                print(&groups.iter().map(render::group_text).collect::<Vec<_>>().join("\n"))
            }
        }
        GroupVerb::Tags(verb) => tags::run(connection, KIND, verb).await,
        GroupVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// The operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: GroupVerb) -> Option<OperationBatch> {
    match verb {
        GroupVerb::List { .. } | GroupVerb::Info { .. } => None,
        GroupVerb::Tags(verb) => tags::asked(KIND, verb),
        GroupVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: GroupOperation) -> OperationBatch {
    match verb {
        GroupOperation::Add { name, alloc_policy, operation } => {
            OperationBatch::one(GroupAdd { name, alloc_policy }, operation)
        }
        GroupOperation::Modify { name, alloc_policy, operation } => {
            OperationBatch::one(GroupModify { name, alloc_policy: Some(alloc_policy) }, operation)
        }
        GroupOperation::Remove { name, operation } => OperationBatch::one(GroupRemove { name }, operation),
        GroupOperation::Rename { name, new_name, operation } => {
            OperationBatch::one(GroupRename { name, new_name }, operation)
        }
        GroupOperation::AssignNodes { name, nodes, operation } => {
            OperationBatch::one(GroupAssignNodes { group: name, nodes }, operation)
        }
    }
}

async fn ask(connection: &ConnectionFlags, names: Vec<GroupName>) -> Result<Vec<GroupInfo>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(answer(master.queries().list_groups(ListGroupsRequest { names: texts(names) })).await?.groups)
}
