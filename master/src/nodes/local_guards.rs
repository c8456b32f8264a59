//! Finds the guards on the master's own host that its node daemon has not run (hook rules R14 and C2).

use muster_core::hooks::{HookPhase, NodeAnswer, NodeReport, PLACE_DIRECTORY, PLACE_PREFIX, hides_copy};

use super::{NodeRegistry, RunHooks};

impl NodeRegistry {
    /// Tells whether the master's node has answered a run of an operation's pre directory without one of the copies.
    pub(crate) fn has_left_out_copies(&self, run: &RunHooks, report: &NodeReport) -> bool {
        let NodeAnswer::Answered(result) = &report.answer else { return false };
        if run.phase != HookPhase::Pre || report.node != *self.local().name() || result.failure.is_some() {
            return false;
        }
        let is_covered = |copy: &String| {
            result.scripts.iter().any(|script| script.name == *copy)
                || result.skipped.iter().any(|entry| hides_copy(&entry.name, copy))
        };
        !self.copied_scripts(&run.phase.directory(&run.prefix)).iter().all(is_covered)
    }

    /// Adds to a report of the master's node the directories that have scripts and were not run.
    pub(super) async fn note_skipped_guards(&self, run: &RunHooks, report: &mut NodeReport) {
        let NodeAnswer::NotReached { why, .. } = &mut report.answer else { return };
        let global = run.global.iter().filter(|global| global.phase == HookPhase::Pre);
        let directories = Vec::from_iter(global.flat_map(|global| global.directories()));
        let place = (run.prefix == PLACE_PREFIX).then(|| PLACE_DIRECTORY.to_owned());
        for directory in directories.into_iter().map(|(name, _)| name).chain(place) {
            if self.has_local_scripts(&directory).await {
                why.guards.push(directory);
            }
        }
    }
}
