//! The outcome of a job: success, cancellation, or an error with its objections.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    backup_health::evidence::error_line,
    hooks::{Objection, summaries},
    name_ranges::name_ranges,
    refusal::Cause,
};

/// Most that scripts are told of an error, in bytes.
const ERROR_BYTES_MAX: usize = 256 * 1024;

/// The outcome's kind, stable for callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// Checks said no; nothing was begun.
    Refused,
    /// A pre script said no; nothing was changed.
    Denied,
    /// Something failed; what was done is undone.
    Failed,
    /// Interrupted too often; what was done is undone.
    Interrupted,
}

impl ErrorKind {
    /// As JSON shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            ErrorKind::Refused => "refused",
            ErrorKind::Denied => "denied",
            ErrorKind::Failed => "failed",
            ErrorKind::Interrupted => "interrupted",
        }
    }
}

/// The reason why a job failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobError {
    pub kind: ErrorKind,
    pub message: String,
    /// Everything that denied (hook rule R1).
    pub objections: Vec<Objection>,
    /// Set for a refusal, and for a workflow that one has stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Done and committed (or checked, in a dry run).
    Success,
    /// Ended on request; what was done is undone.
    Canceled,
    /// Not done; what was done is undone.
    Error(JobError),
}

impl JobError {
    pub fn new(kind: ErrorKind, message: String) -> Self {
        JobError { kind, message, objections: Vec::new(), cause: None }
    }

    pub(super) fn refused(message: String, cause: Cause) -> Self {
        JobError { cause: Some(cause), ..JobError::new(ErrorKind::Refused, message) }
    }

    /// Builds an error whose message is `what` followed by the nodes that objected.
    pub(super) fn of_hooks(kind: ErrorKind, what: &str, objections: Vec<Objection>) -> Self {
        let nodes: BTreeSet<&str> = objections.iter().map(|objection| objection.node.as_str()).collect();
        JobError { kind, message: format!("{what} on {}", name_ranges(nodes)), objections, cause: None }
    }

    /// Returns it in one line of limited length, for records of failures.
    pub fn line(&self) -> String {
        let objections = Vec::from_iter(self.objections.iter().map(Objection::line)).join("; ");
        if objections.is_empty() {
            error_line(&self.message)
        } else {
            error_line(&format!("denied by {objections}"))
        }
    }

    /// The whole of it, for people: the message, then each objection with the script's output.
    pub fn text(&self) -> String {
        let mut text = format!("{}: {}\n", self.kind.as_str(), self.message);
        let scripts = self.objections.iter().filter_map(|it| Some((&it.node, it.script.as_ref()?)));
        for (nodes, script) in summaries(scripts) {
            text.push_str(&script.line(nodes));
            text.push('\n');
            for stream in [&script.stdout, &script.stderr] {
                let output = stream.text();
                text.push_str(&output);
                text.push_str(if output.is_empty() || output.ends_with('\n') { "" } else { "\n" });
            }
        }
        for Objection { node, reason, .. } in &self.objections {
            text.extend(reason.as_ref().map(|reason| format!("{node}: {reason}\n")));
        }
        if text.len() > ERROR_BYTES_MAX {
            text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
            text.push_str("\n[cut]\n");
        }
        text
    }
}

impl Objection {
    /// Names the script that denied, with the first line of its output.
    pub fn line(&self) -> String {
        let Objection { node, script, reason } = self;
        let Some(script) = script else {
            return format!("the hooks on {node}: {}", reason.as_deref().unwrap_or("no reason was given"));
        };
        let output = [script.stderr.text(), script.stdout.text()];
        let first = output.iter().flat_map(|text| text.lines()).find(|line| !line.trim().is_empty());
        let words = first.map(|line| format!(": {line}")).unwrap_or_default();
        format!("{} on {node} ({}){words}", script.name, script.outcome.text())
    }
}
