//! Display text for hook script outcomes, as a phrase or a table cell, and remarks on a node's hook run.

use muster_core::{
    hooks::{self, ScriptOutcome, group_identical},
    name_ranges::name_ranges,
};
use muster_proto::v1::{NodeReport, Objection, ScriptResult};

use super::{grouping::by_key, text::visible_line};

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

/// Merges objections that are identical on many nodes. A merged one has the nodes as ranges, such as `node[2-900]`, the
/// longest run time, and the output files of its first node.
pub fn merged(objections: &[Objection]) -> Vec<Objection> {
    // An objection without a script is compared by its reason.
    let result = |objection: &Objection| {
        let known = objection.script.clone().and_then(|script| hooks::ScriptResult::try_from(script).ok());
        known.unwrap_or_else(|| hooks::ScriptResult {
            name: objection.script.as_ref().map(|script| script.name.clone()).unwrap_or_default(),
            outcome: ScriptOutcome::Lost,
            duration_ms: 0,
            stdout: hooks::Captured::default(),
            stderr: hooks::Captured::default(),
            notes: objection.reason.iter().cloned().collect(),
            same_as: None,
            origin: None,
        })
    };
    let results: Vec<hooks::ScriptResult> = objections.iter().map(result).collect();
    let nodes = objections.iter().map(|objection| objection.node.as_str());
    let merge = |group: Vec<usize>| {
        let mut first = objections[group[0]].clone();
        first.node = name_ranges(group.iter().map(|index| objections[*index].node.as_str()));
        if let Some(script) = &mut first.script {
            script.duration_ms =
                group.iter().map(|index| results[*index].duration_ms).max().unwrap_or(script.duration_ms);
        }
        first
    };
    group_identical(&nodes.zip(&results).collect::<Vec<_>>()).into_iter().map(merge).collect()
}

/// Returns the results of a phase's scripts, [`merged`] like objections.
pub fn merged_results(reports: &[NodeReport]) -> Vec<(String, ScriptResult)> {
    let all = reports.iter().flat_map(|report| {
        let scripts = report.result.iter().flat_map(|result| &result.scripts);
        scripts.map(|script| Objection {
            node: report.node.clone(),
            script: Some(script.clone()),
            reason: None,
        })
    });
    merged(&all.collect::<Vec<_>>()).into_iter().filter_map(|it| Some((it.node, it.script?))).collect()
}

/// Merges the reports of many nodes whose scripts had the same outcomes, for a table with one row for each report. A merged
/// one has the nodes as ranges, and the longest run times.
pub fn merged_reports(reports: &[NodeReport]) -> Vec<NodeReport> {
    let key = |report: &NodeReport| {
        let scripts = report.result.iter().flat_map(|result| &result.scripts);
        (
            scripts.map(|script| (script.name.clone(), outcome_text(script))).collect::<Vec<_>>(),
            remark(report),
        )
    };
    let mut rows = Vec::new();
    for (_, group) in by_key(reports.iter().map(|report| (key(report), report))) {
        if group.len() < hooks::GROUP_MIN {
            rows.extend(group.into_iter().map(|report| (&report.node, report.clone())));
            continue;
        }
        let mut row =
            NodeReport { node: name_ranges(group.iter().map(|it| it.node.as_str())), ..group[0].clone() };
        for report in &group {
            row.duration_ms = row.duration_ms.max(report.duration_ms);
            let scripts = row.result.iter_mut().flat_map(|result| &mut result.scripts);
            for (longest, script) in scripts.zip(report.result.iter().flat_map(|result| &result.scripts)) {
                longest.duration_ms = longest.duration_ms.max(script.duration_ms);
            }
        }
        rows.push((&group[0].node, row));
    }
    rows.sort_by_key(|(first, _)| *first);
    rows.into_iter().map(|(_, row)| row).collect()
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
