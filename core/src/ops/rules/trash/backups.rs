//! Keeps the backups that a user removes, and the plain export that a new one replaces.

use super::filler::{Filler, Origin};
use crate::{
    access::{CallerKind, DEFAULT_PROJECT},
    edit::Edit,
    model::{Export, TrashContent},
    ops::backup::deletion,
};

impl Filler<'_> {
    pub(super) fn keep_backups(&mut self) {
        let cluster = self.given.cluster;
        let is_upkeep =
            self.given.context.caller.as_ref().is_some_and(|caller| caller.kind == CallerKind::System);
        // A retention bounds the length of a chain, and kept generations would lengthen it again. But a team must not get
        // the effect of a purge from `--keep 1`.
        let prunes = self
            .plan
            .edits
            .iter()
            .any(|edit| matches!(edit, Edit::ExportPut { export } if export.generation.is_some()));
        let deletions = Vec::from_iter(
            self.plan
                .cleanups
                .iter()
                .map(|(call, _)| call)
                .filter(|call| deletion::deletes_export(call))
                .cloned(),
        );
        if is_upkeep || (prunes && !self.given.context.is_confined) || deletions.is_empty() {
            return;
        }
        let removed = self.plan.edits.iter().filter_map(|edit| {
            if let Edit::ExportRemove { export } = edit { cluster.exports.get(export) } else { None }
        });
        let removed = Vec::from_iter(removed);
        self.has_losses |= !removed.is_empty();
        if self.period_ms.is_none() {
            return;
        }
        for exports in removed.chunk_by(|one, other| (one.owner, &one.node) == (other.owner, &other.node)) {
            let is_own = |call: &&_| exports.iter().any(|export| deletion::deletes(call, export));
            let own = Vec::from_iter(deletions.iter().filter(is_own).cloned());
            let Export { instance, node, .. } = exports[0];
            let name = cluster.owner_of(exports[0]).map_or(instance, |owner| &owner.name);
            let project = cluster.project_of_export(exports[0]).unwrap_or(DEFAULT_PROJECT);
            let content = TrashContent::Backups(exports.iter().copied().cloned().collect());
            self.add(Origin { name, project, node }, content, own);
        }
    }
}
