//! The verbs of `gnt-storage`.

use clap::{Args, Subcommand};
use muster_core::{
    disk_template::DiskTemplate,
    names::GroupName,
    storage::{KINDS, PoolKind, PoolName},
};

use super::{AsJson, ListFlags, OperationFlags, values};

/// Verbs of `gnt-storage`.
#[derive(Debug, Subcommand)]
pub(crate) enum StorageVerb {
    /// List pools with their space, as the nodes report it now
    List {
        /// Only these pools
        #[arg(value_name = "POOL", value_parser = values::pool)]
        names: Vec<PoolName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show the parameters of pools, and their state on each node
    Info {
        /// Only these pools
        #[arg(value_name = "POOL", value_parser = values::pool)]
        names: Vec<PoolName>,
        #[command(flatten)]
        json: AsJson,
    },
    #[command(flatten)]
    Operation(StorageOperation),
}

/// Verbs of `gnt-storage` that submit operations.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum StorageOperation {
    /// Define a pool on storage that the nodes already have
    #[command(after_help = kinds_help())]
    Add {
        /// The pool's name
        #[arg(value_name = "POOL", value_parser = values::pool)]
        name: PoolName,
        /// One of the kinds below
        #[arg(value_parser = values::pool_kind)]
        kind: PoolKind,
        #[command(flatten)]
        settings: PoolSettings,
        /// Add it even if no node can use it yet
        #[arg(long)]
        no_check: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a pool's parameters or groups, or make it a default; an empty value removes a parameter
    Modify {
        /// The pool
        #[arg(value_name = "POOL", value_parser = values::pool)]
        name: PoolName,
        #[command(flatten)]
        settings: PoolSettings,
        /// Let all node groups reach it
        #[arg(long, conflicts_with = "groups")]
        all_groups: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Forget a pool that no disk uses; its storage is not touched
    Remove {
        /// The pool
        #[arg(value_name = "POOL", value_parser = values::pool)]
        name: PoolName,
        /// Give up the deletions that are still pending in it, and leave their volumes
        #[arg(long)]
        abandon: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct PoolSettings {
    // Parsed later, because clap would print a refused value, which may be a key.
    /// Parameters, separated by commas or spaces
    #[arg(value_name = "NAME=VALUE")]
    pub(crate) params: Vec<String>,
    /// The only node groups that reach it
    #[arg(short, long, value_delimiter = ',', value_parser = values::group)]
    pub(crate) groups: Vec<GroupName>,
    /// Make it the default pool of these disk templates
    #[arg(long, value_name = "TEMPLATES", value_delimiter = ',', value_parser = values::disk_template(), hide_possible_values = true)]
    pub(crate) default_for: Vec<DiskTemplate>,
}

fn kinds_help() -> String {
    let mut text =
        "Example: gnt-storage add ssd lvm vg=xenvg --default-for plain,drbd\n\nKinds and their parameters:\n"
            .to_owned();
    for kind in KINDS {
        text += &format!("  {}\n", kind.name);
        for param in kind.params {
            let default = match param.default {
                None => " [required]".to_owned(),
                Some("") => String::new(),
                Some(value) => format!(" [default: {value}]"),
            };
            text += &format!("    {:14}{}{default}\n", param.name, param.doc);
        }
        if kind.passes_params {
            text += "    Any other parameter is passed on to the provider.\n";
        }
    }
    text
}
