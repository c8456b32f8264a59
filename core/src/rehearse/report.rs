//! The reports that a rehearsal sends to users and programs.

use serde::{Deserialize, Serialize};

use super::Grade;
use crate::hooks::ScriptResult;

/// The timeouts after which a script is no longer asked for answers.
pub const TIMEOUTS_MAX: u32 = 3;

/// One message in the stream of a rehearsal on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// Comes first.
    Begun {
        /// The scripts that are tried, each as `DIRECTORY/NAME`.
        scripts: Vec<String>,
        /// What the copy of the machine lacks, in words.
        missing: Vec<String>,
    },
    /// How many of the recorded cases are done.
    Progress { done: u64, of: u64 },
    /// A script decides otherwise in a recorded case, or nobody can say whether it does.
    Decision(Decision),
    /// All cases of a script.
    Summary(Summary),
    /// What scripts do to each other's work, or to their own when they run again.
    Remark(Remark),
    /// The progress of the checks, which follow the summaries.
    Checks(CheckProgress),
    /// A script's answer to a case, in a rehearsal that only asks for answers. Its name is `DIRECTORY/NAME`.
    Answer {
        job: u64,
        script: Box<ScriptResult>,
        /// It asked for something that the sandbox lacks.
        is_blind: bool,
        /// The reason for `is_blind`, in words. A node of the previous release gives none.
        obstacle: String,
    },
}

/// The progress of the checks on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckProgress {
    pub stage: CheckStage,
    /// Scripts that have been through [`CheckStage::Scripts`].
    pub scripts_done: u64,
    pub scripts: u64,
    /// Jobs that [`CheckStage::Jobs`] compares.
    pub jobs: u64,
    /// Script runs of both stages so far. Their total is not known in advance.
    pub runs: u64,
}

/// The stages of the checks, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckStage {
    /// Within one job: idempotency, crash recovery, and scripts that depend on each other.
    Scripts,
    /// Between jobs: order and races.
    Jobs,
}

/// A case in which a script's outcome changes, or cannot be judged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// As `DIRECTORY/NAME`.
    pub script: String,
    pub job: u64,
    /// For example `INSTANCE_ADD(web1)`.
    pub job_summary: String,
    pub change: DecisionChange,
    /// The script's exit status and its last line of output, or [`Decision::REMOVED`].
    pub words: String,
}

impl Decision {
    /// The `words` for a deployed script that is missing from the new set. Clients match on it, also across releases.
    pub const REMOVED: &'static str = "removed";
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DecisionChange {
    /// It fails where the present one passes: before an operation, that denies it.
    WouldDeny,
    /// It passes where the present one fails.
    WouldAllow,
    /// In a copy of the machine the present one does not give the answer that it gave in earnest.
    NotJudged,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub script: String,
    /// The recorded cases that it was tried on.
    pub cases: u64,
    pub would_deny: u64,
    pub would_allow: u64,
    pub not_judged: u64,
    /// What it asked for that a copy of the machine does not show, in words.
    pub outside: Vec<String>,
}

/// A finding as it is shown to users.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remark {
    pub grade: Grade,
    /// For programs: `order`, `race`, `second-run`, `killed`, `undone`, `needs-pre`, `not-all-tried`.
    pub kind: String,
    /// As `DIRECTORY/NAME`.
    pub scripts: Vec<String>,
    pub text: String,
    /// The witness: what ran, and what was different afterwards.
    pub details: Vec<String>,
}
