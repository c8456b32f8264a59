//! The verbs of `gnt import`. The group has no `gnt-import` link, because it is used where Ganeti owns those names.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use muster_core::names::{InstanceName, NetworkName, NodeName, OsName};

use super::{NewInstance, OperationFlags, values};

#[derive(Debug, Subcommand)]
pub(crate) enum ImportSource {
    /// Take over the instances of a Ganeti 3 cluster on the same hosts
    #[command(subcommand)]
    Ganeti(ImportVerb),
    /// Create an instance from an OVA or OVF package (admin only)
    ///
    /// The package supplies the disks, NICs, memory, vCPUs, firmware and device models, and options override them. The command
    /// names what it cannot carry over. With --dry-run, it transfers no disk.
    #[command(
        visible_alias = "ova",
        after_help = r"Examples:
  gnt import ovf --dry-run shop.ova shop
  gnt import ovf -t mirror --map-network 'VM Network=lan' shop.ova shop"
    )]
    Ovf(Box<OvfImport>),
}

#[derive(Debug, Args)]
pub(crate) struct OvfImport {
    /// An OVA archive, or an OVF descriptor with its files beside it
    pub(crate) file: PathBuf,
    /// Put the NICs of one of the package's networks into a network of the cluster; may be repeated
    #[arg(long, value_name = "SOURCE=NETWORK", value_parser = network_mapping, conflicts_with = "no_nics")]
    pub(crate) map_network: Vec<(String, NetworkName)>,
    /// Keep the package's MAC addresses
    #[arg(long, conflicts_with = "no_nics")]
    pub(crate) keep_macs: bool,
    /// The machine to import, if the package has several
    #[arg(long, value_name = "ID")]
    pub(crate) system: Option<String>,
    /// The deployment option, if the package has several [default: the package's]
    #[arg(long, value_name = "ID")]
    pub(crate) configuration: Option<String>,
    /// Refuse a disk's file if it is larger than this, or unpacks to more [default: enough for the disk, and at least 32G]
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) max_size: Option<u64>,
    /// Image or OS definition to record; nothing is installed [default: none]
    #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
    pub(crate) os: Option<OsName>,
    #[command(flatten)]
    pub(crate) new: NewInstance,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

fn network_mapping(text: &str) -> Result<(String, NetworkName), String> {
    let (source, network) =
        text.rsplit_once('=').ok_or("expected SOURCE=NETWORK, such as 'VM Network=lan'")?;
    Ok((source.to_owned(), NetworkName::parse(network).map_err(|error| error.to_string())?))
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
