//! Arguments of the verbs that only display: `list`, `list-fields`, `info` and `diagnose`.

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use muster_core::{
    names::{GroupName, InstanceName, NetworkName, NodeName, OsName},
    storage::PoolKind,
};

use super::{
    common::{AsJson, ListFlags},
    project::ProjectFilter,
    values,
};

/// A positional argument of `list`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Selector {
    Name(String),
    /// A name with `*` or `?`.
    Glob(String),
    /// An expression as for `-F`.
    Filter(String),
}

/// Tells filters and globs from names by their characters, as Ganeti does. `name` validates a name.
fn selector<N: ToString + 'static>(
    name: fn(&str) -> Result<N, String>,
) -> impl Fn(&str) -> Result<Selector, String> + Clone + Send + Sync + 'static {
    move |text| {
        if text.trim().contains([' ', '=', '<', '>', '~', '(', '"', '\'']) {
            Ok(Selector::Filter(text.to_owned()))
        } else if text.contains(['*', '?']) {
            Ok(Selector::Glob(text.to_owned()))
        } else {
            name(text).map(|name| Selector::Name(name.to_string()))
        }
    }
}

/// Arguments of `list-fields`.
#[derive(Debug, Args)]
pub(crate) struct FieldsFlags {
    /// Only these fields
    #[arg(value_name = "FIELD")]
    pub(crate) names: Vec<String>,
    /// Include Muster's own fields even if the cluster has ganeti_compat on
    #[arg(long, conflicts_with = "names")]
    pub(crate) all: bool,
    /// Omit the header line
    #[arg(long, alias = "no-header")]
    pub(crate) no_headers: bool,
    /// Separate columns by SEP instead of aligning them
    #[arg(long, value_name = "SEP", value_parser = NonEmptyStringValueParser::new(), allow_hyphen_values = true)]
    pub(crate) separator: Option<String>,
    /// Print an array of JSON objects
    #[arg(long, conflicts_with_all = ["separator", "no_headers"])]
    pub(crate) json: bool,
}

/// Read-only verbs of `gnt-instance`.
#[derive(Debug, Subcommand)]
pub(crate) enum InstanceQuery {
    /// List instances with node, state and memory
    List {
        /// Only these instances, in this order; or globs, or a filter
        #[arg(value_name = "INSTANCE", value_parser = selector(values::instance))]
        names: Vec<Selector>,
        #[command(flatten)]
        project: ProjectFilter,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
    /// Show instances as YAML: parameters with their origin, NICs, disks, replicas and pending changes
    #[command(alias = "show")]
    Info {
        /// Only these instances
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Show all instances (the default without names)
        #[arg(long, conflicts_with = "names")]
        all: bool,
        /// Show only the configuration, and nothing that nodes report
        #[arg(short = 's', long = "static", conflicts_with_all = ["live", "json"])]
        is_static: bool,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Read-only verbs of `gnt-node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeQuery {
    /// List nodes with memory, disk and number of instances
    List {
        /// Only these nodes, in this order; or globs, or a filter
        #[arg(value_name = "NODE", value_parser = selector(values::node))]
        names: Vec<Selector>,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
    /// List the volumes that nodes report, with their instances
    Volumes {
        /// Only on these nodes
        #[arg(value_name = "NODE", value_parser = values::node)]
        names: Vec<NodeName>,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the storage pools of each node with their space
    ListStorage {
        /// Only on these nodes
        #[arg(value_name = "NODE", value_parser = values::node)]
        names: Vec<NodeName>,
        /// Only pools of this kind or Ganeti storage type, such as lvm-vg
        #[arg(short = 't', long, value_name = "TYPE", value_parser = values::pool_kind)]
        storage_type: Option<PoolKind>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show nodes as YAML
    #[command(alias = "show")]
    Info {
        /// Only these nodes
        #[arg(value_name = "NODE", value_parser = values::node)]
        names: Vec<NodeName>,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Read-only verbs of `gnt-group`.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupQuery {
    /// List groups with their nodes, instances and policy
    List {
        /// Only these groups, in this order; or globs, or a filter
        #[arg(value_name = "GROUP", value_parser = selector(values::group))]
        names: Vec<Selector>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
    /// Show groups as YAML, including their instance policy
    Info {
        /// Only these groups
        #[arg(value_name = "GROUP", value_parser = values::group)]
        names: Vec<GroupName>,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Read-only verbs of `gnt-network`.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkQuery {
    /// List networks with their addresses and groups
    List {
        /// Only these networks, in this order; or globs, or a filter
        #[arg(value_name = "NETWORK", value_parser = selector(values::network))]
        names: Vec<Selector>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
    /// Show details of networks, including each NIC's address
    Info {
        /// Only these networks
        #[arg(value_name = "NETWORK", value_parser = values::network)]
        names: Vec<NetworkName>,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Read-only verbs of `gnt-backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupQuery {
    /// List exports
    List {
        /// Only exports on this node; may be repeated
        #[arg(long = "node", short = 'n', value_name = "NODE", value_parser = values::node, num_args = 1)]
        nodes: Vec<NodeName>,
        /// Only the backups of removed instances
        #[arg(long)]
        removed: bool,
        #[command(flatten)]
        project: ProjectFilter,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
}

/// Read-only verbs of `gnt-job`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobQuery {
    /// List jobs
    List {
        /// Only these jobs, in this order
        #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        project: ProjectFilter,
        #[command(flatten)]
        states: JobStateFlags,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields that `list` can print and filter by
    ListFields(FieldsFlags),
    /// Show details of jobs: hooks by node and script, timings, log
    #[command(alias = "show")]
    Info {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        /// Also show the hook environment and the output of every script
        #[arg(short, long)]
        verbose: bool,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Status filters of `gnt-job list`; without any, all jobs are listed.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct JobStateFlags {
    /// Only queued and waiting jobs
    #[arg(long)]
    pub(crate) pending: bool,
    /// Only running jobs
    #[arg(long)]
    pub(crate) running: bool,
    /// Only failed jobs
    #[arg(long)]
    pub(crate) error: bool,
    /// Only finished jobs
    #[arg(long)]
    pub(crate) finished: bool,
}

/// Read-only verbs of `gnt-os`.
#[derive(Debug, Subcommand)]
pub(crate) enum OsQuery {
    /// List the OS definitions with their variants, and whether they can be used on all nodes
    List(ListFlags),
    /// Show the variants and parameters of OS definitions, where they are installed, and why any are unusable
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
