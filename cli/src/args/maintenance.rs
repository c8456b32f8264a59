//! Arguments of `gnt-node maintenance` and `gnt-cluster roll`.

use clap::{Args, Subcommand};
use muster_core::{
    names::NodeName,
    ops::{ClusterRoll, NodeMaintenance, RollAction},
};

use super::{amounts, common::OperationFlags, values};

/// Verbs of `gnt-node maintenance`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum MaintenanceVerb {
    /// Hand over the master role, drain the node, move its primary instances away, and exempt it from recovery
    On {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        /// Leave running instances that cannot be moved; by default, any such instance aborts the command
        #[arg(long)]
        ignore_unmovable: bool,
        /// Also move instances with unmirrored local disks, by copying those
        #[arg(long)]
        copy_disks: bool,
        /// Move no instances
        #[arg(long)]
        keep_instances: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Return the node to service; no instance moves back
    Off {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

impl MaintenanceVerb {
    pub(crate) fn into_operation(self) -> (NodeMaintenance, OperationFlags) {
        match self {
            MaintenanceVerb::On { name, ignore_unmovable, copy_disks, keep_instances, operation } => {
                (NodeMaintenance { name, on: true, ignore_unmovable, copy_disks, keep_instances }, operation)
            }
            MaintenanceVerb::Off { name, operation } => (
                NodeMaintenance {
                    name,
                    on: false,
                    ignore_unmovable: false,
                    copy_disks: false,
                    keep_instances: false,
                },
                operation,
            ),
        }
    }
}

/// Flags of `gnt-cluster roll`.
#[derive(Debug, Args)]
pub(crate) struct RollFlags {
    /// The nodes, in this order; by default all online nodes, with the master last
    #[arg(value_name = "NODE", value_parser = values::node, group = "what")]
    nodes: Vec<NodeName>,
    /// Show the progress of an unfinished roll
    #[arg(long, group = "what")]
    pub(crate) status: bool,
    /// Continue a stopped roll; if a node's scripts failed, they run again
    #[arg(long, group = "what")]
    resume: bool,
    /// Continue a stopped roll without running the current node's scripts
    #[arg(long, group = "what")]
    skip: bool,
    /// Give up the roll after its current job, and leave the nodes as they are
    #[arg(long, group = "what")]
    abort: bool,
    /// Wait for each host to reboot, and stop if it does not
    #[arg(long)]
    expect_reboot: bool,
    /// Run the scripts even though instances that cannot be moved run on the node
    #[arg(long)]
    ignore_unmovable: bool,
    /// Limit of each wait for a host, its replicas or the master candidates [default: 30m]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    wait_timeout: Option<u32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

fn seconds(text: &str) -> Result<u32, String> {
    u32::try_from(amounts::duration(text)?.as_millis().div_ceil(1000))
        .map_err(|_| "it is too long".to_owned())
}

impl RollFlags {
    pub(crate) fn to_operation(&self) -> ClusterRoll {
        let actions = [
            (self.resume, RollAction::Resume),
            (self.skip, RollAction::Skip),
            (self.abort, RollAction::Abort),
        ];
        ClusterRoll {
            action: actions
                .into_iter()
                .find_map(|(is_given, action)| is_given.then_some(action))
                .unwrap_or_default(),
            nodes: self.nodes.clone(),
            expect_reboot: self.expect_reboot,
            ignore_unmovable: self.ignore_unmovable,
            timeout_s: self.wait_timeout,
        }
    }
}
