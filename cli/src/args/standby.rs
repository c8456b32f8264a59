//! The verbs of `gnt-backup standby`, and the flags of `gnt-backup promote`.

use clap::{Args, Subcommand};
use muster_core::{
    names::{InstanceName, NetworkName, NodeName, ProjectName, RemoteName},
    ops::Change,
    storage::PoolName,
};
use uuid::Uuid;

use super::{
    amounts,
    common::{ListFlags, OperationFlags},
    params::{BeFlag, HvFlag},
    placement::OverrideFlags,
    project, remote, values,
};

#[derive(Debug, Subcommand)]
pub(crate) enum StandbyVerb {
    /// Keep standby instances of the backups that another cluster uploads to a remote, or change how
    #[command(after_help = "Example: gnt-backup standby follow --map-network lan=lan-b vault")]
    Follow(Box<FollowFlags>),
    /// Stop the updates from a remote, and keep its standby instances as they are
    Unfollow {
        /// The remote
        #[arg(value_name = "REMOTE", value_parser = remote::name)]
        remote: RemoteName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Bring a standby instance to the newest backup of its source now, or create it
    Update {
        /// The standby instance, or the name of its source
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The remote, if several are followed
        #[arg(long, value_parser = remote::name)]
        remote: Option<RemoteName>,
        /// The UUID of the source, if several instances have had the name
        #[arg(long, value_name = "UUID")]
        source: Option<Uuid>,
        /// The node of a new standby instance [default: automatic placement]
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: Option<NodeName>,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// List the standby instances, each with the age of its data
    List(ListFlags),
}

#[derive(Debug, Args)]
pub(crate) struct FollowFlags {
    /// The remote
    #[arg(value_name = "REMOTE", value_parser = remote::name)]
    pub(crate) remote: RemoteName,
    /// The time between two looks at the remote [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub(crate) every: Option<u64>,
    /// Older data is a problem [default: 50h]
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub(crate) max_age: Option<u64>,
    /// Create standby instances only for these, by their full names in the other cluster
    #[arg(long, value_name = "INSTANCE,...", value_delimiter = ',', value_parser = values::instance)]
    pub(crate) instances: Vec<InstanceName>,
    /// Create them for all instances, which is the default
    #[arg(long, conflicts_with = "instances")]
    pub(crate) all: bool,
    /// The pool of the disks whose own is not mapped, or none [default: the pool of the same name]
    #[arg(long, value_name = "POOL", value_parser = values::or_none(values::pool))]
    pub(crate) pool: Option<Change<PoolName>>,
    /// Use the second pool for the other cluster's first; may be repeated
    #[arg(long, value_name = "THERE=HERE", value_parser = |text: &str| pair(text, values::pool))]
    pub(crate) map_pool: Vec<(PoolName, PoolName)>,
    /// The same for a network
    #[arg(long, value_name = "THERE=HERE", value_parser = |text: &str| pair(text, values::network))]
    pub(crate) map_network: Vec<(NetworkName, NetworkName)>,
    /// The same for a project
    #[arg(long, value_name = "THERE=HERE", value_parser = |text: &str| pair(text, project::name))]
    pub(crate) map_project: Vec<(ProjectName, ProjectName)>,
    #[command(flatten)]
    pub(crate) hv: HvFlag,
    #[command(flatten)]
    pub(crate) be: BeFlag,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct PromoteFlags {
    /// The standby instances
    #[arg(value_name = "INSTANCE", value_parser = values::instance, required_unless_present = "all")]
    pub(crate) names: Vec<InstanceName>,
    /// Promote all standby instances
    #[arg(long, conflicts_with = "names")]
    pub(crate) all: bool,
    /// With --all: only those of this remote
    #[arg(long, value_parser = remote::name, requires = "all", conflicts_with = "names")]
    pub(crate) remote: Option<RemoteName>,
    /// Confirm that the sources are stopped and stay so, without being asked
    #[arg(long)]
    pub(crate) source_is_stopped: bool,
    /// Refuse unless the newest backup was made after its guest had shut down
    #[arg(long, conflicts_with_all = ["no_update", "ignore_consistency"])]
    pub(crate) planned: bool,
    /// Take the data that is here, without reading the remote
    #[arg(long)]
    pub(crate) no_update: bool,
    /// Take the disks even if they do not hold the recorded backup
    #[arg(long, requires = "no_update")]
    pub(crate) ignore_consistency: bool,
    /// Start the guests
    #[arg(long)]
    pub(crate) start: bool,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

fn millis(text: &str) -> Result<u64, String> {
    amounts::duration(text).map(amounts::millis)
}

fn pair<T>(text: &str, name: fn(&str) -> Result<T, String>) -> Result<(T, T), String> {
    let (there, here) =
        text.split_once('=').ok_or("expected the name in the other cluster, = and the name in this one")?;
    Ok((name(there)?, name(here)?))
}
