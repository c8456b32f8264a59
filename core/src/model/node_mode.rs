//! Temporary modes of a node, which set its `offline` and `drained` flags and restore them afterwards.

use serde::{Deserialize, Serialize};

use super::Node;

/// The reason why a node is temporarily out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeMode {
    /// Drained, and exempt from recovery.
    Maintenance,
    /// Offline because its host is silent. The master watches for its return.
    Lost {
        /// Milliseconds since 1970. It also tells this loss from others.
        since_ms: u64,
        /// Whether the fence command has succeeded since.
        fenced: bool,
    },
    /// Back after it was lost, and drained until it has proved stable.
    Probation,
}

/// A node's mode, with the state to return to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutOfService {
    mode: NodeMode,
    was_drained: bool,
}

impl NodeMode {
    pub fn as_str(self) -> &'static str {
        match self {
            NodeMode::Maintenance => "maintenance",
            NodeMode::Lost { .. } => "lost",
            NodeMode::Probation => "probation",
        }
    }
}

impl Node {
    pub fn mode(&self) -> Option<NodeMode> {
        self.out_of_service.map(|it| it.mode)
    }

    /// Returns the time at which it was declared lost, if it still is.
    pub fn lost_since_ms(&self) -> Option<u64> {
        if let Some(NodeMode::Lost { since_ms, .. }) = self.mode() { Some(since_ms) } else { None }
    }

    /// Whether it is lost, and the fence command has succeeded.
    pub fn is_fenced(&self) -> bool {
        matches!(self.mode(), Some(NodeMode::Lost { fenced: true, .. }))
    }

    /// Enters a mode, or returns to service.
    pub fn set_mode(&mut self, mode: Option<NodeMode>) {
        let was_drained = self.out_of_service.map_or(self.drained, |it| it.was_drained);
        self.out_of_service = mode.map(|mode| OutOfService { mode, was_drained });
        (self.offline, self.drained) = match mode {
            None => (false, was_drained),
            Some(NodeMode::Maintenance | NodeMode::Probation) => (false, true),
            Some(NodeMode::Lost { .. }) => (true, false),
        };
    }
}
