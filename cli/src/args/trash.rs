//! Arguments of `gnt-trash`.

use clap::Subcommand;
use muster_core::names::InstanceName;

use super::{
    common::{ListFlags, OperationFlags},
    placement::OverrideFlags,
    values,
};

/// Verbs of `gnt-trash`.
#[derive(Debug, Subcommand)]
pub(crate) enum TrashVerb {
    /// List what can still be restored, from the oldest
    List {
        /// Only the entries with these IDs or instance names
        #[arg(value_name = "ENTRY")]
        entries: Vec<String>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Bring back a removed instance, or give an instance back its disks, snapshot or backups
    #[command(after_help = "Examples:
  gnt-trash restore web1
  gnt-trash restore --name web1-old 3f2a9c1e")]
    Restore {
        /// The ID of the entry, or the name of its instance
        #[arg(value_name = "ENTRY")]
        entry: String,
        /// Make an instance of this name instead, and leave the present one alone
        #[arg(long, value_name = "NAME", value_parser = values::instance)]
        name: Option<InstanceName>,
        /// Do not ask on a terminal before disks are replaced
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Delete entries at once; this cannot be undone
    #[command(after_help = "Example: gnt-trash purge 3f2a9c1e")]
    Purge {
        /// IDs of entries, or names of instances with a single entry
        #[arg(value_name = "ENTRY", required_unless_present = "all")]
        entries: Vec<String>,
        /// Delete all entries except writes that may exist nowhere else
        #[arg(long, conflicts_with = "entries")]
        all: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
