//! Arguments of `gnt-instance`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use muster_core::{
    devices::DeviceRef,
    names::{InstanceName, NodeName, OsName, ProjectName, SnapshotName},
    storage::PoolName,
};

use super::{
    cloud_init::CloudInitFlags,
    common::{DeletionFlags, OperationFlags, ShutdownTimeout},
    console::ConsoleArgs,
    ganeti::{self, NoMigrationChecks, NoNameChecks, NoPolicyCheck, NoPrompt},
    hardware::{InstanceChanges, NewInstance},
    list::InstanceQuery,
    params::{BeFlag, HvFlag, OsFlag, PrivateOsFlag, SecretOsFlag},
    placement::{OverrideFlags, PlacementFlags},
    selection::SelectionFlags,
    snapshot::SnapshotVerb,
    tags::TagsVerb,
    values::{self, Placement},
};

/// Verbs of `gnt-instance`.
#[derive(Debug, Subcommand)]
pub(crate) enum InstanceVerb {
    #[command(flatten)]
    Operation(InstanceOperation),
    #[command(flatten)]
    Power(PowerVerb),
    #[command(flatten)]
    Relocate(RelocateVerb),
    #[command(flatten)]
    Query(InstanceQuery),
    /// Connect to an instance's serial console (Ctrl-] and then q disconnects) or its screen, or print its logs
    Console(ConsoleArgs),
    #[command(flatten)]
    Tags(TagsVerb),
    #[command(flatten)]
    OnDisk(DiskVerb),
    /// Save an instance's disks and configuration, and return to them
    #[command(subcommand)]
    Snapshot(SnapshotVerb),
}

/// Verbs of `gnt-instance` that create, change or remove an instance.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum InstanceOperation {
    /// Create an instance
    ///
    /// Without -t, the disk template and the sizes that you omit come from the cluster's defaults and the image.
    #[command(after_help = r"Examples:
  gnt-instance add -o debian13 web1
  gnt-instance add -t mirror -s 20G -m 2G -p 2 -o debian13 \
      --net 0:network=lan,ip=pool --ssh-key ~/.ssh/id_ed25519.pub web2
  gnt-instance add -t file -n node1 --disk 0:size=10G --disk 1:size=50G \
      --net 0:link=br0 -B memory=2G -o debian13 db1")]
    Add {
        #[command(flatten)]
        new: Box<NewInstance>,
        /// Image or OS definition to install; none leaves the disks empty
        #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
        #[arg(required_unless_present = "no_install")]
        os: Option<OsName>,
        /// Leave the disks empty and the instance down; -o defaults to none
        #[arg(long)]
        no_install: bool,
        #[command(flatten)]
        secret: SecretOsFlag,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Create an instance as a copy of another, which may be running, or of one of its snapshots
    ///
    /// The clone gets the source's disks, parameters and tags, but its own UUID, addresses and cloud-init identity. --disk and
    /// --net override the device at their index. Without -t and --pool, it gets the source's template and pools.
    #[command(after_help = r"Examples:
  gnt-instance clone web1 web2
  gnt-instance clone --snapshot golden -n node2 --disk 0:size=50G web1 web3")]
    Clone {
        /// The instance to copy
        #[arg(value_parser = values::instance)]
        source: InstanceName,
        #[command(flatten)]
        new: Box<NewInstance>,
        /// Copy this snapshot of the source instead
        #[arg(long, value_name = "SNAPSHOT", value_parser = super::snapshot::name)]
        snapshot: Option<SnapshotName>,
        /// Copy the source's TPM with its keys, instead of creating a new one
        #[arg(long)]
        keep_tpm: bool,
        /// Do not copy the source's tags
        #[arg(long, conflicts_with = "tags")]
        no_tags: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Reinstall an instance; its old disk 0 goes to the trash
    Reinstall {
        #[command(flatten)]
        install: Box<Reinstallation>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: DeletionFlags,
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
        checks: NoNameChecks,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change disks, NICs, parameters or the cloud-init seed; most changes take effect at the next start
    #[command(visible_alias = "set")]
    Modify {
        #[command(flatten)]
        changes: Box<InstanceChanges>,
        #[command(flatten)]
        operation: DeletionFlags,
    },
    /// Create the instances that a JSON file describes, with one job for each
    #[command(after_help = r#"Example of a file:
  [{"instance_name": "web1", "os_type": "debian13",
    "disk_template": "file", "disks": [{"size": "10G"}]}]"#)]
    BatchCreate {
        /// A list of objects with the remote API's parameters of a new instance; - reads standard input
        file: PathBuf,
        /// The project of the instances that name none
        #[arg(long, value_parser = super::project::name)]
        project: Option<ProjectName>,
        #[command(flatten)]
        placement: PlacementFlags,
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
        timeout: ShutdownTimeout,
        #[command(flatten)]
        operation: DeletionFlags,
    },
}

/// Arguments of `gnt-instance reinstall`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Reinstallation {
    /// The instance; it must be down
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// Image or OS definition to install instead of the current one
    #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
    pub(crate) os: Option<OsName>,
    #[command(flatten)]
    pub(crate) public: OsFlag,
    #[command(flatten)]
    pub(crate) private: PrivateOsFlag,
    #[command(flatten)]
    pub(crate) secret: SecretOsFlag,
    /// Accept a variant that the OS definition does not list
    #[arg(long)]
    pub(crate) force_variant: bool,
    #[command(flatten)]
    pub(crate) seed: CloudInitFlags,
}

/// Verbs of `gnt-instance` that start or stop a selection of instances.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum PowerVerb {
    /// Start instances, one job each; -H and -B apply to this start only
    #[command(visible_alias = "startup")]
    Start {
        #[command(flatten)]
        selection: SelectionFlags,
        /// Start despite warnings, such as an unreachable secondary node
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        hv: HvFlag,
        #[command(flatten)]
        be: BeFlag,
        /// Turn violations of the instance policy by -B into warnings
        #[arg(long)]
        ignore_ipolicy: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Shut instances down, one job each
    #[command(visible_alias = "stop")]
    Shutdown {
        #[command(flatten)]
        selection: SelectionFlags,
        /// Seconds to wait for a clean shutdown before forcing it [default: 120]
        #[arg(long, visible_alias = "shutdown-timeout", value_name = "SECONDS", value_parser = values::shutdown_timeout, allow_hyphen_values = true)]
        timeout: Option<u32>,
        /// Confirm that the instances no longer run on their primary node, which is marked offline
        #[arg(long)]
        fenced: bool,
        /// Accept an instance that is marked offline
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Reboot running instances, one job each
    Reboot {
        #[command(flatten)]
        selection: SelectionFlags,
        /// Type of reboot [default: soft, or full with ganeti_compat]
        #[arg(short = 't', long = "type", value_name = "TYPE", value_parser = values::reboot_type())]
        kind: Option<values::RebootType>,
        #[command(flatten)]
        timeout: ShutdownTimeout,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Verbs of `gnt-instance` that change the primary node.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RelocateVerb {
    /// Stop an instance and start it on its secondary node, or on any node if its disks are shared
    Failover {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node to start it on; for an instance without a secondary node [default: the best one in its group]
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
        timeout: ShutdownTimeout,
        #[command(flatten)]
        policy: NoPolicyCheck,
        #[command(flatten)]
        placement: PlacementFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Live-migrate a running instance to its secondary node, or to any node if its disks are shared
    Migrate {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node to move it to; for an instance without a secondary node [default: the best one in its group]
        #[arg(short = 'n', long, value_name = "NODE", value_parser = values::node)]
        target_node: Option<NodeName>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        /// Migrate a guest to a node that lacks some of its CPU features, which may crash it
        #[arg(long)]
        ignore_cpu_mismatch: bool,
        /// Fail over if the instance cannot be migrated, for example because it is down
        #[arg(long)]
        allow_failover: bool,
        /// Copy unmirrored local disks to the target while the guest runs
        #[arg(long)]
        copy_disks: bool,
        /// Copy all disks into this storage pool
        #[arg(long, value_parser = values::pool)]
        pool: Option<PoolName>,
        #[command(flatten)]
        checks: NoMigrationChecks,
        #[command(flatten)]
        placement: PlacementFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Move an unmirrored instance to another node; without --live, it is down while its disks are copied
    Move(MoveFlags),
}

/// Verbs of `gnt-instance` for one disk or its replicas.
#[derive(Debug, Subcommand)]
pub(crate) enum DiskVerb {
    /// Give the disks of a stopped instance paths on its primary node, and print them
    ActivateDisks {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Detach the disks of a stopped instance from its primary node
    DeactivateDisks {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Grow a disk
    #[command(after_help = "Example: gnt-instance grow-disk web1 0 2G")]
    GrowDisk {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk: its index, name or UUID
        #[arg(value_parser = values::disk, allow_negative_numbers = true)]
        disk: DeviceRef,
        /// Amount to add, or with --absolute the new size
        #[arg(value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
        by: u64,
        /// SIZE is the new size
        #[arg(long)]
        absolute: bool,
        /// Turn violations of the instance policy into warnings
        #[arg(long)]
        ignore_ipolicy: bool,
        /// No effect: the replica of a running instance is always resynchronized afterwards
        #[arg(long, help_heading = ganeti::HEADING)]
        no_wait_for_sync: bool,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Add a replica of a disk on another node
    AddMirror {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk: its index, name or UUID
        #[arg(short = 'b', long, value_parser = values::disk, allow_negative_numbers = true)]
        disk: DeviceRef,
        /// The node for the new replica
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a replica of a disk
    RemoveMirror {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The disk: its index, name or UUID
        #[arg(short = 'b', long, value_parser = values::disk, allow_negative_numbers = true)]
        disk: DeviceRef,
        /// The replica's DISK_ID, as shown by `gnt-instance info`
        #[arg(short = 'p', long, value_name = "DISK_ID", value_parser = values::disk_id, allow_hyphen_values = true)]
        disk_id: u32,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Rebuild an instance's disks on a new secondary node, or on one of its current nodes
    #[command(group = ArgGroup::new("where").multiple(false).args(["new_secondary", "on_secondary", "on_primary", "auto"]))]
    ReplaceDisks {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Create the replicas on this node, which becomes the secondary; -I hail chooses one instead
        #[arg(short = 'n', long = "new-secondary", value_name = "NODE", value_parser = values::node)]
        new_secondary: Option<NodeName>,
        /// Replace the files on the secondary node (the default)
        #[arg(short = 's', long, conflicts_with_all = ["iallocator", "node_group"])]
        on_secondary: bool,
        /// Replace the files on the primary node from the replicas; the instance must be down
        #[arg(short = 'p', long, conflicts_with_all = ["iallocator", "node_group"])]
        on_primary: bool,
        /// Repair only the replicas that are not in sync: resync them if the guest runs, else rebuild them
        #[arg(short, long, conflicts_with_all = ["iallocator", "node_group"])]
        auto: bool,
        /// Has no effect: the job keeps its locks until it ends
        #[arg(long, help_heading = ganeti::HEADING)]
        early_release: bool,
        #[command(flatten)]
        policy: NoPolicyCheck,
        #[command(flatten)]
        placement: PlacementFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Re-create lost disks as empty disks; refused if a disk's file still exists
    #[command(after_help = "Example: gnt-instance recreate-disks --disk sdb web1")]
    RecreateDisks {
        /// The instance; it must be down
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Only this disk (an index, name or UUID); may be repeated
        #[arg(long = "disk", value_parser = values::disk, allow_negative_numbers = true, value_name = "DISK")]
        disks: Vec<DeviceRef>,
        /// Create them on these nodes: primary node and, for mirror, secondary node
        #[arg(short, long, value_name = "NODE[:NODE]", value_parser = values::placement, conflicts_with = "disks")]
        node: Option<Placement>,
        #[command(flatten)]
        placement: PlacementFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Free the space that a guest's file systems do not use, on its replicas too; redundancy pauses meanwhile
    Trim {
        /// The instance; it must be running, with qemu-guest-agent
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Resync stale replicas now instead of waiting for the master to do it
    SyncMirrors {
        /// The instance; it must be running
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Show the progress until all replicas are in sync; a running resync is not restarted
        #[arg(long, conflicts_with_all = ["submit", "dry_run", "depend"])]
        wait: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct MoveFlags {
    /// Keep the guest running; the same as migrate --copy-disks --allow-failover
    #[arg(long, conflicts_with = "seconds")]
    pub(crate) live: bool,
    /// Copy all disks into this storage pool
    #[arg(long, value_parser = values::pool)]
    pub(crate) pool: Option<PoolName>,
    /// The instance
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// The node to move it to [default: the best one in its group]
    #[arg(short, long, value_name = "NODE", value_parser = values::node)]
    pub(crate) node: Option<NodeName>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) timeout: ShutdownTimeout,
    #[command(flatten)]
    pub(crate) policy: NoPolicyCheck,
    #[command(flatten)]
    pub(crate) placement: PlacementFlags,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
