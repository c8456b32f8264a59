//! The progress of `gnt-hooks rehearse` on stderr, summed over all nodes.
//!
//! Each stage starts with a line. Within a stage, a terminal gets one line that is updated in place, and a log gets at most one
//! line per [`PROGRESS_INTERVAL`].

use std::{
    io::{IsTerminal, Write, stderr},
    time::{Duration, Instant},
};

use muster_core::{
    rehearse::{CheckProgress, CheckStage},
    text::counted,
};

use crate::output::note;

/// The shortest time between two lines of the same stage in a log.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of one node.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeProgress {
    /// Whether its sandbox is ready.
    pub(super) has_started: bool,
    pub(super) cases_done: u64,
    pub(super) cases: u64,
    /// `None` before the checks.
    pub(super) checks: Option<CheckProgress>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Prepare,
    Outcomes,
    Checks(CheckStage),
}

/// The stage of the slowest node, and a line that describes it; `None` without nodes.
fn status(nodes: &[NodeProgress]) -> Option<(Stage, String)> {
    let slowest = nodes.iter().map(|node| node.checks.map(|checks| checks.stage)).min()?;
    if !nodes.iter().any(|node| node.has_started) {
        return Some((Stage::Prepare, "preparing the sandbox".to_owned()));
    }
    let Some(stage) = slowest else {
        let done = sum(nodes.iter().map(|node| node.cases_done));
        let cases = counted(sum(nodes.iter().map(|node| node.cases)), "case");
        return Some((Stage::Outcomes, format!("stage 1 of 3 (outcomes): {done} of {cases}")));
    };
    let checks = || nodes.iter().filter_map(|node| node.checks);
    let runs = counted(sum(checks().map(|it| it.runs)), "run");
    let line = match stage {
        CheckStage::Scripts => {
            let done = sum(checks().map(|it| it.scripts_done));
            let scripts = counted(sum(checks().map(|it| it.scripts)), "script");
            format!("stage 2 of 3 (idempotency, crashes): {done} of {scripts}, {runs}")
        }
        CheckStage::Jobs => {
            let jobs = counted(sum(checks().map(|it| it.jobs)), "job");
            format!("stage 3 of 3 (order, races): {jobs}, {runs}")
        }
    };
    Some((Stage::Checks(stage), line))
}

fn sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}

/// The throttled progress display.
#[derive(Debug)]
pub(super) struct Meter {
    is_terminal: bool,
    /// The last whole line, with its stage and time.
    last: Option<(Stage, String, Instant)>,
}

impl Meter {
    pub(super) fn new() -> Self {
        Meter { is_terminal: stderr().is_terminal(), last: None }
    }

    /// Shows the progress of the nodes that have scripts to try.
    pub(super) fn show(&mut self, nodes: &[NodeProgress]) {
        let Some((stage, line)) = status(nodes) else { return };
        match self.whole_line(stage, &line, Instant::now()) {
            Some(line) => {
                self.clear();
                note(&line);
            }
            None => self.replace(&format!("progress: {line}")),
        }
    }

    /// Erases the line that is updated in place, so that other output can follow.
    pub(super) fn clear(&self) {
        self.replace("");
    }

    /// Returns the whole line to print now, if one is due.
    fn whole_line(&mut self, stage: Stage, line: &str, now: Instant) -> Option<String> {
        let is_new_stage = self.last.as_ref().is_none_or(|(last, ..)| stage > *last);
        let is_due = self.last.as_ref().is_some_and(|(last, last_line, at)| {
            stage == *last && last_line != line && now.duration_since(*at) >= PROGRESS_INTERVAL
        });
        if !is_new_stage && (self.is_terminal || !is_due) {
            return None;
        }
        self.last = Some((stage, line.to_owned(), now));
        let announces = is_new_stage && stage == Stage::Outcomes;
        let more = if announces { "; further checks follow the summary" } else { "" };
        Some(format!("progress: {line}{more}"))
    }

    fn replace(&self, text: &str) {
        if self.is_terminal {
            let mut err = stderr().lock();
            let _nobody_reads =
                err.write_all(format!("\r\x1b[K{text}").as_bytes()).and_then(|()| err.flush());
        }
    }
}

impl Drop for Meter {
    /// Leaves a clean line for an error message.
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(cases_done: u64, stage: Option<CheckStage>) -> NodeProgress {
        let checks =
            stage.map(|stage| CheckProgress { stage, scripts_done: 1, scripts: 2, jobs: 3, runs: 5 });
        NodeProgress { has_started: true, cases_done, cases: 10, checks }
    }

    #[test]
    fn the_slowest_node_sets_the_stage() {
        let line = |nodes: &[NodeProgress]| status(nodes).unwrap().1;
        let (scripts, jobs) = (node(10, Some(CheckStage::Scripts)), node(10, Some(CheckStage::Jobs)));
        assert_eq!(status(&[]), None);
        assert_eq!(line(&[NodeProgress { has_started: false, ..node(0, None) }]), "preparing the sandbox");
        assert_eq!(line(&[node(4, None), jobs]), "stage 1 of 3 (outcomes): 14 of 20 cases");
        assert_eq!(line(&[scripts, jobs]), "stage 2 of 3 (idempotency, crashes): 2 of 4 scripts, 10 runs");
        assert_eq!(line(&[jobs, jobs]), "stage 3 of 3 (order, races): 6 jobs, 10 runs");
    }

    #[test]
    fn a_log_gets_each_stage_and_throttled_updates() {
        let mut meter = Meter { is_terminal: false, last: None };
        let start = Instant::now();
        let mut at =
            |seconds, stage, line| meter.whole_line(stage, line, start + Duration::from_secs(seconds));
        assert_eq!(at(0, Stage::Outcomes, "a").unwrap(), "progress: a; further checks follow the summary");
        assert_eq!(at(4, Stage::Outcomes, "b"), None);
        assert_eq!(at(5, Stage::Outcomes, "b").unwrap(), "progress: b");
        assert_eq!(at(60, Stage::Outcomes, "b"), None, "nothing has changed");
        assert_eq!(at(60, Stage::Outcomes, "c").unwrap(), "progress: c");
        assert_eq!(at(60, Stage::Checks(CheckStage::Scripts), "d").unwrap(), "progress: d");
    }
}
