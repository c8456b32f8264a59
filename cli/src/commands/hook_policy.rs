//! Implementation of `gnt-hooks policy`.

use muster_client::Master;
use muster_core::{
    hooks::DirectoryPolicy,
    ops::{ClusterModify, DirectoryChange, HookLimitsChange},
};

use super::operation::{self, OperationBatch};
use crate::{
    args::{ConnectionFlags, PolicyOperation, PolicyVerb},
    exit::Failure,
    output::{fields::select, hook_policy as render, print},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: PolicyVerb) -> Result<(), Failure> {
    match verb {
        PolicyVerb::List { list } => {
            // Wrong usage is reported without a master.
            select(render::FIELDS, render::DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let cluster = super::cluster::get_whole(&master).await?;
            let rows = render::rows(cluster.hooks.unwrap_or_default());
            print(&select(render::FIELDS, &render::default_for(&rows), &list)?.render(&rows)?)
        }
        PolicyVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// The operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: PolicyVerb) -> Option<OperationBatch> {
    match verb {
        PolicyVerb::List { .. } => None,
        PolicyVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: PolicyOperation) -> OperationBatch {
    let nothing = DirectoryPolicy::default();
    let (change, flags) = match verb {
        PolicyOperation::Set { directory, settings, operation } => {
            let set = settings.iter().fold(nothing, |set, setting| set.changed(&setting.0));
            (DirectoryChange { directory, reset: false, set }, operation)
        }
        PolicyOperation::Reset { directory, operation } => {
            (DirectoryChange { directory, reset: true, set: nothing }, operation)
        }
    };
    let hook_limits = HookLimitsChange { directories: vec![change], ..HookLimitsChange::default() };
    OperationBatch::one(ClusterModify { hook_limits, ..ClusterModify::default() }, flags)
}
