//! Flags that take lists of parameters (`-H`, `-B`, `-O`, `-N`, `-D`, `--disk`, `--net`) and the instance policy.
//!
//! Parsers and help texts come from the tables in `muster_core::params`, so a new row needs no change here.

use clap::Args;
use muster_core::{
    devices::DeviceSettings,
    disk_template::DiskTemplate,
    ipolicy::PolicyChange,
    params::{
        BeParams, DiskParams, HvParams, NicParams, OsParams, Overrides, ParamChange, ParamError, ParamSet,
        Params, PrivateOsParams, RESET, SecretOsParams, UpkeepParams,
        syntax::{self, Item},
    },
};

use super::cloud_init::DefaultKeyFlags;

const SYNTAX: &str =
    "LIST is NAME=VALUE,...; the value default removes a setting, and \\, is a comma within a value.";

/// Returns the long help of a flag that takes the parameters of one table.
fn help<T: Params>(summary: &str) -> String {
    let names = T::TABLE.iter().map(|def| def.name).chain(T::ALIASES.iter().map(|(alias, _)| *alias));
    format!("{summary}\n\n{SYNTAX} Names: {}", names.collect::<Vec<_>>().join(", "))
}

/// Returns the long help of `--disk` or `--net`.
pub(super) fn device_help<S: DeviceSettings>(summary: &str) -> String {
    let names = S::KEYS.iter().map(|(key, _)| *key).chain(S::Params::TABLE.iter().map(|def| def.name));
    format!("{summary}\n\nLIST is NAME=VALUE,... Names: {}", names.collect::<Vec<_>>().join(", "))
}

/// Parses `[HYPERVISOR:]LIST`.
fn hypervisor_list(text: &str) -> Result<ParamChange<HvParams>, ParamError> {
    ParamChange::parse(syntax::hypervisor_list(text)?)
}

/// Parses `[TEMPLATE:]LIST`. All templates share one set of disk parameters.
fn disk_list(text: &str) -> Result<ParamChange<DiskParams>, ParamError> {
    match syntax::split_prefix(text) {
        (Some(template), _) if DiskTemplate::parse(template).is_none() => {
            Err(ParamError(format!("unsupported disk template {template}: expected drbd, plain or file")))
        }
        (_, list) => ParamChange::parse(list),
    }
}

/// Parses a list of private or secret OS parameters. An item without a value is refused: it is probably the rest of a
/// value with a comma, and would be shown as a name.
pub(super) fn private_os_params(text: &str) -> Result<ParamChange<PrivateOsParams>, ParamError> {
    let change = ParamChange::parse(text)?;
    if syntax::items(text)?.iter().any(|(_, item)| matches!(item, Item::On | Item::Off)) {
        return Err(ParamError(
            "an item has no value: expected NAME=VALUE,... with \\, for a comma in a value".to_owned(),
        ));
    }
    Ok(change)
}

/// Combines the occurrences of a flag.
pub(crate) fn merged<T: ParamSet>(changes: &[ParamChange<T>]) -> Result<ParamChange<T>, ParamError> {
    changes.iter().try_fold(ParamChange::default(), |all, change| all.and(change))
}

/// Adds the values of a shorthand flag to a change, and refuses a parameter that both set.
pub(crate) fn with_shorthand<T: ParamSet>(
    change: &ParamChange<T>,
    flag: &str,
    pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
) -> Result<ParamChange<T>, ParamError> {
    let short = ParamChange::from_pairs(pairs).map_err(|error| ParamError(format!("{flag}: {error}")))?;
    if let Some((name, _)) = short.iter().find(|(name, _)| change.get(name).is_some()) {
        return Err(ParamError(format!("{} parameter {name} is given twice: {flag} sets it too", T::KIND)));
    }
    change.and(&short)
}

/// The `-H` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct HvFlag {
    /// Hypervisor parameters, for example cpu_type=host,disk_cache=none
    #[arg(short = 'H', long = "hypervisor-parameters", value_name = "[kvm:]LIST", value_parser = hypervisor_list)]
    #[arg(allow_hyphen_values = true, long_help = help::<HvParams>("Hypervisor parameters"))]
    pub(crate) hv: Vec<ParamChange<HvParams>>,
}

/// The `-B` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct BeFlag {
    /// Backend parameters, for example memory=2G,vcpus=2
    #[arg(short = 'B', long = "backend-parameters", value_name = "LIST", value_parser = ParamChange::<BeParams>::parse)]
    #[arg(allow_hyphen_values = true, long_help = help::<BeParams>("Backend parameters"))]
    pub(crate) be: Vec<ParamChange<BeParams>>,
}

/// The `-O` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct OsFlag {
    /// OS parameters, as NAME=VALUE,...; `gnt-os info` lists those of each OS definition
    #[arg(short = 'O', long = "os-parameters", value_name = "LIST", value_parser = ParamChange::<OsParams>::parse)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) os_params: Vec<ParamChange<OsParams>>,
}

/// The `--os-parameters-private` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct PrivateOsFlag {
    /// OS parameters that are stored, but whose values only the OS definition's scripts see
    #[arg(long, value_name = "LIST", value_parser = private_os_params, allow_hyphen_values = true)]
    pub(crate) os_parameters_private: Vec<ParamChange<PrivateOsParams>>,
}

/// The `--os-parameters-secret` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SecretOsFlag {
    /// OS parameters for this installation only, which are neither shown nor stored
    #[arg(long, value_name = "LIST", value_parser = private_os_params, allow_hyphen_values = true)]
    os_parameters_secret: Vec<ParamChange<PrivateOsParams>>,
}

impl SecretOsFlag {
    /// Combines the occurrences of the flag.
    pub(crate) fn params(&self) -> Result<SecretOsParams, ParamError> {
        let change = merged(&self.os_parameters_secret)?;
        if let Some((name, _)) = change.iter().find(|(_, value)| *value == RESET) {
            return Err(ParamError(format!(
                "secret OS parameter {name} is not stored, so it cannot be removed"
            )));
        }
        Overrides::default().changed(&change).map(SecretOsParams)
    }
}

/// The defaults that instances inherit from the cluster.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Instance defaults")]
pub(crate) struct DefaultsFlags {
    #[command(flatten)]
    pub(crate) hv: HvFlag,
    #[command(flatten)]
    pub(crate) be: BeFlag,
    /// NIC parameters, for example mode=bridged,link=br0
    #[arg(short = 'N', long, value_name = "LIST", value_parser = ParamChange::<NicParams>::parse)]
    #[arg(allow_hyphen_values = true, long_help = help::<NicParams>("NIC parameters"))]
    pub(crate) nic_parameters: Vec<ParamChange<NicParams>>,
    /// Disk parameters; those of DRBD are stored but have no effect
    #[arg(short = 'D', long, value_name = "[TEMPLATE:]LIST", value_parser = disk_list, allow_hyphen_values = true)]
    pub(crate) disk_parameters: Vec<ParamChange<DiskParams>>,
    /// LVM volume group for the template plain; a pool of that name is added if none uses it
    #[arg(long, value_name = "VG")]
    pub(crate) vg_name: Option<String>,
    /// The same as --ipolicy-disk-templates, which takes precedence
    #[arg(long, value_name = "TEMPLATES")]
    pub(crate) enabled_disk_templates: Option<String>,
    /// The standard instance for capacity planning, for example memory-size=2G,disk-size=20G
    #[arg(long, value_name = "LIST")]
    pub(crate) ipolicy_std_specs: Option<String>,
    /// Must be hail, the built-in allocator, which is always the default
    #[arg(short = 'I', long, value_name = "NAME", value_parser = default_allocator)]
    pub(crate) default_iallocator: Option<String>,
    /// Limit of each disk copy and resync, in MiB/s
    #[arg(long, value_name = "RATE|none", value_parser = super::amounts::bandwidth, allow_hyphen_values = true)]
    pub(crate) copy_bandwidth: Option<u32>,
    /// Retention of history and scheduled checks, for example delete_jobs_after=90d,verify_every=12h
    #[arg(long, value_name = "LIST", value_parser = ParamChange::<UpkeepParams>::parse)]
    #[arg(allow_hyphen_values = true, long_help = help::<UpkeepParams>("Retention of history and scheduled checks"))]
    pub(crate) upkeep: Vec<ParamChange<UpkeepParams>>,
    #[command(flatten)]
    pub(crate) keys: DefaultKeyFlags,
    #[command(flatten)]
    pub(crate) policy: PolicyFlags,
}

fn default_allocator(text: &str) -> Result<String, String> {
    if text == muster_core::names::BUILT_IN_ALLOCATOR {
        return Ok(text.to_owned());
    }
    Err("expected hail; to use another allocator, give -I to each gnt-instance add".to_owned())
}

impl DefaultsFlags {
    /// The IDs of the flags, without those of the policy.
    pub(super) const IDS: [&str; 12] = [
        "copy_bandwidth",
        "upkeep",
        "hv",
        "be",
        "nic_parameters",
        "disk_parameters",
        "vg_name",
        "enabled_disk_templates",
        "ipolicy_std_specs",
        "default_iallocator",
        "default_ssh_key",
        "no_default_ssh_keys",
    ];

    /// Returns the change of the cluster's instance policy.
    pub(crate) fn policy_change(&self) -> Result<PolicyChange, ParamError> {
        self.policy.change_with(&[
            ("ipolicy-disk-templates", &self.enabled_disk_templates),
            ("ipolicy-std-specs", &self.ipolicy_std_specs),
        ])
    }
}

/// The instance policy of the cluster or of a group.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Instance policy (the value default removes a part)")]
pub(crate) struct PolicyFlags {
    /// Allowed ranges, as min:LIST/max:LIST, with // between ranges; LIST sets cpu-count, disk-count, disk-size,
    /// memory-size, nic-count and spindle-use
    #[arg(long, value_name = "RANGES")]
    ipolicy_bounds_specs: Option<String>,
    /// Allowed disk templates, separated by commas
    #[arg(long, value_name = "TEMPLATES")]
    ipolicy_disk_templates: Option<String>,
    /// Most vCPUs per logical CPU of a node [default: 4]
    #[arg(long, value_name = "RATIO")]
    ipolicy_vcpu_ratio: Option<String>,
    /// Most configured memory per MiB that a node has for instances [default: 1]
    #[arg(long, value_name = "RATIO")]
    ipolicy_memory_ratio: Option<String>,
    /// Most configured disk space per MiB of a node's storage [default: 1]
    #[arg(long, value_name = "RATIO")]
    ipolicy_disk_ratio: Option<String>,
    /// Memory that each node keeps for itself [default: 1G]
    #[arg(long, value_name = "SIZE")]
    ipolicy_host_memory: Option<String>,
    /// Refuse a job that names a node without room, instead of warning
    #[arg(long, value_name = "yes|no")]
    enforce_capacity: Option<String>,
    /// Most spindle_use per spindle, for placement tools
    #[arg(long, value_name = "RATIO")]
    ipolicy_spindle_ratio: Option<String>,
    /// Limits on the number of vCPUs
    #[arg(long, value_name = "min=N,max=N,std=N")]
    specs_cpu_count: Option<String>,
    /// Limits on the number of disks
    #[arg(long, value_name = "min=N,max=N,std=N")]
    specs_disk_count: Option<String>,
    /// Limits on the size of each disk
    #[arg(long, value_name = "min=SIZE,max=SIZE,std=SIZE")]
    specs_disk_size: Option<String>,
    /// Limits on memory
    #[arg(long, value_name = "min=SIZE,max=SIZE,std=SIZE")]
    specs_mem_size: Option<String>,
    /// Limits on the number of NICs
    #[arg(long, value_name = "min=N,max=N,std=N")]
    specs_nic_count: Option<String>,
}

impl PolicyFlags {
    /// The IDs of the flags.
    pub(super) const IDS: [&str; 13] = [
        "enforce_capacity",
        "ipolicy_memory_ratio",
        "ipolicy_disk_ratio",
        "ipolicy_host_memory",
        "ipolicy_bounds_specs",
        "ipolicy_disk_templates",
        "ipolicy_vcpu_ratio",
        "ipolicy_spindle_ratio",
        "specs_cpu_count",
        "specs_disk_count",
        "specs_disk_size",
        "specs_mem_size",
        "specs_nic_count",
    ];

    /// Validates the options together.
    pub(crate) fn change(&self) -> Result<PolicyChange, ParamError> {
        self.change_with(&[])
    }

    /// Validates the options together with `others`, over which they take precedence.
    fn change_with(&self, others: &[(&str, &Option<String>)]) -> Result<PolicyChange, ParamError> {
        let own = [
            ("ipolicy-bounds-specs", &self.ipolicy_bounds_specs),
            ("ipolicy-disk-templates", &self.ipolicy_disk_templates),
            ("ipolicy-vcpu-ratio", &self.ipolicy_vcpu_ratio),
            ("ipolicy-spindle-ratio", &self.ipolicy_spindle_ratio),
            ("ipolicy-memory-ratio", &self.ipolicy_memory_ratio),
            ("ipolicy-disk-ratio", &self.ipolicy_disk_ratio),
            ("ipolicy-host-memory", &self.ipolicy_host_memory),
            ("enforce-capacity", &self.enforce_capacity),
            ("specs-cpu-count", &self.specs_cpu_count),
            ("specs-disk-count", &self.specs_disk_count),
            ("specs-disk-size", &self.specs_disk_size),
            ("specs-mem-size", &self.specs_mem_size),
            ("specs-nic-count", &self.specs_nic_count),
        ];
        let given = others
            .iter()
            .chain(&own)
            .filter_map(|(name, value)| Some(((*name).to_owned(), (*value).clone()?)));
        PolicyChange::from_pairs(given.collect())
    }
}
