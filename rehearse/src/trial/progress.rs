//! A sandbox that reports the progress of the checks after each batch of script runs.

use std::path::Path;

use muster_core::rehearse::{CheckProgress, Content, Entry, Report, Run, Scratch, ScriptId, State};

use super::decisions::count;
use crate::rehearsal::{RehearsalError, ScratchMachine};

/// A sandbox that counts its runs. The checks cannot know in advance how many they need, but the count shows that they advance.
pub(super) struct ReportingMachine<'a> {
    pub(super) machine: ScratchMachine,
    pub(super) progress: CheckProgress,
    pub(super) tell: &'a mut dyn FnMut(Report),
}

impl ReportingMachine<'_> {
    /// Changes the progress and reports it.
    pub(super) fn advance(&mut self, change: impl FnOnce(&mut CheckProgress)) {
        change(&mut self.progress);
        (self.tell)(Report::Checks(self.progress));
    }

    fn counted(&mut self, runs: Vec<Run>) -> Vec<Run> {
        if !runs.is_empty() {
            self.advance(|progress| progress.runs += count(runs.len()));
        }
        runs
    }
}

impl Scratch for ReportingMachine<'_> {
    type Error = RehearsalError;

    fn ground(&mut self, path: &Path) -> Entry {
        self.machine.ground(path)
    }

    fn run(&mut self, wanted: &[(ScriptId, State)]) -> Result<Vec<Run>, RehearsalError> {
        let runs = self.machine.run(wanted)?;
        Ok(self.counted(runs))
    }

    fn run_killed(&mut self, wanted: &[(ScriptId, State, u32)]) -> Result<Vec<Run>, RehearsalError> {
        let runs = self.machine.run_killed(wanted)?;
        Ok(self.counted(runs))
    }

    fn same_lines(&mut self, one: &[Content], other: &[Content]) -> bool {
        self.machine.same_lines(one, other)
    }
}
