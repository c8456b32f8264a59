//! Arguments of `gnt-backup`.

use clap::Subcommand;
use muster_core::names::{InstanceName, NodeName, OsName};

use super::{
    common::{OperationFlags, ShutdownTimeout},
    ganeti::{self, NoPrompt},
    hardware::NewInstance,
    list::BackupQuery,
    values,
};

/// Verbs of `gnt-backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    #[command(flatten)]
    Operation(BackupOperation),
    #[command(flatten)]
    Query(BackupQuery),
}

/// Verbs of `gnt-backup` that submit operations.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum BackupOperation {
    /// Export an instance's disks to a node
    Export {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node that stores the export
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        /// Do not shut down the instance during the export
        #[arg(long)]
        noshutdown: bool,
        #[command(flatten)]
        timeout: ShutdownTimeout,
        /// Has no effect: the transfer needs no extra time to start
        #[arg(long, help_heading = ganeti::HEADING)]
        long_sleep: bool,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Create an instance from an export
    ///
    /// The exported disks, NICs, parameters and tags are restored, unless you specify others: --disk and --net override
    /// the exported device at their index. An address that is already in use is skipped with a warning.
    #[command(after_help = "Example: gnt-backup import -t file -n node1 --src-node node2 web1")]
    Import {
        #[command(flatten)]
        new: Box<NewInstance>,
        /// OS definition [default: as exported]
        #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
        os: Option<OsName>,
        /// The node that stores the export
        #[arg(long, value_name = "NODE", value_parser = values::node)]
        src_node: NodeName,
        /// The export: the name of the exported instance, or the export's UUID [default: the new instance's name]
        #[arg(long, value_name = "EXPORT", value_parser = values::export)]
        src_dir: Option<String>,
        /// Do not restore the exported tags
        #[arg(long, conflicts_with = "tags")]
        no_tags: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove an instance's export; this cannot be undone
    #[command(after_help = "Example: gnt-backup remove -n node2 web1")]
    Remove {
        /// Instance names from the Export column of `gnt-backup list`; the instances need not exist any more
        #[arg(value_name = "EXPORT", required = true, value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// The node that stores the exports; required if several nodes have an export of the same instance
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: Option<NodeName>,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
