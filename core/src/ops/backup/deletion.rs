//! The parts of a plan that delete exports.

use crate::{
    calls::{BackupCall, Call, NodeCall},
    edit::Edit,
    model::Export,
    ops::Plan,
};

/// Forgets exports at the commit, and deletes their files afterwards, or when their node is back.
pub(super) fn plan(mut plan: Plan, exports: &[Export]) -> Plan {
    plan.edits.extend(exports.iter().map(|export| Edit::ExportRemove { export: export.uuid }));
    for group in exports.chunk_by(|one, other| one.directory() == other.directory()) {
        let (first, names) = (&group[0], group.iter().filter_map(Export::generation_name).collect());
        let call = match first.generation {
            Some(_) => NodeCall::Backup(BackupCall::Prune { directory: first.directory(), names }),
            None => NodeCall::ExportRemove { export: first.uuid },
        };
        plan = plan.cleanup(Call::Node(first.node.clone(), call));
    }
    plan
}

fn deletes_export(call: &Call) -> bool {
    matches!(call, Call::Node(_, NodeCall::ExportRemove { .. } | NodeCall::Backup(BackupCall::Prune { .. })))
}

impl Plan {
    /// Keeps the older exports that the plan would delete.
    pub(crate) fn skip_pruning(&mut self) {
        self.edits.retain(|edit| !matches!(edit, Edit::ExportRemove { .. }));
        self.cleanups.retain(|(call, _)| !deletes_export(call));
    }
}
