//! The findings of a rehearsal, as plain data.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Answer, Entry, ScriptId};

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    /// Worth knowing, nothing to mend.
    Note,
    /// Right as it is, but only because of something that is easily changed, like a name.
    Advice,
    Fault,
}

/// A problem between scripts, or between runs of one script, with the differences that show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub grade: Grade,
    pub problem: Problem,
    /// What is not the same at the two ends that `problem` speaks of. In a note each has its excuse, otherwise none has.
    pub differences: Vec<Difference>,
}

/// The kind of a finding, with the scripts involved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// After `before`, it matters which of two scripts runs first. One end: in this order; the other: the other way round.
    Order { before: Vec<ScriptId>, scripts: [ScriptId; 2] },
    /// Two scripts rewrite the same files and hold no common lock: when they run at the same time, a change can get lost. One
    /// end: with the change of one only; the other: with both.
    Race { scripts: [ScriptId; 2] },
    /// All scripts run twice. One end: after the first time; the other: after the second.
    SecondRun,
    /// A script is killed and run again. One end: it was never killed; the other: it was, at this one of its [`Run::writes`].
    ///
    /// [`Run::writes`]: super::Run::writes
    Killed { script: ScriptId, write: u32 },
    /// A script's work is taken back by a later one. One end: after all scripts; the other: after this one has run once more.
    Undone { script: ScriptId, by: ScriptId },
    /// A post script answers otherwise where no pre script ran. One end: with pre scripts; the other: without.
    NeedsPre {
        post: ScriptId,
        /// What pre scripts made or changed and this one asked for.
        made: Vec<(ScriptId, PathBuf)>,
    },
    /// These scripts get in each other's way in more situations than were tried.
    NotAllTried { scripts: Vec<ScriptId> },
}

/// A difference between the results of two sequences of scripts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Whose answer it is, or who changed the path last.
    pub script: ScriptId,
    pub subject: Subject,
    /// Why it is not held against the scripts.
    pub excuse: Option<IgnoreReason>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    Answer { one: Answer, other: Answer },
    Path { path: PathBuf, one: Entry, other: Entry },
}

/// The reason why a difference is harmless.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IgnoreReason {
    /// The same lines, in another order.
    LineOrder,
    /// A run more has appended its lines once more.
    LinesAgain,
    /// The same scripts in the same order, from the same files, don't give the same either: time or chance.
    OtherEachRun,
}

impl Finding {
    /// At most two findings: what counts, and a note of what is excused.
    pub(super) fn graded(grade: Grade, problem: &Problem, differences: Vec<Difference>) -> Vec<Self> {
        let (excused, real): (Vec<_>, Vec<_>) = differences.into_iter().partition(|it| it.excuse.is_some());
        [(grade, real), (Grade::Note, excused)]
            .into_iter()
            .filter(|(_, differences)| !differences.is_empty())
            .map(|(grade, differences)| Finding { grade, problem: problem.clone(), differences })
            .collect()
    }
}
