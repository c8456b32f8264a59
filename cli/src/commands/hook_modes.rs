//! Implementation of `gnt-hooks mode` and `gnt-hooks modes`.

use muster_client::{Master, answer};
use muster_core::{
    hooks::{HookPhase, ScriptMode},
    ops::{ClusterModify, HookLimitsChange, ModeChange},
};
use muster_proto::v1::ListNodeHooksRequest;

use super::operation::{OperationBatch, carry_out};
use crate::{
    args::{ConnectionFlags, ListFlags, ModeFlags},
    exit::Failure,
    output::{
        fields::select,
        hook_policy::{MODE_DEFAULT, MODE_FIELDS},
        note, print,
        text::visible_line,
    },
};

pub(super) fn operation(ModeFlags { script, mode, operation }: ModeFlags) -> OperationBatch {
    let hook_limits =
        HookLimitsChange { modes: vec![ModeChange { script, mode }], ..HookLimitsChange::default() };
    OperationBatch::one(ClusterModify { hook_limits, ..ClusterModify::default() }, operation)
}

pub(super) async fn set(connection: &ConnectionFlags, flags: ModeFlags) -> Result<(), Failure> {
    let (script, mode) = (flags.script.clone(), flags.mode.clone());
    carry_out(connection, operation(flags)).await?;
    if mode == ScriptMode::Enforce {
        return Ok(());
    }
    // A mode may precede its script, so a misspelt name is no error.
    let master = Master::connect(connection).await?;
    let nodes = answer(master.queries().list_node_hooks(ListNodeHooksRequest::default())).await?.nodes;
    let directories = nodes.iter().flat_map(|node| &node.hooks).flat_map(|hooks| &hooks.directories);
    let mut guards =
        directories.filter(|it| matches!(HookPhase::of_directory(&it.name), Some((_, HookPhase::Pre))));
    let is_installed = guards.any(|directory| {
        directory
            .scripts
            .iter()
            .any(|it| it.name == script || format!("{}/{}", directory.name, it.name) == script)
    });
    if !is_installed {
        note(&format!(
            "warning: no node has a guard {} yet; the mode applies once it is installed",
            visible_line(&script)
        ));
    }
    Ok(())
}

pub(super) async fn list(connection: &ConnectionFlags, list: &ListFlags) -> Result<(), Failure> {
    let selection = select(MODE_FIELDS, MODE_DEFAULT, list)?;
    let cluster = super::cluster::get_whole(&Master::connect(connection).await?).await?;
    print(&selection.render(&cluster.hooks.unwrap_or_default().modes)?)
}
