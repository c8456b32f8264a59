//! Applies what the nodes know about exports and the configuration does not.

use uuid::Uuid;

use super::Engine;
use crate::{calls::Output, edit::Edit, model::backup::ExportChange, ops::Plan};

impl Engine {
    /// Commits without a job. No job overwrites these changes, because none rewrites the record of an existing export.
    pub(super) fn exports_checked(&mut self, changes: Vec<(Uuid, ExportChange)>) {
        if self.cluster.is_some() {
            self.apply(
                changes.into_iter().map(|(export, change)| Edit::ExportChange { export, change }).collect(),
            );
        }
    }
}

/// Takes the pruning out of a plan that is about to commit, if the node lacks a generation that was to be kept.
pub(super) fn skip_unsafe_pruning(plan: &mut Plan, outputs: &[Output]) {
    if outputs.iter().any(|output| output.kept_is_damaged) {
        plan.skip_pruning();
    }
}
