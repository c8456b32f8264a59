//! Arguments of `gnt-cluster reconcile`.

use clap::Args;
use muster_core::names::InstanceName;

use super::{common::OperationFlags, values};

#[derive(Debug, Args)]
pub(crate) struct ReconcileFlags {
    /// Change the configuration to what the nodes have, where that can be proved
    #[arg(long)]
    pub(crate) adopt: bool,
    /// Keep one instance's data on this node or in this volume; a resync then overwrites its other copies
    #[arg(long, value_name = "NODE|VOLUME", requires_all = ["adopt", "instances"])]
    pub(crate) keep: Vec<String>,
    /// The instances to compare [default: all, and the backups]
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) instances: Vec<InstanceName>,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
