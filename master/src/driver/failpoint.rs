//! Failpoints: named points at which the daemon kills itself, to test what a crash there leaves behind.
//!
//! `muster-masterd --failpoints` lists them; `MUSTER_FAILPOINT=NAME[:N]` arms one for its N-th pass. With `NAME:panic` the
//! thread that passes it panics instead.

use std::sync::atomic::{AtomicU32, Ordering};

use muster_core::engine::{JobPhase, Stage};

/// Arms one.
pub const VARIABLE: &str = "MUSTER_FAILPOINT";

/// Every place: before a record is durable, and after it is but before its effects.
pub const NAMES: &[&str] = &[
    "submit.before",
    "submit.after",
    "placement.before",
    "placement.after",
    "pre-hooks.before",
    "pre-hooks.after",
    "step.before",
    "step.after",
    "step.answered",
    "commit.before",
    "commit.after",
    "cleanup.before",
    "cleanup.after",
    "post-hooks.before",
    "post-hooks.after",
    "undo.before",
    "undo.after",
    "end-hooks.before",
    "end-hooks.after",
    "done.before",
    "done.after",
];

/// The error for an environment variable that names no failpoint.
#[derive(Debug, thiserror::Error)]
#[error("MUSTER_FAILPOINT={0:?} is not one of: {names}", names = NAMES.join(", "))]
pub struct UnknownFailpoint(String);

/// The armed failpoint, if any.
#[derive(Debug, Default)]
pub struct Failpoints {
    armed: Option<(&'static str, AtomicU32)>,
    panics: bool,
}

impl Failpoints {
    /// Reads `MUSTER_FAILPOINT`.
    ///
    /// # Errors
    /// When the variable names no failpoint or no count.
    pub fn from_env() -> Result<Self, UnknownFailpoint> {
        let Ok(text) = std::env::var(VARIABLE) else { return Ok(Failpoints::default()) };
        let (name, count) = text.split_once(':').unwrap_or((&text, "1"));
        let panics = count == "panic";
        let count = if panics { "1" } else { count };
        let name = NAMES.iter().find(|known| **known == name);
        let (Some(name), Ok(count @ 1..)) = (name, count.parse::<u32>()) else {
            return Err(UnknownFailpoint(text));
        };
        Ok(Failpoints { armed: Some((name, AtomicU32::new(count))), panics })
    }

    /// Passes a place; the process ends here when it is the armed one and its turn has come.
    pub fn pass(&self, name: &str) {
        assert!(NAMES.contains(&name), "failpoint {name} is not listed");
        if let Some((armed, left)) = &self.armed
            && *armed == name
            && left.fetch_sub(1, Ordering::SeqCst) == 1
        {
            assert!(!self.panics, "failpoint {name} was reached");
            tracing::error!(failpoint = name, "killing this process");
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL).ok();
            std::process::abort();
        }
    }
}

/// The place at which a job in this phase is recorded; `moment` is `before` or `after`. A job that waits was submitted,
/// which is a place of its own.
pub fn place(phase: &JobPhase, moment: &str) -> Option<String> {
    let name = match phase {
        JobPhase::Waiting | JobPhase::Deferred { .. } | JobPhase::Children { .. } => return None,
        JobPhase::Working { stage, .. } => match stage {
            Stage::Placing(_) => "placement",
            Stage::PreHooks => "pre-hooks",
            Stage::Step { .. } => "step",
            Stage::Cleanup { .. } => "cleanup",
            Stage::PostHooks => "post-hooks",
            Stage::Undo { .. } => "undo",
            // Nothing happens when a job becomes blocked: its next answer is a place again.
            Stage::Blocked { .. } => return None,
        },
        JobPhase::Ending { .. } => "end-hooks",
        JobPhase::Done { .. } => "done",
    };
    Some(format!("{name}.{moment}"))
}
