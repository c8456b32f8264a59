//! The output of `gnt-hooks rehearse`: findings on stdout, as text or as one JSON document.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{IsTerminal, Write, stderr},
};

use muster_core::{
    names::NodeName,
    rehearse::{Decision, DecisionChange, Grade, Remark, Report, Summary},
    text::counted,
};
use serde_json::{Value, json};

use super::{note, text::visible_line};

/// Decisions that are told of each script one by one; the rest is counted.
const DECISIONS_MAX: usize = 10;

/// The collected reports of all nodes, and the text to print as they arrive.
pub(crate) struct Output {
    json: bool,
    /// One without a name is this host.
    nodes: BTreeMap<Option<NodeName>, OnNode>,
    /// Several nodes find the same.
    told: BTreeSet<String>,
}

/// What was found on a node.
#[derive(Default)]
struct OnNode {
    cases: usize,
    done: u64,
    scripts: Vec<String>,
    missing: Vec<String>,
    decisions: Vec<Decision>,
    summaries: Vec<Summary>,
    remarks: Vec<Remark>,
    failure: Option<String>,
}

impl OnNode {
    /// Takes a report in; the text that it is worth at once.
    fn add(&mut self, report: Report) -> String {
        match report {
            Report::Begun { scripts, missing } => {
                missing.iter().for_each(|what| note(&format!("note: the sandbox lacks {what}")));
                let text = format!(
                    "trying {} on {}\n",
                    counted(scripts.len(), "script"),
                    counted(self.cases, "recorded case")
                );
                (self.scripts, self.missing) = (scripts, missing);
                text
            }
            Report::Progress { done, .. } => {
                self.done = done;
                String::new()
            }
            Report::Decision(decision) => {
                let of_script = self.decisions.iter().filter(|it| it.script == decision.script).count();
                let text = if of_script < DECISIONS_MAX { decision_line(&decision) } else { String::new() };
                self.decisions.push(decision);
                text
            }
            Report::Summary(summary) => {
                let text = summary_lines(&summary);
                self.summaries.push(summary);
                text
            }
            Report::Remark(remark) => {
                let text = if remark.grade == Grade::Note { String::new() } else { remark_lines(&remark) };
                self.remarks.push(remark);
                text
            }
        }
    }

    fn json(&self, node: Option<&NodeName>) -> Value {
        json!({
            "node": node,
            "cases": self.cases,
            "scripts": self.scripts,
            "missing": self.missing,
            "summaries": self.summaries,
            "decisions": self.decisions,
            "remarks": self.remarks,
            "failure": self.failure,
        })
    }
}

impl Output {
    pub(crate) fn new(json: bool) -> Self {
        Output { json, nodes: BTreeMap::new(), told: BTreeSet::new() }
    }

    /// Says that scripts are tried on so many cases of a node.
    pub(crate) fn begin(&mut self, node: Option<&NodeName>, cases: usize) {
        self.nodes.insert(node.cloned(), OnNode { cases, ..OnNode::default() });
    }

    /// The text that a report is worth at once.
    pub(crate) fn add(&mut self, node: Option<&NodeName>, report: Report) -> String {
        let is_finding = matches!(report, Report::Decision(_) | Report::Remark(_));
        let text = self.nodes.entry(node.cloned()).or_default().add(report);
        let done: u64 = self.nodes.values().map(|node| node.done).sum();
        let of: usize = self.nodes.values().map(|node| node.cases).sum();
        if self.json || text.is_empty() || (is_finding && !self.told.insert(text.clone())) {
            progress(&format!("{done} of {of} cases"));
            return String::new();
        }
        progress("");
        match node.filter(|_| self.nodes.len() > 1) {
            Some(node) => format!("{node}: {text}"),
            None => text,
        }
    }

    /// Nothing was to be tried there.
    pub(crate) fn forget(&mut self, node: &NodeName) {
        self.nodes.remove(&Some(node.clone()));
    }

    /// Scripts could not be tried there, or not to the end.
    pub(crate) fn failed(&mut self, node: &NodeName, why: &str) {
        progress("");
        note(&format!("{node}: could not try the scripts: {}", visible_line(why)));
        self.nodes.entry(Some(node.clone())).or_default().failure = Some(why.to_owned());
    }

    /// The nodes where scripts could not be tried.
    pub(crate) fn failed_nodes(&self) -> String {
        let failed = self.nodes.iter().filter(|(_, on)| on.failure.is_some());
        let names: Vec<&str> = failed.filter_map(|(node, _)| Some(node.as_ref()?.as_str())).collect();
        names.join(", ")
    }

    /// Whether there is something to be mended, or to be known before the scripts are used.
    pub(crate) fn has_findings(&self) -> bool {
        let is_fault = |remark: &Remark| remark.grade == Grade::Fault;
        self.nodes.values().any(|on| !on.decisions.is_empty() || on.remarks.iter().any(is_fault))
    }

    /// Whether a script would decide otherwise than the present one.
    pub(crate) fn decides_otherwise(&self) -> bool {
        let mut decisions = self.nodes.values().flat_map(|on| &on.decisions);
        decisions.any(|decision| decision.change != DecisionChange::NotJudged)
    }

    /// What is printed when all is over.
    pub(crate) fn end(&self) -> String {
        progress("");
        if self.json {
            let nodes: Vec<Value> = self.nodes.iter().map(|(node, on)| on.json(node.as_ref())).collect();
            return format!("{:#}", json!({ "nodes": nodes }));
        }
        let tried = || self.nodes.values().filter(|on| on.failure.is_none());
        let notes = tried().flat_map(|on| &on.remarks).filter(|it| it.grade == Grade::Note).count();
        let mut text = if tried().count() == 0 || !self.told.is_empty() {
            ""
        } else if tried().all(|on| on.scripts.is_empty()) {
            "nothing to try: these scripts are already deployed, or node-local scripts of the same names override them\n"
        } else {
            "nothing found\n"
        }
        .to_owned();
        if notes > 0 {
            let notes = counted(notes, "note");
            text.push_str(&format!(
                "{notes} on harmless differences, such as lines that are appended again: see --json\n"
            ));
        }
        text
    }
}

/// Replaces the last such text, where somebody looks on.
fn progress(text: &str) {
    let mut err = stderr().lock();
    if err.is_terminal() {
        let _nobody_reads = err.write_all(format!("\r\x1b[K{text}").as_bytes()).and_then(|()| err.flush());
    }
}

/// Whether a failure denies the operation; scripts that run later are only logged.
fn denies(script: &str) -> bool {
    script.split_once('/').is_some_and(|(directory, _)| directory.ends_with("-pre.d"))
}

fn decision_line(decision: &Decision) -> String {
    let Decision { script, job, job_summary, change, words } = decision;
    let change = match (change, denies(script)) {
        (DecisionChange::WouldDeny, true) => "would deny",
        (DecisionChange::WouldAllow, true) => "would allow",
        (DecisionChange::WouldDeny, false) => "would fail for",
        (DecisionChange::WouldAllow, false) => "would pass for",
        (DecisionChange::NotJudged, _) => "cannot be judged on",
    };
    format!("{script} {change} job {job}, {job_summary}: {}\n", visible_line(words))
}

fn summary_lines(summary: &Summary) -> String {
    let Summary { script, cases, would_deny, would_allow, not_judged, outside } = summary;
    let jobs = counted(*cases, "job");
    let mut parts = Vec::new();
    let (deny, allow) = match denies(script) {
        true => (("deny", "allows"), ("allow", "denies")),
        false => (("fail for", "passes"), ("pass for", "fails")),
    };
    for (count, (would, does)) in [(would_deny, deny), (would_allow, allow)] {
        if *count > 0 {
            parts.push(format!("would {would} {count} that it currently {does}"));
        }
    }
    if *not_judged > 0 {
        parts.push(format!("cannot be judged on {not_judged}"));
    }
    if parts.is_empty() {
        parts.push("no change in outcome".to_owned());
    }
    let mut text = format!("{script}, on {jobs}: {}\n", parts.join(", "));
    if !outside.is_empty() {
        text.push_str(&format!(
            "  it tried to access what the sandbox does not have: {}\n",
            outside.join(", ")
        ));
    }
    text
}

fn remark_lines(remark: &Remark) -> String {
    let grade = match remark.grade {
        Grade::Fault => "fault",
        Grade::Advice => "advice",
        Grade::Note => "note",
    };
    let mut text = format!("{grade}: {}\n", visible_line(&remark.text));
    for detail in &remark.details {
        text.push_str(&format!("  {}\n", visible_line(detail)));
    }
    text
}
