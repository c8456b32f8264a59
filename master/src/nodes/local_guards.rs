//! Finds the guards on the master's own host that its node daemon has not run (hook rule R14).

use muster_core::hooks::{HookPhase, NodeAnswer, NodeReport, PLACE_DIRECTORY, PLACE_PREFIX};

use super::{NodeRegistry, RunHooks};

impl NodeRegistry {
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
