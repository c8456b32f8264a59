//! The parts of a plan that delete exports.

use crate::{
    backup_state::{self, State},
    calls::{BackupCall, Call, NodeCall},
    edit::Edit,
    model::{
        Export,
        backup::{Retention, TimeZone},
    },
    ops::Plan,
};

/// Returns those of some exports, from the oldest, that a retention lets go once there is a `new` one with this time and state.
pub(super) fn expired(
    exports: &[&Export],
    new: (u64, State),
    retention: Retention,
    zone: &TimeZone,
) -> Vec<Export> {
    // The retention counts from the newest, which is the new one at position 0. That one always stays.
    let mut newest_first = vec![new];
    newest_first.extend(exports.iter().rev().map(|export| (export.created_ms, export.state())));
    let positions = backup_state::expired(&newest_first, retention, zone);
    let mut expired = Vec::new();
    for (index, export) in exports.iter().enumerate() {
        if positions.contains(&(exports.len() - index)) {
            expired.push(Export::clone(export));
        }
    }
    expired
}

/// Forgets exports at the commit, and deletes their files afterwards, or when their node is back.
pub(super) fn plan(mut plan: Plan, exports: &[Export]) -> Plan {
    plan.edits.extend(exports.iter().map(|export| Edit::ExportRemove { export: export.uuid }));
    for group in
        exports.chunk_by(|one, other| (one.directory(), one.owner) == (other.directory(), other.owner))
    {
        let first = &group[0];
        let names = group.iter().filter_map(Export::generation_name).collect();
        let call = match first.generation {
            Some(_) => NodeCall::Backup(BackupCall::Prune { directory: first.directory(), names }),
            None => NodeCall::ExportRemove { export: first.uuid },
        };
        plan = plan.cleanup(Call::Node(first.node.clone(), call));
    }
    plan
}

/// Whether a cleanup deletes this export.
pub(crate) fn deletes(call: &Call, export: &Export) -> bool {
    match export.generation_name() {
        Some(name) => {
            matches!(call, Call::Node(_, NodeCall::Backup(BackupCall::Prune { names, .. })) if names.contains(&name))
        }
        None => {
            matches!(call, Call::Node(_, NodeCall::ExportRemove { export: uuid }) if *uuid == export.uuid)
        }
    }
}

pub(crate) fn deletes_export(call: &Call) -> bool {
    matches!(call, Call::Node(_, NodeCall::ExportRemove { .. } | NodeCall::Backup(BackupCall::Prune { .. })))
}

impl Plan {
    /// Keeps the older exports that the plan would delete.
    pub(crate) fn skip_pruning(&mut self) {
        self.edits.retain(|edit| !matches!(edit, Edit::ExportRemove { .. }));
        self.cleanups
            .retain(|(call, _)| !deletes_export(call) && !matches!(call, Call::Node(_, NodeCall::Trash(_))));
        self.trash = Default::default();
    }
}
