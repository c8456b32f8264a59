//! Arguments of `gnt-os`.

use clap::{ArgGroup, Subcommand};
use muster_core::names::OsName;

use super::{
    common::OperationFlags,
    list::OsQuery,
    params::{HvFlag, OsFlag},
    values,
};

/// Verbs of `gnt-os`.
#[derive(Debug, Subcommand)]
pub(crate) enum OsVerb {
    #[command(flatten)]
    Query(OsQuery),
    /// Change the parameters that the instances of an OS definition or variant inherit
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(["hv", "os_params"]))]
    #[command(after_help = "Example: gnt-os modify -H kvm:disk_type=scsi-hd -O filesystem=xfs debian+stable")]
    Modify {
        /// The OS definition, or one of its variants
        #[arg(value_name = "OS[+VARIANT]", value_parser = values::os)]
        name: OsName,
        #[command(flatten)]
        hv: HvFlag,
        #[command(flatten)]
        os_params: OsFlag,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
