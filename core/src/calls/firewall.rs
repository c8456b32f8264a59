//! The master's calls for security groups. It also sends a node its policy before each call that connects a NIC.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::names::{InstanceName, NodeName};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "firewall")]
pub enum FirewallCall {
    /// Sends the committed policies to the online nodes that lack them.
    Update {
        /// Whether the job ends with an error, instead of a warning, if one of those nodes keeps other rules.
        is_required: bool,
    },
    /// Copies the tracked connections of a paused guest to the target of its migration. It may be repeated, and the copies
    /// need no undo: they allow nothing that the rules do not, and they expire.
    CopyConnections { name: InstanceName, nics: Vec<Uuid>, from: NodeName, to: NodeName },
}

impl FirewallCall {
    pub(super) fn text(&self) -> String {
        match self {
            FirewallCall::Update { .. } => "update the firewall on the nodes".to_owned(),
            FirewallCall::CopyConnections { name, to, .. } => {
                format!("copy the connections of {name} to {to}")
            }
        }
    }
}
