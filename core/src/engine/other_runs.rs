//! The record of hook directories that a job runs outside its phases, such as `instance-place.d`.

use serde::{Deserialize, Serialize};

use super::{Engine, Job};
use crate::hooks::{HookPolicy, HookResult, NodeAnswer, NodeReport, Reports, limit_output};

/// One run of such a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryRun {
    pub directory: String,
    /// Wall clock, ms since 1970.
    pub started_ms: u64,
    /// The policy under which it ran.
    pub policy: HookPolicy,
    pub reports: Reports,
}

impl DirectoryRun {
    pub fn new(directory: &str, started_ms: u64, policy: HookPolicy, mut reports: Vec<NodeReport>) -> Self {
        limit_output(&policy, &mut reports);
        DirectoryRun { directory: directory.to_owned(), started_ms, policy, reports: reports.into() }
    }

    fn is_empty(&self) -> bool {
        let is_idle =
            |it: &HookResult| it.scripts.is_empty() && it.skipped.is_empty() && it.failure.is_none();
        self.reports.iter().all(|report| matches!(&report.answer, NodeAnswer::Answered(it) if is_idle(it)))
    }
}

impl Engine {
    /// Records a run, in place of any earlier one of its directory.
    pub(super) fn record_run(&mut self, id: u64, run: DirectoryRun) {
        if self.jobs.get(&id).is_some_and(Job::alive) {
            let runs = &mut self.job_mut(id).other_runs;
            runs.retain(|earlier| earlier.directory != run.directory);
            runs.extend(Some(run).filter(|run| !run.is_empty()));
        }
    }
}
