//! The master's calls that observe or service a host, for recovery and for `gnt-cluster roll`.

use serde::{Deserialize, Serialize};

use crate::{hooks::ROLL_DIRECTORY, names::NodeName};

/// A call about a host that may be down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "host")]
pub enum HostCall {
    /// Fails if the host answers. A job may start long after the silence was observed.
    CheckSilent { node: NodeName },
    /// Waits for [`crate::recovery::FREEZE_WAIT_MS`], or until the lost node is fenced. A new master waits anew.
    AwaitFreeze { node: NodeName },
    /// Fails unless all these nodes have scripts in [`ROLL_DIRECTORY`].
    CheckScripts { nodes: Vec<NodeName> },
    /// Waits until the node and all master candidates answer, and the mirrors from and to the node are in sync. The output
    /// has the host's boot ID.
    AwaitReady { node: NodeName, timeout_ms: u64 },
    /// Runs [`ROLL_DIRECTORY`] at most once in its job, and waits for the reboot that it may cause.
    RunScripts {
        node: NodeName,
        /// Filled in from the output of [`HostCall::AwaitReady`].
        boot_id: Option<String>,
        expect_reboot: bool,
        timeout_ms: u64,
    },
}

impl HostCall {
    pub(super) fn text(&self) -> String {
        match self {
            HostCall::CheckSilent { node } => format!("confirm that {node} is silent"),
            HostCall::AwaitFreeze { node } => format!("wait until the guest on {node} is frozen or fenced"),
            HostCall::CheckScripts { .. } => format!("find the scripts in {ROLL_DIRECTORY}"),
            HostCall::AwaitReady { node, .. } => {
                format!("wait for {node}, its replicas and the master candidates")
            }
            HostCall::RunScripts { node, .. } => format!("run {ROLL_DIRECTORY} on {node}"),
        }
    }
}
