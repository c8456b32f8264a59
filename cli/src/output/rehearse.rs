//! The output of `gnt-hooks rehearse`: findings on stdout, as text or as one JSON document, and progress on stderr.

mod progress;

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    names::NodeName,
    rehearse::{CheckProgress, Decision, DecisionChange, Grade, Remark, Report, Summary},
    text::counted,
};
use serde_json::{Value, json};

pub(crate) use self::progress::PROGRESS_INTERVAL;
use self::progress::{Meter, NodeProgress};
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
    meter: Meter,
}

/// What was found on a node.
#[derive(Default)]
struct OnNode {
    cases: usize,
    has_started: bool,
    done: u64,
    checks: Option<CheckProgress>,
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
                (self.has_started, self.scripts, self.missing) = (true, scripts, missing);
                text
            }
            Report::Progress { done, .. } => {
                self.done = done;
                String::new()
            }
            Report::Checks(progress) => {
                self.checks = Some(progress);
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
            Report::Answer { .. } => String::new(),
            Report::Remark(remark) => {
                let text = if remark.grade == Grade::Note { String::new() } else { remark_lines(&remark) };
                self.remarks.push(remark);
                text
            }
        }
    }

    /// Returns `None` if the node has failed, or has no scripts to try.
    fn progress(&self) -> Option<NodeProgress> {
        let is_idle = self.failure.is_some() || (self.has_started && self.scripts.is_empty());
        let cases = u64::try_from(self.cases).unwrap_or(u64::MAX);
        (!is_idle).then_some(NodeProgress {
            has_started: self.has_started,
            cases_done: self.done,
            cases,
            checks: self.checks,
        })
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
        Output { json, nodes: BTreeMap::new(), told: BTreeSet::new(), meter: Meter::new() }
    }

    /// Says that scripts are tried on so many cases of a node.
    pub(crate) fn begin(&mut self, node: Option<&NodeName>, cases: usize) {
        self.nodes.insert(node.cloned(), OnNode { cases, ..OnNode::default() });
    }

    /// The text that a report is worth at once.
    pub(crate) fn add(&mut self, node: Option<&NodeName>, report: Report) -> String {
        let is_finding = matches!(report, Report::Decision(_) | Report::Remark(_));
        self.meter.clear();
        let text = self.nodes.entry(node.cloned()).or_default().add(report);
        if self.json || text.is_empty() || (is_finding && !self.told.insert(text.clone())) {
            return String::new();
        }
        match node.filter(|_| self.nodes.len() > 1) {
            Some(node) => format!("{node}: {text}"),
            None => text,
        }
    }

    /// Shows the progress on stderr, as far as the throttle allows. Call it after each report has been printed, and when none has
    /// arrived for [`PROGRESS_INTERVAL`], to show an update that was held back.
    pub(crate) fn show_progress(&mut self) {
        let nodes: Vec<NodeProgress> = self.nodes.values().filter_map(OnNode::progress).collect();
        self.meter.show(&nodes);
    }

    /// Nothing was to be tried there.
    pub(crate) fn forget(&mut self, node: &NodeName) {
        self.nodes.remove(&Some(node.clone()));
    }

    /// Scripts could not be tried there, or not to the end.
    pub(crate) fn failed(&mut self, node: &NodeName, why: &str) {
        self.meter.clear();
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
        self.meter.clear();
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

/// Whether a failure denies the operation; scripts that run later are only logged.
fn denies(script: &str) -> bool {
    script.split_once('/').is_some_and(|(directory, _)| directory.ends_with("-pre.d"))
}

fn decision_line(decision: &Decision) -> String {
    let Decision { script, job, job_summary, change, words } = decision;
    if words == Decision::REMOVED {
        let effect = match (change, denies(script)) {
            (DecisionChange::WouldAllow, true) => "it would no longer deny",
            (DecisionChange::WouldAllow, false) => "it would no longer fail for",
            // A missing script cannot deny anything.
            (DecisionChange::NotJudged | DecisionChange::WouldDeny, _) => "the effect cannot be judged on",
        };
        return format!("{script} is missing from the new set: {effect} job {job}, {job_summary}\n");
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: &str = "instance-add-pre.d/10-quota";

    fn line(change: DecisionChange, words: &str) -> String {
        let (script, job_summary) = (QUOTA.to_owned(), "INSTANCE_ADD(big)".to_owned());
        decision_line(&Decision { script, job: 39, job_summary, change, words: words.to_owned() })
    }

    #[test]
    fn every_decision_starts_with_its_script() {
        for change in [DecisionChange::WouldDeny, DecisionChange::WouldAllow, DecisionChange::NotJudged] {
            assert!(line(change, "exit code 1").starts_with(QUOTA));
            assert!(line(change, Decision::REMOVED).starts_with(QUOTA));
        }
        assert_eq!(
            line(DecisionChange::WouldAllow, "removed"),
            format!(
                "{QUOTA} is missing from the new set: it would no longer deny job 39, INSTANCE_ADD(big)\n"
            )
        );
    }
}
