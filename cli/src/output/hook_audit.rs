//! Output of `gnt-hooks audit` and `gnt-hooks run --present`.

use std::collections::BTreeSet;

use muster_core::{
    name_ranges::name_ranges,
    text::{counted, visible_line},
};
use muster_proto::v1::{
    GuardAuditDone, GuardDenial, GuardDoubt, ReplayedInstance, ScriptClass, ScriptResult,
};
use serde_json::{Value, json};

use super::{denial::script_text, list::Columns, scripts::script_json};

/// The results of a finished audit.
pub(crate) struct AuditReport {
    /// By instance and script.
    pub(crate) denials: Vec<GuardDenial>,
    pub(crate) doubts: Vec<GuardDoubt>,
    pub(crate) done: GuardAuditDone,
}

impl AuditReport {
    pub(crate) fn new(mut denials: Vec<GuardDenial>, doubts: Vec<GuardDoubt>, done: GuardAuditDone) -> Self {
        denials.sort_by(|one, other| (&one.instance, &one.script).cmp(&(&other.instance, &other.script)));
        AuditReport { denials, doubts, done }
    }

    pub(crate) fn text(&self) -> String {
        let mut text = if self.denials.is_empty() { String::new() } else { self.table() };
        for doubt in &self.doubts {
            text += &format!("{}\n", visible_line(&doubt.text));
        }
        let instances = counted(self.done.instances, "instance");
        if self.done.answers == 0 && self.doubts.is_empty() {
            return format!("No guard applies to the {instances}.\n");
        }
        let denied = BTreeSet::from_iter(self.denials.iter().map(|denial| &denial.instance)).len();
        let unknown = if self.doubts.is_empty() { "" } else { ", by the scripts that could be judged" };
        format!("{text}{denied} of {instances} would be denied{unknown}.\n")
    }

    fn table(&self) -> String {
        let mut table = Columns::new(2);
        table.titles(["Instance", "Script", "Nodes", "Mode", "Reason"].into_iter());
        for denial in &self.denials {
            let nodes = name_ranges(denial.nodes.iter().map(String::as_str));
            let modes = denial.modes.join(",");
            let cells = [&denial.instance, &denial.script, &nodes, &modes, &denial.text];
            table.row(cells.into_iter().map(|cell| visible_line(cell)));
        }
        table.render(&[false; 5])
    }

    pub(crate) fn json(&self) -> Value {
        let denial = |denial: &GuardDenial| {
            json!({
                "instance": denial.instance,
                "script": denial.script,
                "directories": denial.directories,
                "nodes": denial.nodes,
                "modes": denial.modes,
                "text": denial.text,
            })
        };
        let doubt = |doubt: &GuardDoubt| {
            json!({
                "script": doubt.script,
                "directories": doubt.directories,
                "nodes": doubt.nodes,
                "instances": doubt.instances,
                "reason": doubt.reason,
            })
        };
        json!({
            "instances": self.done.instances,
            "answers": self.done.answers,
            "denials": Vec::from_iter(self.denials.iter().map(denial)),
            "doubts": Vec::from_iter(self.doubts.iter().map(doubt)),
            "notes": self.done.notes,
        })
    }
}

/// The runs of a replay so far.
#[derive(Default)]
pub(crate) struct ReplayReport {
    pub(crate) instances: u64,
    /// Including the runs that ended with a warning.
    succeeded: u64,
    skipped: u64,
    pub(crate) failed: Vec<ReplayedInstance>,
}

impl ReplayReport {
    pub(crate) fn add(&mut self, replayed: ReplayedInstance) {
        if replayed.script.is_none() {
            self.skipped += 1;
            return;
        }
        match replayed.class() {
            ScriptClass::Success | ScriptClass::Warning => self.succeeded += 1,
            ScriptClass::Deferred | ScriptClass::Error | ScriptClass::Unspecified => {
                self.failed.push(replayed)
            }
        }
    }

    pub(crate) fn done(&self) -> u64 {
        self.succeeded + self.skipped + u64::try_from(self.failed.len()).unwrap_or_default()
    }

    fn unfinished(&self) -> u64 {
        self.instances.saturating_sub(self.done())
    }

    pub(crate) fn text(&self) -> String {
        let instances = counted(self.instances, "instance");
        let mut text = format!("{instances}: {} succeeded, {} failed", self.succeeded, self.failed.len());
        if self.skipped > 0 {
            text += &format!(", {} skipped (removed, or without this effect)", self.skipped);
        }
        if self.unfinished() > 0 {
            text += &format!(", {} unfinished", self.unfinished());
        }
        text + "\n"
    }

    pub(crate) fn json(&self) -> Value {
        let failed = |replayed: &ReplayedInstance| {
            let script = replayed.script.as_ref().map(script_json);
            json!({ "instance": replayed.instance, "script": script })
        };
        json!({
            "instances": self.instances,
            "succeeded": self.succeeded,
            "skipped": self.skipped,
            "unfinished": self.unfinished(),
            "failed": Vec::from_iter(self.failed.iter().map(failed)),
        })
    }
}

/// Shows the result and the output of one instance's run.
pub(crate) fn replayed_text(instance: &str, script: &ScriptResult, node: &str) -> String {
    format!("{}: {}", visible_line(instance), script_text(script, node))
}
