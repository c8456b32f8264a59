//! Arguments of `gnt-os`.

use clap::Subcommand;
use muster_core::names::OsName;

use super::{
    common::{AsJson, ListFlags},
    values,
};

/// Verbs of `gnt-os`.
#[derive(Debug, Subcommand)]
pub(crate) enum OsVerb {
    /// List the OS definitions, and whether they can be used on all nodes
    List(ListFlags),
    /// Show where OS definitions are installed, and why any are unusable
    #[command(alias = "show")]
    Info {
        /// Only these definitions
        #[arg(value_name = "OS", value_parser = values::os)]
        names: Vec<OsName>,
        #[command(flatten)]
        json: AsJson,
    },
    /// List each OS definition on each node: valid, broken (with the reason) or missing
    Diagnose {
        /// Only these definitions
        #[arg(value_name = "OS", value_parser = values::os)]
        names: Vec<OsName>,
        #[command(flatten)]
        list: ListFlags,
    },
}
