//! Arguments of `gnt-instance`, including the flags that it shares with `gnt-backup import`.

use clap::{ArgGroup, Args, Subcommand};
use muster_core::{
    disk_template::DiskTemplate,
    names::{DiskName, InstanceName, NetworkName, NodeName, OsName},
    ops::{Change, IpChange},
    tags::Tag,
};

use super::{
    common::{AsJson, ListFlags, OperationFlags},
    tags::TagsVerb,
    values::{self, Placement},
};

/// Verbs of `gnt-instance`.
#[derive(Debug, Subcommand)]
pub(crate) enum InstanceVerb {
    #[command(flatten)]
    Operation(InstanceOperation),
    /// List instances with node, state and memory
    List {
        /// Only these instances
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show details of instances, including the DISK_ID of each replica
    #[command(alias = "show")]
    Info {
        /// Only these instances
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Query the nodes now instead of showing their last report
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        json: AsJson,
    },
    /// Connect to an instance's serial console; Ctrl-] and then q disconnects
    Console {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
    },
    #[command(flatten)]
    Tags(TagsVerb),
    #[command(flatten)]
    OnDisk(DiskVerb),
}

/// Verbs of `gnt-instance` that submit operations.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum InstanceOperation {
    /// Create an instance
    #[command(
        after_help = "Example: gnt-instance add -t mirror -n node1:node2 -s 10G --swap-size 1G -m 2G -p 2 -o none web1"
    )]
    Add {
        #[command(flatten)]
        new: NewInstance,
        #[command(flatten)]
        hardware: Hardware,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Start instances, one job each
    #[command(visible_alias = "startup")]
    Start {
        /// The instances
        #[arg(value_name = "INSTANCE", required = true, value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Start despite warnings, such as an unreachable secondary node
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Shut instances down, one job each
    #[command(visible_alias = "stop")]
    Shutdown {
        /// The instances
        #[arg(value_name = "INSTANCE", required = true, value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Seconds to wait for a clean shutdown before forcing it [default: 120]
        #[arg(long, value_name = "SECONDS", value_parser = values::shutdown_timeout, allow_hyphen_values = true)]
        timeout: Option<u32>,
        /// Confirm that the instances no longer run on their primary node, which is marked offline
        #[arg(long)]
        fenced: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Reboot running instances, one job each
    Reboot {
        /// The instances
        #[arg(value_name = "INSTANCE", required = true, value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// Type of reboot [default: soft]
        #[arg(short = 't', long = "type", value_name = "TYPE", value_parser = values::reboot_type())]
        kind: Option<values::RebootType>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Reinstall an instance; everything on its disks is lost
    Reinstall {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// OS definition to install instead of the current one
        #[arg(short = 'o', long = "os-type", value_name = "OS", value_parser = values::os)]
        os: Option<OsName>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Rename an instance
    Rename {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Its new name
        #[arg(value_parser = values::instance)]
        new_name: InstanceName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change memory, vCPUs, IP address or network; takes effect at the next start
    #[command(visible_alias = "set", group = ArgGroup::new("change").required(true).multiple(true).args(["memory", "vcpus", "ip", "network"]))]
    Modify {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// New memory size
        #[arg(short, long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
        memory: Option<u64>,
        /// New number of vCPUs
        #[arg(short = 'p', long, value_name = "COUNT", value_parser = values::vcpus, allow_hyphen_values = true)]
        vcpus: Option<u32>,
        /// New IP address, none, or pool for the network's first free address; for an address in a network, also specify --network
        #[arg(short, long, value_name = "IP", value_parser = values::ip_or_word)]
        ip: Option<IpChange>,
        /// Network to connect it to, or none, which also removes its address
        #[arg(long, value_name = "NETWORK", value_parser = values::network_or_none)]
        network: Option<Change<NetworkName>>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Stop an instance and start it on its secondary node, or on any node if its disks are shared
    Failover {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node to start it on; for an instance without a secondary node
        #[arg(short = 'n', long, value_name = "NODE", value_parser = values::node)]
        target_node: Option<NodeName>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        /// Fail over even if the replica may be stale; writes that it missed are lost
        #[arg(long)]
        ignore_consistency: bool,
        /// Confirm that the instance no longer runs on its primary node, which is marked offline
        #[arg(long)]
        fenced: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Live-migrate a running instance to its secondary node, or to any node if its disks are shared
    Migrate {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node to move it to; for an instance without a secondary node
        #[arg(short = 'n', long, value_name = "NODE", value_parser = values::node)]
        target_node: Option<NodeName>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Move an unmirrored instance to another node; it is down while its disks are copied
    Move {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node to move it to
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove an instance and its disks
    Remove {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Verbs of `gnt-instance` for one disk or its replicas.
#[derive(Debug, Subcommand)]
pub(crate) enum DiskVerb {
    /// Grow a disk
    #[command(after_help = "Example: gnt-instance grow-disk web1 sda 2G")]
    GrowDisk {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk
        #[arg(value_parser = values::disk())]
        disk: DiskName,
        /// Amount to add
        #[arg(value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
        by: u64,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Add a replica of a disk on another node
    AddMirror {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk
        #[arg(short = 'b', long, value_parser = values::disk())]
        disk: DiskName,
        /// The node for the new replica
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a replica of a disk
    RemoveMirror {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk
        #[arg(short = 'b', long, value_parser = values::disk())]
        disk: DiskName,
        /// The replica's DISK_ID, as shown by `gnt-instance info`
        #[arg(short = 'p', long, value_name = "DISK_ID", value_parser = values::disk_id, allow_hyphen_values = true)]
        disk_id: u32,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Rebuild an instance's disks on a new secondary node, or on one of its current nodes
    #[command(group = ArgGroup::new("where").multiple(false).args(["new_secondary", "on_secondary", "on_primary"]))]
    ReplaceDisks {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Create the replicas on this node, which becomes the secondary
        #[arg(short = 'n', long = "new-secondary", value_name = "NODE", value_parser = values::node)]
        new_secondary: Option<NodeName>,
        /// Replace the files on the secondary node (the default)
        #[arg(short = 's', long)]
        on_secondary: bool,
        /// Replace the files on the primary node from the replicas; the instance must be down
        #[arg(short = 'p', long)]
        on_primary: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Re-create lost disks as empty disks; refused if a disk's file still exists
    #[command(after_help = "Example: gnt-instance recreate-disks --disk sdb web1")]
    RecreateDisks {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Only this disk; may be repeated
        #[arg(long = "disk", value_parser = values::disk(), value_name = "DISK")]
        disks: Vec<DiskName>,
        /// Create them on these nodes: primary node and, for mirror, secondary node
        #[arg(short, long, value_name = "NODE[:NODE]", value_parser = values::placement, conflicts_with = "disks")]
        node: Option<Placement>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Resync stale replicas now instead of waiting for the master to do it
    SyncMirrors {
        /// The instance; it must be running
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Arguments common to `gnt-instance add` and `gnt-backup import`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NewInstance {
    /// The instance's name
    #[arg(value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// Disk template
    #[arg(short = 't', long, value_parser = values::disk_template(), ignore_case = true)]
    pub(crate) disk_template: DiskTemplate,
    /// Primary node and, for mirror, secondary node
    #[arg(short, long, value_name = "NODE[:NODE]", value_parser = values::placement)]
    pub(crate) node: Placement,
    /// IP address, or none; pool takes the network's first free address
    #[arg(short, long, value_name = "IP", value_parser = values::ip_or_word)]
    pub(crate) ip: Option<IpChange>,
    /// Network to connect it to, or none
    #[arg(long, value_name = "NETWORK", value_parser = values::network_or_none)]
    pub(crate) network: Option<Change<NetworkName>>,
    /// Tags, separated by commas
    #[arg(long, value_name = "TAGS", value_delimiter = ',', value_parser = values::tag)]
    pub(crate) tags: Vec<Tag>,
    /// Do not start the instance
    #[arg(long)]
    pub(crate) no_start: bool,
    /// Start the instance immediately, and sync its replicas while it runs
    #[arg(long)]
    pub(crate) no_wait_for_sync: bool,
}

/// Hardware and OS of a new instance.
#[derive(Debug, Clone, Args)]
pub(crate) struct Hardware {
    /// Size of the first disk, sda (a Linux guest sees it as vda)
    #[arg(short = 's', long = "os-size", value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    #[arg(required_if_eq_any([("disk_template", "file"), ("disk_template", "mirror"), ("disk_template", "remote_raid1"), ("disk_template", "drbd")]))]
    pub(crate) disk_size: Option<u64>,
    /// Size of the second disk, sdb [default: no second disk]
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) swap_size: Option<u64>,
    /// Memory
    #[arg(short, long, value_name = "SIZE", value_parser = values::size, default_value = "128M", allow_hyphen_values = true)]
    pub(crate) memory: u64,
    /// Number of vCPUs
    #[arg(short = 'p', long, value_name = "COUNT", value_parser = values::vcpus, default_value = "1", allow_hyphen_values = true)]
    pub(crate) vcpus: u32,
    /// OS definition to install; none leaves the disks empty
    #[arg(short = 'o', long = "os-type", value_name = "OS", value_parser = values::os)]
    pub(crate) os: OsName,
}

/// Hardware and OS of an imported instance; omitted values come from the export.
#[derive(Debug, Clone, Args)]
pub(crate) struct ImportedHardware {
    /// Size of the first disk, sda (a Linux guest sees it as vda) [default: as exported]
    #[arg(short = 's', long = "os-size", value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) disk_size: Option<u64>,
    /// Size of the second disk, sdb [default: as exported]
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) swap_size: Option<u64>,
    /// Memory [default: as exported]
    #[arg(short, long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) memory: Option<u64>,
    /// Number of vCPUs [default: as exported]
    #[arg(short = 'p', long, value_name = "COUNT", value_parser = values::vcpus, allow_hyphen_values = true)]
    pub(crate) vcpus: Option<u32>,
    /// OS definition [default: as exported]
    #[arg(short = 'o', long = "os-type", value_name = "OS", value_parser = values::os)]
    pub(crate) os: Option<OsName>,
}
