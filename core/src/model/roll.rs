//! The progress of `gnt-cluster roll`.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::names::NodeName;

/// An unfinished roll. It is running while a job works on it, and stopped otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roll {
    /// Identifies the chain of jobs that may advance it. Resuming starts another chain.
    pub chain: Uuid,
    pub done: Vec<NodeName>,
    pub current: NodeName,
    pub stage: RollStage,
    pub pending: Vec<NodeName>,
    pub expect_reboot: bool,
    pub ignore_unmovable: bool,
    /// The limit of each wait.
    pub timeout_ms: u64,
}

/// The next thing to do for the current node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollStage {
    /// Wait until the cluster can spare it.
    Prepare,
    /// Put it into maintenance and empty it. Once it is empty, run its scripts.
    Service,
    /// End its maintenance.
    Restore,
    /// Wait for its replicas and its master daemon.
    Rejoin,
}

impl RollStage {
    /// Describes the stage for the operator.
    pub fn text(self) -> &'static str {
        match self {
            RollStage::Prepare => "waiting until the cluster can spare it",
            RollStage::Service => "emptying it and running its scripts",
            RollStage::Restore => "ending its maintenance",
            RollStage::Rejoin => "waiting for its replicas and the master candidates",
        }
    }
}

impl Roll {
    /// Moves on to the next node; `None` if there is none.
    pub(crate) fn next_node(self) -> Option<Roll> {
        let (current, pending) = self.pending.split_first()?;
        Some(Roll { current: current.clone(), pending: pending.to_vec(), stage: RollStage::Prepare, ..self })
    }
}
