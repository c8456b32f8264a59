//! Arguments of `gnt-backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use muster_core::{
    devices::DeviceRef,
    guest_path::GuestPath,
    names::{InstanceName, NodeName, OsName, RemoteName, ScheduleName},
    ops::BackupChoice,
    storage::PoolName,
};

use super::{
    amounts,
    common::{DeletionFlags, ListFlags, OperationFlags, ReasonFlag, ShutdownTimeout},
    ganeti::{self, NoPrompt},
    hardware::NewInstance,
    list::BackupQuery,
    placement::OverrideFlags,
    remote::{self, RemoteVerb},
    schedule::{self, ScheduleVerb},
    standby::{PromoteFlags, StandbyVerb},
    values,
};

/// Verbs of `gnt-backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    #[command(flatten)]
    Operation(BackupOperation),
    #[command(flatten)]
    Query(BackupQuery),
    /// Back up instances regularly
    #[command(subcommand)]
    Schedule(ScheduleVerb),
    /// Keep backups outside the cluster
    #[command(subcommand)]
    Remote(RemoteVerb),
    /// Keep stopped copies of another cluster's instances up to date
    #[command(subcommand)]
    Standby(StandbyVerb),
    /// Turn standby instances into ordinary ones, and end their updates
    ///
    /// Each is first brought to the newest backup of its source, which must be stopped. --dry-run shows the age of the data.
    #[command(after_help = "Example: gnt-backup promote --all --start")]
    Promote(PromoteFlags),
    /// List the file systems in a backup, or a directory of one
    #[command(after_help = "Example: gnt-backup list-files web1 /sda1/etc")]
    ListFiles {
        /// The instance; it need not exist any more
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// A file system's name, and a path within it
        #[arg(value_name = "PATH", default_value = "/", value_parser = GuestPath::parse)]
        path: GuestPath,
        #[command(flatten)]
        reason: ReasonFlag,
        #[command(flatten)]
        backup: ChoiceFlags,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Get a file from a backup, or a directory as a tar archive
    #[command(after_help = "Example: gnt-backup get-file -o fstab web1 /sda1/etc/fstab")]
    GetFile(GetFileFlags),
    /// List uploads, restore drills and the upkeep of remotes, each with its state
    Status(ListFlags),
    /// Write a cluster's newest configuration on a remote to standard output, as a tar archive
    ///
    /// This needs no master. It runs restic, which takes the remote from RESTIC_REPOSITORY and RESTIC_PASSWORD_FILE.
    #[command(after_help = "Example: gnt-backup fetch-config prod > configuration.tar")]
    FetchConfig {
        /// The cluster's name or UUID
        cluster: String,
    },
}

/// Verbs of `gnt-backup` that submit operations.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum BackupOperation {
    /// Export an instance's disks to a node
    ///
    /// A plain export replaces the previous plain one on that node. --incremental, --keep and --schedule add a generation instead.
    #[command(mut_arg("seconds", |arg| arg.help("Seconds to wait for a clean shutdown; 0 forces the guest off [default: 120]")))]
    #[command(after_help = "Example: gnt-backup export -n node3 --incremental --keep 7 web1")]
    Export {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// The node that stores the export
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        /// Do not shut down the instance during the export
        #[arg(long)]
        noshutdown: bool,
        /// Store only the changes since the last generation, while the instance runs
        #[arg(long)]
        incremental: bool,
        /// Afterwards keep only the last N generations, apart from those of schedules
        #[arg(long, value_name = "N", value_parser = amounts::count)]
        keep: Option<u32>,
        /// Make this schedule's incremental backup now, and apply its retention
        #[arg(long, value_parser = schedule::name, conflicts_with = "keep")]
        schedule: Option<ScheduleName>,
        /// Make an incremental generation, and upload it to this remote
        #[arg(long, value_parser = remote::name, conflicts_with = "schedule")]
        remote: Option<RemoteName>,
        #[command(flatten)]
        timeout: ShutdownTimeout,
        /// Force the guest off if it does not shut down in time, instead of failing
        #[arg(long, conflicts_with_all = ["noshutdown", "incremental", "schedule", "remote"])]
        force_stop: bool,
        /// Has no effect: the transfer needs no extra time to start
        #[arg(long, help_heading = ganeti::HEADING)]
        long_sleep: bool,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Create an instance from an export
    ///
    /// The exported disks, NICs, parameters and tags are restored, unless you specify others: --disk and --net override
    /// the exported device at their index. An address that is already in use is skipped with a warning.
    #[command(after_help = "Example: gnt-backup import -n node1 --src-node node2 web1")]
    Import {
        #[command(flatten)]
        new: Box<NewInstance>,
        /// OS definition [default: as exported]
        #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
        os: Option<OsName>,
        /// The node that stores the export, or reads the remote
        #[arg(long, value_name = "NODE", value_parser = values::node, required_unless_present = "remote")]
        src_node: Option<NodeName>,
        /// Restore from this remote
        #[arg(long, value_parser = remote::name, conflicts_with = "raw")]
        remote: Option<RemoteName>,
        /// The export: the name of the exported instance, the export's UUID, or the path of a directory on that node
        /// [default: the new instance's name]
        #[arg(long, value_name = "EXPORT", value_parser = values::export)]
        src_dir: Option<String>,
        /// The generation to restore [default: the newest export]
        #[arg(long, value_name = "N", value_parser = amounts::count)]
        generation: Option<u32>,
        /// Copy the dumps of a Ganeti export as disk images, instead of running the OS definition's import script
        #[arg(long, requires = "src_dir", conflicts_with = "generation")]
        raw: bool,
        /// Do not restore the exported tags
        #[arg(long, conflicts_with = "tags")]
        no_tags: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Replace the disks of a stopped instance with those of a backup
    ///
    /// The instance keeps its UUID, NICs and addresses. Its old disks are deleted once the new ones are complete and verified.
    /// --dry-run lists what becomes of each disk.
    Restore(Box<RestoreFlags>),
    /// Restore every instance of which the nodes have nothing, after the loss of a site
    ///
    /// Run it again to resume. Without --start and --take-over, it neither starts a guest nor writes to the remote.
    #[command(after_help = "Example: gnt-backup restore-site --start --take-over vault")]
    RestoreSite(RestoreSiteFlags),
    /// Upload an existing generation to a remote
    #[command(mut_arg("remote", |flag| flag.required(true).help("The remote")))]
    Upload {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        backup: ChoiceFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Prove that a backup or a standby instance boots, in a temporary instance without a network
    Drill {
        /// The instance
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        #[command(flatten)]
        backup: ChoiceFlags,
        /// The node that runs the guest [default: the one that reads the backup]
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: Option<NodeName>,
        /// The pool for its disks [default: that of the template file]
        #[arg(long, value_parser = values::pool)]
        pool: Option<PoolName>,
        /// The time that its guest agent has to answer [default: 10m]
        #[arg(long, value_name = "DURATION", value_parser = |text: &str| amounts::duration(text).map(amounts::millis))]
        timeout: Option<u64>,
        #[command(flatten)]
        placement: OverrideFlags,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Read an instance's exports and check their checksums, without restoring them
    Verify {
        /// The exported instance; it need not exist any more
        #[arg(value_name = "INSTANCE", value_parser = values::instance)]
        name: InstanceName,
        /// Only the exports on this node
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: Option<NodeName>,
        /// Only this generation
        #[arg(long, value_name = "N", value_parser = amounts::count)]
        generation: Option<u32>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove an instance's export; it goes to the trash
    #[command(after_help = "Example: gnt-backup remove -n node2 web1")]
    Remove {
        /// Instance names from the Export column of `gnt-backup list`; the instances need not exist any more
        #[arg(value_name = "EXPORT", required = true, value_parser = values::instance)]
        names: Vec<InstanceName>,
        /// The node that stores the exports; required if several nodes have an export of the same instance
        #[arg(short, long, value_name = "NODE", value_parser = values::node)]
        node: Option<NodeName>,
        /// Remove this generation instead of the plain export
        #[arg(long, value_name = "N", value_parser = amounts::count)]
        generation: Option<u32>,
        /// Remove the plain export and all generations
        #[arg(long, conflicts_with = "generation")]
        all: bool,
        /// If several instances had the name: the UUID of the export that is meant; with --all, of any one of that instance
        #[arg(long, value_name = "UUID")]
        uuid: Option<uuid::Uuid>,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: DeletionFlags,
    },
}

#[derive(Debug, Args)]
pub(crate) struct GetFileFlags {
    /// The instance; it need not exist any more
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// A file system's name, and a path within it
    #[arg(value_name = "PATH", value_parser = GuestPath::parse)]
    pub(crate) path: GuestPath,
    #[command(flatten)]
    pub(crate) reason: ReasonFlag,
    #[command(flatten)]
    pub(crate) backup: ChoiceFlags,
    /// Write to this file, which appears only once it is complete [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Replace that file if it exists
    #[arg(short, long, requires = "output")]
    pub(crate) force: bool,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreFlags {
    /// The instance
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) name: InstanceName,
    #[command(flatten)]
    pub(crate) backup: ChoiceFlags,
    /// Restore it on these nodes: primary node and, for mirror, secondary node
    #[arg(short, long, value_name = "NODE[:NODE]", value_parser = values::placement)]
    pub(crate) node: Option<values::Placement>,
    /// Let another disk of the backup overwrite this one (an index, name or UUID); may be repeated
    #[arg(long = "overwrite-disk", value_name = "DISK", value_parser = values::disk)]
    pub(crate) overwrite_disks: Vec<DeviceRef>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) placement: OverrideFlags,
    #[command(flatten)]
    pub(crate) operation: DeletionFlags,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreSiteFlags {
    /// The remote
    #[arg(value_name = "REMOTE", value_parser = remote::name)]
    pub(crate) remote: RemoteName,
    /// Start the guests that ran at the old site, which must be off
    #[arg(long)]
    pub(crate) start: bool,
    /// Also start the guests that have a disk which came back empty
    #[arg(long, requires = "start")]
    pub(crate) allow_empty_disks: bool,
    /// Also take the remote over
    #[arg(long)]
    pub(crate) take_over: bool,
    /// Confirm that the old site is off, without being asked
    #[arg(short, long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) placement: OverrideFlags,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ChoiceFlags {
    /// Read the backup from this remote
    #[arg(long, value_parser = remote::name)]
    remote: Option<RemoteName>,
    /// The node that stores the backup, or reads the remote
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    src_node: Option<NodeName>,
    /// The generation [default: the newest]
    #[arg(long, value_name = "N", value_parser = amounts::count)]
    generation: Option<u32>,
    /// The backup with this UUID or ID
    #[arg(long, conflicts_with = "generation")]
    id: Option<uuid::Uuid>,
}

impl From<ChoiceFlags> for BackupChoice {
    fn from(ChoiceFlags { remote, src_node, generation, id }: ChoiceFlags) -> Self {
        BackupChoice { remote, node: src_node, generation, id, source: None }
    }
}
