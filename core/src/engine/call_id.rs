//! IDs of a job's calls to nodes.

use std::fmt;

use crate::hooks::HookPhase;

/// How the calls that tell scripts of a job's end are named.
pub const END_STEP: &str = "end";

/// The position of a call within its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallStep {
    /// The scripts of a phase.
    Hooks(HookPhase),
    /// The post directories of the job's effects.
    Effects,
    /// The scripts of `instance-place.d`.
    Place,
    /// The site's allocator program.
    Allocator,
    /// The failed hooks after a denied choice of nodes.
    Retract,
    /// A step of the plan, by its index.
    Step(usize),
    Undo(usize),
    /// A cleanup, by its index.
    Cleanup(usize),
    /// The confirmation of the remaining copy before the retry of a cleanup.
    Survivor(usize),
}

impl fmt::Display for CallStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallStep::Hooks(HookPhase::Pre) => f.write_str("pre"),
            CallStep::Hooks(HookPhase::Post) => f.write_str("post"),
            CallStep::Hooks(HookPhase::Failed) => f.write_str(END_STEP),
            CallStep::Effects => f.write_str("effects"),
            CallStep::Place => f.write_str("place"),
            CallStep::Allocator => f.write_str("allocator"),
            CallStep::Retract => f.write_str("retract"),
            CallStep::Step(index) => write!(f, "{index}"),
            CallStep::Undo(index) => write!(f, "undo-{index}"),
            CallStep::Cleanup(index) => write!(f, "clean-{index}"),
            CallStep::Survivor(index) => write!(f, "keep-{index}"),
        }
    }
}

/// The idempotency key of a call: a retry with the same ID gets the first response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId {
    pub job: u64,
    pub step: CallStep,
    /// From 1.
    pub attempt: u32,
}

impl CallId {
    /// Whether the call takes a step back.
    pub fn is_undo(&self) -> bool {
        matches!(self.step, CallStep::Undo(_))
    }

    /// Whether it tells scripts of the job's end.
    pub fn tells_of_end(&self) -> bool {
        self.step == CallStep::Hooks(HookPhase::Failed)
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.job, self.step, self.attempt)
    }
}
