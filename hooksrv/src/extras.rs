//! Optional additions to a hook run: a global directory, and temporary files for the scripts.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_core::hooks::{Captured, Env, HookPhase, HookPolicy, ScriptOutcome, ScriptResult};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::directory_name::DirectoryName;

/// What a script gets before KILL is part of the budget.
const GRACE: Duration = muster_host::GRACE;

/// The global directory of a run, or that of an effect; its scripts are reported under the directory's name.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GlobalRequest {
    pub directory: DirectoryName,
    /// Before the operation: it runs before the other directory then, and after it else.
    pub phase: HookPhase,
    /// Variables that differ from the run's.
    pub env: Env,
    pub policy: HookPolicy,
}

/// The additions to a run besides its own directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Extras {
    pub global: Option<GlobalRequest>,
    /// The directories of the job's effects, which run between the global one and the operation's own.
    pub effects: Vec<GlobalRequest>,
    /// The operation's own directory does not run.
    pub only_global: bool,
    /// The operation's own directory includes the copies from former masters: this node is the master's (hook rule C2).
    pub with_copies: bool,
    /// Contents of files by the variable, without prefix, that names them.
    pub files: BTreeMap<String, String>,
}

/// A phase's time budget on this node; every directory's budget counts from the start of the run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    begin: Instant,
    ms: u64,
}

impl Budget {
    /// The budget of a directory, where it has one.
    pub(crate) fn of(policy: &HookPolicy, begin: Instant) -> Option<Budget> {
        policy.budget_ms.map(|ms| Budget { begin, ms })
    }

    /// The moment at which a running script is told to end.
    pub(crate) fn ends_at(&self) -> Instant {
        self.begin + Duration::from_millis(self.ms).saturating_sub(GRACE)
    }

    /// Whether no other script begins.
    pub(crate) fn is_used_up(&self) -> bool {
        Instant::now() >= self.ends_at()
    }

    /// How a script ends whose time is over.
    pub(crate) fn over(&self) -> ScriptOutcome {
        ScriptOutcome::OverBudget { budget_ms: self.ms }
    }

    /// What is said of a script that does not begin.
    pub(crate) fn not_begun(&self, name: &str) -> ScriptResult {
        ScriptResult {
            name: name.to_owned(),
            outcome: ScriptOutcome::NotBegun { budget_ms: self.ms },
            duration_ms: 0,
            stdout: Captured::default(),
            stderr: Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        }
    }
}
