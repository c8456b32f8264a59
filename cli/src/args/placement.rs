//! Flags that choose and check nodes, and the arguments of `gnt-cluster balance`, `capacity` and `export-state`.

use std::path::PathBuf;

use clap::Args;
use muster_core::{
    disk_template::DiskTemplate,
    names::{AllocatorName, GroupName},
    ops::PlacementOptions,
    tags::Tag,
};

use super::{
    common::{AsJson, OperationFlags},
    params::BeFlag,
    values,
};

const HEADING: &str = "Placement";

/// The overrides of the capacity check.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct OverrideFlags {
    /// Only warn if a node lacks memory or disk space, or if a placement rule is broken
    #[arg(long, help_heading = HEADING)]
    ignore_capacity: bool,
    /// Only warn about N+1, vCPU limits and tag rules
    #[arg(long, help_heading = HEADING)]
    ignore_soft_errors: bool,
}

/// The flags of a command that chooses nodes within a group.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct AllocatorFlags {
    /// Choose the nodes with this allocator: hail (built in), or a program in the master's allocator_dir
    #[arg(short = 'I', long, value_name = "NAME", value_parser = values::allocator, help_heading = HEADING)]
    pub(crate) iallocator: Option<AllocatorName>,
    #[command(flatten)]
    overrides: OverrideFlags,
}

/// The flags of a command that chooses nodes.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct PlacementFlags {
    /// Choose the nodes from this group
    #[arg(short = 'g', long, value_name = "GROUP", value_parser = values::group, help_heading = HEADING)]
    node_group: Option<GroupName>,
    #[command(flatten)]
    pub(crate) allocator: AllocatorFlags,
}

impl From<OverrideFlags> for PlacementOptions {
    fn from(OverrideFlags { ignore_capacity, ignore_soft_errors }: OverrideFlags) -> Self {
        PlacementOptions { ignore_capacity, ignore_soft_errors, ..PlacementOptions::default() }
    }
}

impl From<AllocatorFlags> for PlacementOptions {
    fn from(flags: AllocatorFlags) -> Self {
        PlacementOptions { allocator: flags.iallocator, ..flags.overrides.into() }
    }
}

impl From<PlacementFlags> for PlacementOptions {
    fn from(flags: PlacementFlags) -> Self {
        let options = PlacementOptions::from(flags.allocator);
        // A group asks for a choice, also in a command that keeps its nodes by default.
        let implied = flags.node_group.as_ref().and(PlacementOptions::built_in().allocator);
        PlacementOptions {
            group: flags.node_group,
            allocator: options.allocator.clone().or(implied),
            ..options
        }
    }
}

/// The cluster to look at.
#[derive(Debug, Clone, Args)]
pub(crate) struct SourceFlags {
    /// Read the cluster from a file in Ganeti's text format (hbal -S, gnt-cluster export-state), or - for stdin
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Only this group
    #[arg(short = 'g', long, value_name = "GROUP", visible_alias = "group", short_alias = 'G')]
    pub(crate) node_group: Option<String>,
}

/// Arguments of `gnt-cluster balance`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BalanceFlags {
    #[command(flatten)]
    pub(crate) source: SourceFlags,
    /// Only repair overfull nodes, N+1 and broken rules
    #[arg(long)]
    pub(crate) only_violations: bool,
    /// Also even out the measured CPU load of the last 15 minutes
    #[arg(long, conflicts_with_all = ["from", "only_violations"])]
    pub(crate) load: bool,
    /// Send at most this much disk space and memory over the network, for example 500G
    #[arg(long, value_name = "SIZE", value_parser = size_or_zero, allow_hyphen_values = true)]
    pub(crate) max_copied: Option<u64>,
    /// Plan at most this many jobs
    #[arg(long, value_name = "COUNT", value_parser = number::<u32>, allow_hyphen_values = true)]
    pub(crate) max_steps: Option<u32>,
    /// Seed of the search; the same cluster and seed give the same plan
    #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number::<u64>, allow_hyphen_values = true)]
    pub(crate) seed: u64,
    /// Write the plan to a file, one line INSTANCE PRIMARY SECONDARY per step
    #[arg(long, value_name = "FILE")]
    pub(crate) plan_out: Option<PathBuf>,
    /// Write the cluster as it would be after the plan to a file, in Ganeti's text format
    #[arg(long, value_name = "FILE")]
    pub(crate) state_out: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

fn number<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    muster_core::amounts::whole(text).ok_or_else(|| "expected a whole number, for example 20".to_owned())
}

fn size_or_zero(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { muster_core::amounts::size(text) }
}

/// Arguments of `gnt-cluster capacity`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CapacityFlags {
    #[command(flatten)]
    pub(crate) source: SourceFlags,
    /// Disk template [default: the most common one]
    #[arg(short = 't', long, value_parser = values::disk_template(), ignore_case = true)]
    pub(crate) disk_template: Option<DiskTemplate>,
    /// Total size of the disks [default: that of the policy's standard instance, or 10G]
    #[arg(short = 's', long = "os-size", visible_alias = "disk-size", value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) disk_size: Option<u64>,
    /// Memory [default: that of the standard instance, or the cluster's default]
    #[arg(short, long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) memory: Option<u64>,
    /// Number of vCPUs [default: as for memory]
    #[arg(short = 'p', long, value_name = "COUNT", value_parser = values::vcpus, allow_hyphen_values = true)]
    pub(crate) vcpus: Option<u32>,
    #[command(flatten)]
    pub(crate) be: BeFlag,
    /// Tags of each instance, separated by commas
    #[arg(long, value_name = "TAGS", value_delimiter = ',', value_parser = values::tag)]
    pub(crate) tags: Vec<Tag>,
    #[command(flatten)]
    pub(crate) output: AsJson,
}
