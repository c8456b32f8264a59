//! The verbs of `gnt import`. The group has no `gnt-import` link, because it is used where Ganeti owns those names.

use std::path::PathBuf;

use clap::Subcommand;
use muster_core::names::{InstanceName, NodeName};

use super::{OperationFlags, values};

#[derive(Debug, Subcommand)]
pub(crate) enum ImportSource {
    /// Take over the instances of a Ganeti 3 cluster on the same hosts
    #[command(subcommand)]
    Ganeti(ImportVerb),
}

#[derive(Debug, Subcommand)]
pub(crate) enum ImportVerb {
    /// Report how each instance can be imported; changes nothing, and needs no Muster cluster
    #[command(after_help = "The exit code is 1 if an instance is refused.")]
    Check {
        /// A copy of Ganeti's configuration [default: /var/lib/ganeti/config.data, and this host's running guests]
        config: Option<PathBuf>,
        /// The directory of Ganeti's hook scripts [default: /etc/ganeti/hooks]
        #[arg(long, value_name = "DIR")]
        hooks_dir: Option<PathBuf>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Import defaults, groups, networks, pools and tags, and reserve Ganeti's addresses; can be repeated
    Cluster {
        /// Any node that is also in the Ganeti cluster [default: the master]
        #[arg(short, long, value_parser = values::node)]
        node: Option<NodeName>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Take over instances with their disks in place, and mark them offline in Ganeti
    #[command(after_help = "Example: gnt import ganeti instance --live web1")]
    Instance {
        /// The instances
        #[arg(required = true, value_name = "INSTANCE", value_parser = values::instance)]
        instances: Vec<InstanceName>,
        /// Keep the guests running; one for which that fails stays in Ganeti
        #[arg(long, conflicts_with = "shutdown_timeout")]
        live: bool,
        /// Seconds to wait for a clean shutdown before forcing it [default: 120]
        #[arg(long, value_name = "SECONDS", value_parser = values::shutdown_timeout, allow_hyphen_values = true)]
        shutdown_timeout: Option<u32>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Return imported instances to Ganeti with their current data; they are rebooted
    GiveBack {
        /// The instances
        #[arg(required = true, value_name = "INSTANCE", value_parser = values::instance)]
        instances: Vec<InstanceName>,
        /// Seconds to wait for a clean shutdown before forcing it [default: 120]
        #[arg(long, value_name = "SECONDS", value_parser = values::shutdown_timeout, allow_hyphen_values = true)]
        shutdown_timeout: Option<u32>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Close the way back, and delete the links and DRBD volumes that only Ganeti would use
    Finish {
        /// Only for these instances; without any, the move ends
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        instances: Vec<InstanceName>,
        /// End the move without asking Ganeti, and delete nothing
        #[arg(long, conflicts_with = "instances")]
        abandon: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
