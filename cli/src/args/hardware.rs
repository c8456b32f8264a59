//! Arguments that describe an instance: those of `gnt-instance add`, `gnt-backup import` and `gnt-instance modify`.

use clap::{ArgGroup, Args};
use muster_core::{
    devices::{DeviceChange, DiskSettings, NicSettings},
    disk_template::DiskTemplate,
    names::{InstanceName, NetworkName, NodeName, OsName, ProjectName},
    ops::{Change, IpChange},
    storage::PoolName,
    tags::Tag,
};

use super::{
    cloud_init::CloudInitFlags,
    ganeti::{self, NoConflictsCheck, NoNameChecks},
    params::{BeFlag, HvFlag, OsFlag, PrivateOsFlag, device_help},
    placement::PlacementFlags,
    values::{self, Placement},
};

const CHANGES: &str = "CHANGE is add[:LIST], INDEX:add[,LIST], remove (the last one), ID:remove or ID:[modify,]LIST, where \
                       ID is an index, -1, a name or a UUID. Several changes are applied in order, in one job.";

/// The value of `-s`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskSize {
    pub(crate) mib: u64,
    pub(crate) has_unit: bool,
}

impl DiskSize {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(DiskSize { mib: values::size(text)?, has_unit: text.contains(char::is_alphabetic) })
    }
}

/// The parameters of an instance, with their shorthands.
#[derive(Debug, Clone, Args)]
pub(crate) struct InstanceParameters {
    /// Memory; short for -B maxmem=SIZE
    #[arg(short, long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) memory: Option<u64>,
    /// Number of vCPUs; short for -B vcpus=COUNT
    #[arg(short = 'p', long, value_name = "COUNT", value_parser = values::vcpus, allow_hyphen_values = true)]
    pub(crate) vcpus: Option<u32>,
    /// IP address of NIC 0, none, or pool for the first free address of its network
    #[arg(short, long, value_name = "IP", value_parser = values::ip_or_word)]
    pub(crate) ip: Option<IpChange>,
    /// Network of NIC 0, or none
    #[arg(long, value_name = "NETWORK", value_parser = values::network_or_none)]
    pub(crate) network: Option<Change<NetworkName>>,
    #[command(flatten)]
    pub(crate) be: BeFlag,
    #[command(flatten)]
    pub(crate) hv: HvFlag,
    #[command(flatten)]
    pub(crate) os: OsFlag,
    #[command(flatten)]
    pub(crate) private: PrivateOsFlag,
    #[command(flatten)]
    pub(crate) seed: CloudInitFlags,
    /// Accept a variant that the OS definition does not list
    #[arg(long)]
    pub(crate) force_variant: bool,
    /// Turn violations of the instance policy into warnings
    #[arg(long)]
    pub(crate) ignore_ipolicy: bool,
    #[command(flatten)]
    pub(crate) conflicts: NoConflictsCheck,
    #[command(flatten)]
    pub(crate) placement: PlacementFlags,
}

/// Arguments common to `gnt-instance add` and `gnt-backup import`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NewInstance {
    /// The instance's name
    #[arg(value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// Its project [default: that of its source, else your only project, else default]
    #[arg(long, value_parser = super::project::name)]
    pub(crate) project: Option<ProjectName>,
    /// Disk template
    #[arg(short = 't', long, value_parser = values::disk_template(), ignore_case = true)]
    pub(crate) disk_template: Option<DiskTemplate>,
    /// Storage pool of the disks that name none [default: that of the template]
    #[arg(long, value_parser = values::pool)]
    pub(crate) pool: Option<PoolName>,
    /// Primary node and, for mirror, secondary node [default: the best ones that have room]
    #[arg(short, long, value_name = "NODE[:NODE]", value_parser = values::placement)]
    pub(crate) node: Option<Placement>,
    /// A disk, for example 0:size=10G,name=root; may be repeated
    #[arg(long = "disk", value_name = "INDEX:LIST", conflicts_with_all = ["disk_size", "swap_size"])]
    #[arg(long_help = device_help::<DiskSettings>("A disk, for example 0:size=10G,name=root; may be repeated"))]
    pub(crate) disks: Vec<String>,
    /// Size of the first disk, which is named sda (a Linux guest sees it as vda)
    #[arg(short = 's', long = "os-size", value_name = "SIZE", value_parser = DiskSize::parse, allow_hyphen_values = true)]
    pub(crate) disk_size: Option<DiskSize>,
    /// Size of a second disk, which is named sdb
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) swap_size: Option<u64>,
    /// A NIC, for example 0:link=br0; may be repeated
    #[arg(long = "net", value_name = "INDEX[:LIST]")]
    #[arg(long_help = device_help::<NicSettings>("A NIC, for example 0:link=br0; may be repeated"))]
    pub(crate) nics: Vec<String>,
    /// Create no NIC
    #[arg(long, conflicts_with_all = ["nics", "ip", "network"])]
    pub(crate) no_nics: bool,
    #[command(flatten)]
    pub(crate) parameters: InstanceParameters,
    /// Tags, separated by commas
    #[arg(long, value_name = "TAGS", value_delimiter = ',', value_parser = values::tag)]
    pub(crate) tags: Vec<Tag>,
    /// Do not start the instance
    #[arg(long)]
    pub(crate) no_start: bool,
    /// Start the instance immediately, and sync its replicas while it runs
    #[arg(long)]
    pub(crate) no_wait_for_sync: bool,
    #[command(flatten)]
    checks: NoNameChecks,
    /// Do not wait for locked nodes while others have room; Muster never does
    #[arg(long, help_heading = ganeti::HEADING)]
    opportunistic_locking: bool,
}

/// Arguments of `gnt-instance modify`.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(
    ["memory", "vcpus", "ip", "network", "be", "hv", "os_params", "disks", "nics", "os", "disk_template", "pool", "offline", "online",
        "os_parameters_private", "project", "notes", "runtime_memory"]
).args(CloudInitFlags::IDS))]
pub(crate) struct InstanceChanges {
    /// The instances, one job each; a change of disks or NICs takes one instance
    #[arg(value_name = "INSTANCE", required = true, value_parser = values::instance)]
    pub(crate) names: Vec<InstanceName>,
    /// Add, change or remove a disk, for example add:size=10G or 1:remove; a removed disk goes to the trash
    #[arg(long = "disk", value_name = "CHANGE", value_parser = DeviceChange::<DiskSettings>::parse, allow_hyphen_values = true)]
    #[arg(long_help = device_help::<DiskSettings>(&format!("Add, change or remove a disk; a removed disk goes to the trash\n\n{CHANGES}")))]
    pub(crate) disks: Vec<DeviceChange<DiskSettings>>,
    /// Add, change or remove a NIC, for example add:link=br1 or 0:ip=pool
    #[arg(long = "net", value_name = "CHANGE", value_parser = DeviceChange::<NicSettings>::parse, allow_hyphen_values = true)]
    #[arg(long_help = device_help::<NicSettings>(&format!("Add, change or remove a NIC\n\n{CHANGES}")))]
    pub(crate) nics: Vec<DeviceChange<NicSettings>>,
    #[command(flatten)]
    pub(crate) parameters: InstanceParameters,
    /// Image or OS definition; nothing is reinstalled
    #[arg(short = 'o', long = "os-type", value_name = "OS[+VARIANT]", value_parser = values::os)]
    pub(crate) os: Option<OsName>,
    /// Move it to this project, with its snapshots and backups (admin only)
    #[arg(long, value_parser = super::project::name)]
    pub(crate) project: Option<ProjectName>,
    /// Replace its notes, which may have several lines; an empty text removes them
    #[arg(long, value_name = "TEXT")]
    pub(crate) notes: Option<String>,
    /// Have the running guest's balloon leave it this much memory, from minmem to maxmem
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) runtime_memory: Option<u64>,
    /// Move all disks to this storage pool, also while the instance runs
    #[arg(long, value_parser = values::pool)]
    pub(crate) pool: Option<PoolName>,
    /// Convert all disks to another template, also while the instance runs
    #[arg(short = 't', long, value_parser = values::disk_template(), ignore_case = true)]
    pub(crate) disk_template: Option<DiskTemplate>,
    /// The secondary node of a conversion to mirror [default: the best one that has room]
    #[arg(short, long, value_name = "NODE", value_parser = values::node, requires = "disk_template")]
    pub(crate) node: Option<NodeName>,
    /// Do not wait until the new replicas are in sync
    #[arg(long)]
    pub(crate) no_wait_for_sync: bool,
    /// Mark a stopped instance offline, so that it cannot be started
    #[arg(long, conflicts_with = "online")]
    pub(crate) offline: bool,
    /// Remove the offline mark; the instance stays down
    #[arg(long)]
    pub(crate) online: bool,
    /// Fail unless the running guest gets every change of its disks and NICs at once, and of a size that has a ceiling
    #[arg(long, group = "hotplug_mode")]
    pub(crate) hotplug: bool,
    /// Apply changes of disks and NICs at once where possible; the default, except with -i and --network
    #[arg(long, group = "hotplug_mode")]
    pub(crate) hotplug_if_possible: bool,
    /// Leave changes of disks, NICs, memory and vCPUs until the next start
    #[arg(long, group = "hotplug_mode")]
    pub(crate) no_hotplug: bool,
    /// Do not ask on a terminal before a disk is removed
    #[arg(short, long)]
    pub(crate) force: bool,
}
