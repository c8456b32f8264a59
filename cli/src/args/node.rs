//! Arguments of `gnt-node`.

use std::{net::IpAddr, time::Duration};

use clap::{ArgGroup, Args, Subcommand};
use muster_core::names::{GroupName, NodeName};

use super::{
    common::{AsJson, ListFlags, OperationFlags, ShutdownTimeout},
    ganeti::{self, NoMigrationChecks, NoPrompt},
    list::NodeQuery,
    maintenance::MaintenanceVerb,
    placement::AllocatorFlags,
    tags::TagsVerb,
    values,
};

/// Verbs of `gnt-node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeVerb {
    /// Manage the tokens that new hosts use to join
    #[command(subcommand)]
    Token(TokenVerb),
    /// List the hosts that are waiting to join
    Pending(ListFlags),
    /// Reject a host's join request, which frees its name for another host
    Reject {
        /// The pending host's name
        #[arg(value_parser = values::node)]
        name: NodeName,
    },
    #[command(flatten)]
    Operation(NodeOperation),
    #[command(flatten)]
    Query(NodeQuery),
    #[command(flatten)]
    Tags(TagsVerb),
}

/// Verbs of `gnt-node` that submit an operation.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum NodeOperation {
    /// Add hosts that are waiting to join
    Add {
        /// The pending hosts' names
        #[arg(required = true, value_name = "NAME", value_parser = values::node)]
        names: Vec<NodeName>,
        /// Also make them master candidates, each in a second job; they receive the cluster's keys [default: no]
        #[arg(short = 'C', long, value_name = "yes|no", value_parser = values::yes_no)]
        master_candidate: Option<bool>,
        /// Address for disk replication [default: the primary address]
        #[arg(short = 's', long, value_name = "IP", value_parser = values::ip)]
        secondary_ip: Option<IpAddr>,
        /// Address for traffic between nodes [default: the address that the host advertised, or else its source address]
        #[arg(long, value_name = "IP", value_parser = values::ip)]
        address: Option<IpAddr>,
        /// Replace the node of this name (new machine or new key)
        #[arg(long)]
        readd: bool,
        /// Group to add it to; required if there are several
        #[arg(short = 'g', long, value_name = "GROUP", conflicts_with = "readd", value_parser = values::group)]
        node_group: Option<GroupName>,
        /// Do not check the host's SSH key; Muster does not use SSH
        #[arg(long, help_heading = ganeti::HEADING)]
        no_ssh_key_check: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a node that has no instances
    Remove {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Move a node's primary instances to their secondary nodes, by migration where possible, otherwise by failover
    #[command(
        after_help = "Submits one job per instance and waits for all of them; exit code 1 if one of them fails."
    )]
    Migrate {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        /// Skip instances that cannot be moved; by default, any such instance aborts the whole command
        #[arg(long)]
        ignore_unmovable: bool,
        /// Also move instances with unmirrored local disks, by copying those
        #[arg(long)]
        copy_disks: bool,
        /// Migrate a guest to a node that lacks some of its CPU features, which may crash it
        #[arg(long)]
        ignore_cpu_mismatch: bool,
        #[command(flatten)]
        checks: NoMigrationChecks,
        #[command(flatten)]
        placement: AllocatorFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Empty a node for maintenance, or return it to service
    #[command(subcommand)]
    Maintenance(MaintenanceVerb),
    /// Declare an unreachable node lost now, so that its instances with on_failure=recover are recovered
    #[command(
        after_help = "Returns once the node is marked lost. Follow the recovery with gnt-cluster watcher info."
    )]
    Recover {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Fail over all primary instances of a node to their secondary nodes, one job each; running ones are restarted
    Failover(FailoverFlags),
    /// Move primary instances, secondary replicas, or both off a node
    #[command(
        group = ArgGroup::new("which").multiple(false).args(["primary_only", "secondary_only", "all"]),
        after_help = "Submits one job per instance (two if it leaves the node entirely) and waits for all of them; exit code 1 if \
                      one of them fails."
    )]
    Evacuate(EvacuateFlags),
    /// Change a node's state or addresses
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(
        ["offline", "drained", "master_candidate", "address", "secondary_ip"]
    ))]
    Modify {
        /// The node
        #[arg(value_name = "NODE", value_parser = values::node)]
        name: NodeName,
        /// Mark the node offline; an offline node is never contacted, and its instances are not recovered automatically
        #[arg(short = 'O', long, value_name = "yes|no", value_parser = values::yes_no)]
        offline: Option<bool>,
        /// Mark the node drained; a drained node gets no new instances
        #[arg(short = 'D', long, value_name = "yes|no", value_parser = values::yes_no)]
        drained: Option<bool>,
        /// Make the node a master candidate; it receives the whole configuration, including the cluster's keys
        #[arg(short = 'C', long, value_name = "yes|no", value_parser = values::yes_no)]
        master_candidate: Option<bool>,
        /// New address for traffic between nodes
        #[arg(long, value_name = "IP", value_parser = values::ip)]
        address: Option<IpAddr>,
        /// New address for disk replication
        #[arg(short = 's', long, value_name = "IP", value_parser = values::ip)]
        secondary_ip: Option<IpAddr>,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Arguments of `gnt-node evacuate`.
#[derive(Debug, Clone, Args)]
pub(crate) struct EvacuateFlags {
    /// The node
    #[arg(value_name = "NODE", value_parser = values::node)]
    pub(crate) name: NodeName,
    /// Only the node's primary instances; they move to their secondary nodes
    #[arg(short = 'p', long)]
    pub(crate) primary_only: bool,
    /// Only the replicas of the node's secondary instances
    #[arg(short = 's', long)]
    pub(crate) secondary_only: bool,
    /// Both (the default)
    #[arg(short = 'a', long)]
    pub(crate) all: bool,
    /// The new secondary node [default: for each instance, the best node in its group]
    #[arg(short = 'n', long = "new-secondary", value_name = "NODE", value_parser = values::node, conflicts_with = "primary_only")]
    pub(crate) new_secondary: Option<NodeName>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Fail over even if a replica may be stale; writes that it missed are lost
    #[arg(long)]
    pub(crate) ignore_consistency: bool,
    /// Confirm that the node, which is marked offline, no longer runs any instance
    #[arg(long)]
    pub(crate) fenced: bool,
    /// Skip instances that cannot be moved; by default, any such instance aborts the whole command
    #[arg(long)]
    pub(crate) ignore_unmovable: bool,
    /// Also move instances with unmirrored local disks, by copying those
    #[arg(long)]
    pub(crate) copy_disks: bool,
    /// Has no effect: the job keeps its locks until it ends
    #[arg(long, help_heading = ganeti::HEADING)]
    pub(crate) early_release: bool,
    #[command(flatten)]
    pub(crate) placement: AllocatorFlags,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

/// Verbs of `gnt-node token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenVerb {
    /// Create a token for `muster-noded join --token-file` and print it
    Create {
        /// Valid only for a host of this name
        #[arg(long = "node", value_name = "NAME", value_parser = values::node)]
        node: Option<NodeName>,
        /// How long it is valid
        #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "1h", allow_hyphen_values = true)]
        lifetime: Duration,
        #[command(flatten)]
        json: AsJson,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct FailoverFlags {
    /// The node
    #[arg(value_name = "NODE", value_parser = values::node)]
    pub(crate) name: NodeName,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Fail over even if a replica may be stale; writes that it missed are lost
    #[arg(long)]
    pub(crate) ignore_consistency: bool,
    /// Confirm that the node, which is marked offline, no longer runs any instance
    #[arg(long)]
    pub(crate) fenced: bool,
    #[command(flatten)]
    pub(crate) timeout: ShutdownTimeout,
    #[command(flatten)]
    pub(crate) placement: AllocatorFlags,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
