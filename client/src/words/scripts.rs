//! Display text for hook script outcomes, as a phrase or a table cell, and remarks on a node's hook run.

use muster_core::hooks::ScriptOutcome;
use muster_proto::v1::{NodeReport, ScriptResult};

use super::text::visible_line;

/// A script's outcome, parsed; `None` for a kind that this program does not know.
pub fn outcome(script: &ScriptResult) -> Option<ScriptOutcome> {
    script.outcome.clone().and_then(|outcome| ScriptOutcome::try_from(outcome).ok())
}

pub fn passed(script: &ScriptResult) -> bool {
    outcome(script) == Some(ScriptOutcome::Passed)
}

/// The outcome in words: `exit code 3`.
pub fn outcome_text(script: &ScriptResult) -> String {
    outcome(script).map_or_else(|| "unknown outcome".to_owned(), |known| known.text())
}

/// The outcome in a cell of a table.
pub fn outcome_cell(script: &ScriptResult) -> String {
    use ScriptOutcome as O;
    match outcome(script) {
        None => "?".to_owned(),
        Some(O::Passed) => "ok".to_owned(),
        Some(O::Failed { code }) => format!("exit {code}"),
        Some(O::Killed { signal }) => format!("signal {signal}"),
        Some(O::TimedOut { .. }) => "time limit".to_owned(),
        Some(O::OverBudget { .. }) => "over budget".to_owned(),
        Some(O::NotBegun { .. }) => "not begun".to_owned(),
        Some(O::NotExecutable { .. }) => "not executable".to_owned(),
        Some(O::OutputTooLarge { .. }) => "too much output".to_owned(),
        Some(O::Ended) => "ended".to_owned(),
        Some(O::Lost) => "lost".to_owned(),
    }
}

/// What a node's row says beside its scripts.
pub fn remark(report: &NodeReport) -> String {
    let mut remarks = Vec::new();
    if let Some(why) = &report.not_reached {
        remarks.push(format!("unreachable: {}", visible_line(why)));
    }
    if report.lost {
        remarks.push("lost: the result of the run is unknown".to_owned());
    }
    if let Some(result) = &report.result {
        if let Some(failure) = &result.failure {
            remarks.push(format!("failed: {}", visible_line(failure)));
        }
        let skipped = result.skipped.iter();
        remarks.extend(skipped.map(|entry| {
            format!("skipped {} ({})", visible_line(&entry.name), super::skip_reason(entry.reason()))
        }));
    }
    remarks.join("; ")
}
