//! Finds the guards on the master's own host that its node daemon has not run (hook rule R14).

use muster_core::hooks::{GLOBAL_PREFIX, HookPhase, NodeAnswer, NodeReport, PLACE_DIRECTORY, PLACE_PREFIX};

use super::{NodeRegistry, RunHooks};

/// The first node protocol with effect directories.
const EFFECTS_PROTOCOL: u32 = 5;

impl NodeRegistry {
    /// Adds to a report of the master's node the directories that have scripts and were not run.
    pub(super) async fn note_skipped_guards(&self, run: &RunHooks, report: &mut NodeReport) {
        let is_older = self.info(&report.node).is_some_and(|info| info.protocol < EFFECTS_PROTOCOL);
        let global = run.global.iter().filter(|global| global.phase == HookPhase::Pre);
        let directories = Vec::from_iter(global.flat_map(|global| global.directories()));
        match &mut report.answer {
            NodeAnswer::NotReached { why, .. } => {
                let place = (run.prefix == PLACE_PREFIX).then(|| PLACE_DIRECTORY.to_owned());
                for directory in directories.into_iter().map(|(name, _)| name).chain(place) {
                    if self.has_local_scripts(&directory).await {
                        why.guards.push(directory);
                    }
                }
            }
            // An older daemon ignores the effects of a request.
            NodeAnswer::Answered(result) if is_older && !run.is_exempt() => {
                for (directory, _) in directories {
                    if directory != HookPhase::Pre.directory(GLOBAL_PREFIX)
                        && self.has_local_scripts(&directory).await
                    {
                        result.failure.get_or_insert(format!(
                            "its muster-noded is too old to run {directory}: upgrade and restart it"
                        ));
                    }
                }
            }
            NodeAnswer::Answered(_) | NodeAnswer::Lost => {}
        }
    }
}

impl RunHooks {
    fn is_exempt(&self) -> bool {
        ["REPAIR", "CHANGES_NOTHING"].into_iter().any(|name| self.env.get(name) == Some("True"))
    }
}
