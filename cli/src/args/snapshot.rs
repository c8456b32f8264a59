//! The verbs of `gnt-instance snapshot`.

use clap::Subcommand;
use muster_core::names::{InstanceName, SnapshotName};

use super::{
    common::{DeletionFlags, ListFlags, OperationFlags},
    placement::OverrideFlags,
    values,
};

#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotVerb {
    /// Take a snapshot of all disks; a running guest's file systems are frozen if its agent answers
    #[command(after_help = "Example: gnt-instance snapshot create web1 before-upgrade")]
    Create {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        instance: InstanceName,
        /// The snapshot's name [default: the time in UTC]
        #[arg(value_parser = name)]
        name: Option<SnapshotName>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// List snapshots
    List {
        /// Only those of this instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        instance: Option<InstanceName>,
        /// Only this snapshot
        #[arg(value_parser = name)]
        name: Option<SnapshotName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Return a stopped instance to a snapshot; all snapshots are kept
    Rollback {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        instance: InstanceName,
        /// The snapshot; required if there are several
        #[arg(value_parser = name)]
        name: Option<SnapshotName>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: DeletionFlags,
    },
    /// Remove a snapshot; it goes to the trash
    Remove {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        instance: InstanceName,
        /// The snapshot; required if there are several
        #[arg(value_parser = name)]
        name: Option<SnapshotName>,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: DeletionFlags,
    },
}

pub(super) fn name(text: &str) -> Result<SnapshotName, String> {
    SnapshotName::parse(text).map_err(|error| error.why().to_owned())
}
