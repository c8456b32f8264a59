//! The matrix of nodes and hook scripts on a job's page: the result of each script, and those still to run.

use std::collections::BTreeSet;

use maud::{Html, html};
use muster_client::words::{
    scripts::{merged_reports, outcome_cell, outcome_text, passed, remark},
    text::{counted, duration, visible_line},
};
use muster_proto::v1::{HookPhase, HooksGoing, Job, NodeReport, ScriptResult};

use crate::console::ui::{Severity, link};

/// A node's part in a phase.
struct Row<'a> {
    node: &'a str,
    /// That it runs, in order.
    scripts: Vec<&'a str>,
    ended: &'a [ScriptResult],
    /// The whole node, once it has answered.
    time: Option<u64>,
    remark: String,
    is_over: bool,
    /// For how long its present script has been running.
    running_ms: u64,
}

impl<'a> Row<'a> {
    fn of_report(report: &'a NodeReport) -> Self {
        let ended = report.result.as_ref().map(|result| result.scripts.as_slice()).unwrap_or_default();
        Row {
            node: &report.node,
            scripts: ended.iter().map(|script| script.name.as_str()).collect(),
            ended,
            time: Some(report.duration_ms),
            remark: remark(report),
            is_over: true,
            running_ms: 0,
        }
    }

    fn going(node: &'a str, going: &'a HooksGoing) -> Self {
        let said = going.nodes.iter().find(|said| said.node == node);
        let ended = said.map(|said| said.ended.as_slice()).unwrap_or_default();
        let mut scripts: Vec<&str> = said.iter().flat_map(|said| &said.scripts).map(String::as_str).collect();
        for script in ended {
            if !scripts.contains(&script.name.as_str()) {
                scripts.push(&script.name);
            }
        }
        let is_over = said.is_some_and(|said| said.over);
        let remark = if said.is_none() { "no response yet".to_owned() } else { String::new() };
        let running_ms = said.map_or(0, |said| said.running_ms);
        Row { node, scripts, ended, time: None, remark, is_over, running_ms }
    }

    fn is_silent(&self) -> bool {
        self.scripts.is_empty() && self.remark.is_empty()
    }

    /// Whether it stands for several nodes. No node's name has these characters.
    fn is_merged(&self) -> bool {
        self.node.contains(['[', ','])
    }

    /// What there is to say of a script: `None` if the node does not run it.
    fn cell(&self, name: &str) -> Option<Cell<'a>> {
        if let Some(script) = self.ended.iter().find(|script| script.name == name) {
            return Some(Cell::Ended(script));
        }
        let position = self.scripts.iter().position(|known| *known == name)?;
        // They run one after the other.
        let is_next = position == self.ended.len() && !self.is_over;
        Some(if is_next { Cell::Running(self.running_ms) } else { Cell::Waiting })
    }
}

enum Cell<'a> {
    Ended(&'a ScriptResult),
    /// For so many milliseconds.
    Running(u64),
    Waiting,
}

/// A phase of a job's hooks; empty for one that has not begun, or in which there was nothing to run.
pub(crate) fn phase(job: &Job, phase: HookPhase) -> Html {
    let (reports, nodes, title) = match phase {
        HookPhase::Pre => (&job.pre, &job.pre_nodes, "Pre hooks"),
        HookPhase::Post => (&job.post, &job.post_nodes, "Post hooks"),
        HookPhase::Failed | HookPhase::Unspecified => return html! {},
    };
    let going = job.hooks.as_ref().filter(|going| reports.is_empty() && going.phase() == phase);
    let has_content = |report: &&NodeReport| !Row::of_report(report).is_silent();
    let shown: Vec<NodeReport> = reports.iter().filter(has_content).cloned().collect();
    let merged = merged_reports(&shown);
    let rows: Vec<Row<'_>> = match going {
        Some(going) => nodes.iter().map(|node| Row::going(node, going)).collect(),
        None => merged.iter().map(Row::of_report).collect(),
    };
    let (silent, told): (Vec<_>, Vec<_>) = rows.into_iter().partition(Row::is_silent);
    let silent = silent.len() + reports.len() - shown.len();
    // In the order in which any node would run them.
    let names: BTreeSet<&str> = told.iter().flat_map(|row| row.scripts.iter().copied()).collect();
    let has_times = told.iter().any(|row| row.time.is_some());
    html! {
        @if !told.is_empty() {
            h2 { (title) }
            div .wide { table .matrix {
                thead { tr { th scope="col" { "Node" } @for name in &names { th scope="col" { (visible_line(name)) } } th scope="col" { @if has_times { "Total" } } } }
                tbody { @for row in &told {
                    tr {
                        th scope="row" { @if row.is_merged() { (row.node) } @else { (link("nodes", row.node)) } }
                        @for name in &names { (cell(job, phase, row, name)) }
                        @match row.time {
                            Some(time) if row.remark.is_empty() => td .remark data-title="Total" { (duration(time)) },
                            _ => td .remark { (row.remark) },
                        }
                    }
                } }
            } }
            @if silent > 0 { p .more { "And " (counted(silent, "node")) " without scripts" } }
        }
    }
}

fn cell(job: &Job, phase: HookPhase, row: &Row<'_>, name: &str) -> Html {
    let Some(cell) = row.cell(name) else {
        return html! { td .none { @if row.remark.is_empty() { "not installed" } @else { "–" } } };
    };
    match cell {
        Cell::Ended(script) => {
            let mood = mood(job, phase, row, script);
            let time = duration(script.duration_ms);
            html! { td .(mood.class()) data-title=(visible_line(name)) title={ (visible_line(&outcome_text(script))) ", after " (time) } {
                b { (outcome_cell(script)) } " " small { (time) }
            } }
        }
        Cell::Running(ms) => html! {
            td .busy data-title=(visible_line(name)) { b { "running" } " " small { (duration(ms)) } }
        },
        Cell::Waiting => html! {
            td .off data-title=(visible_line(name)) { @if row.is_over { "did not run" } @else { "waiting" } }
        },
    }
}

/// A script that did not succeed is one of the reasons of a denial, or only worth a warning.
fn mood(job: &Job, phase: HookPhase, row: &Row<'_>, script: &ScriptResult) -> Severity {
    if passed(script) {
        return Severity::Good;
    }
    let objections = job.error.iter().flat_map(|error| &error.objections);
    let objects = |other: &ScriptResult| other.name == script.name && other.outcome == script.outcome;
    let denied = phase == HookPhase::Pre
        && objections
            .filter(|objection| row.is_merged() || objection.node == row.node)
            .any(|objection| objection.script.as_ref().is_some_and(objects));
    // While a phase goes on, nobody has decided yet.
    if denied { Severity::Bad } else { Severity::Warning }
}

#[cfg(test)]
mod tests {
    use muster_client::words::examples::{denied, script};
    use muster_proto::v1::{HookResult, NodeGoing, script_outcome::Kind};

    use super::*;

    /// The cells' classes, row by row.
    fn classes(job: &Job) -> Vec<String> {
        let page = phase(job, HookPhase::Pre).into_string();
        let cells = page.split("<td").skip(1);
        cells
            .map(|cell| {
                cell.split_once("class=\"").map_or("", |(_, rest)| rest.split('"').next().unwrap()).to_owned()
            })
            .collect()
    }

    #[test]
    fn the_matrix_fills_in() {
        let failed = |name| script(name, Kind::FailedCode(3), b"", b"");
        let going = |scripts: &[&str], ended, over| HooksGoing {
            phase: HookPhase::Pre.into(),
            nodes: vec![NodeGoing {
                node: "node1".to_owned(),
                scripts: scripts.iter().map(|name| (*name).to_owned()).collect(),
                ended,
                over,
                running_ms: 7,
            }],
        };
        let job = |hooks| Job {
            pre_nodes: vec!["node1".to_owned(), "node2".to_owned()],
            hooks: Some(hooks),
            ..Job::default()
        };
        let both = ["10-check", "20-limit"];
        assert_eq!(
            classes(&job(going(&both, Vec::new(), false))),
            ["busy", "off", "remark", "none", "none", "remark"]
        );
        assert_eq!(
            classes(&job(going(&both, vec![failed("10-check")], false)))[..3],
            ["warning", "busy", "remark"]
        );
        assert_eq!(
            classes(&job(going(&both, vec![failed("10-check")], true)))[..3],
            ["warning", "off", "remark"]
        );
    }

    #[test]
    fn who_denied_is_told_from_who_only_failed() {
        let result = HookResult {
            scripts: vec![
                script("10-check", Kind::FailedCode(3), b"", b""),
                script("<b>", Kind::FailedCode(1), b"", b""),
            ],
            ..HookResult::default()
        };
        let pre =
            vec![NodeReport { node: "node1".to_owned(), result: Some(result), ..NodeReport::default() }];
        let job = Job { pre, ..denied() };
        assert_eq!(classes(&job), ["bad", "warning", "remark"]);
        assert!(!phase(&job, HookPhase::Pre).into_string().contains("<b>&lt;b"), "names are text");
    }
}
