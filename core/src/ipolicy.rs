//! Instance policies: limits on the size of instances, for the cluster and for each node group. Only limits that were set
//! are enforced.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{disk_template::DiskTemplate, params::ParamError};

/// A quantity that a policy limits, named as in Ganeti.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Limit {
    CpuCount,
    DiskCount,
    /// Of each disk, in MiB.
    DiskSize,
    /// In MiB.
    MemorySize,
    NicCount,
    SpindleUse,
}

/// Values for some of the limits.
pub type Specs = BTreeMap<Limit, u64>;

/// A range of allowed instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    pub min: Specs,
    pub max: Specs,
}

/// An instance policy. A group inherits each part that it does not set from the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstancePolicy {
    /// An instance must be within one of these; empty for no limits.
    pub bounds: Vec<Bounds>,
    /// The standard instance, for capacity planning. Only the cluster has one.
    pub std: Specs,
    /// The allowed disk templates, in the words that were given; `None` allows all.
    pub disk_templates: Option<Vec<String>>,
    /// Most vCPUs per physical CPU, as a decimal number, for placement tools.
    pub vcpu_ratio: Option<String>,
    /// Most `spindle_use` per spindle, as a decimal number, for placement tools.
    pub spindle_ratio: Option<String>,
}

/// A change of a policy, by the names of Ganeti's options without `--`: `ipolicy-bounds-specs`, `ipolicy-std-specs`,
/// `ipolicy-disk-templates`, `ipolicy-vcpu-ratio`, `ipolicy-spindle-ratio`, `specs-cpu-count`, `specs-disk-count`,
/// `specs-disk-size`, `specs-mem-size` and `specs-nic-count`. The value `default` removes a part.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
pub struct PolicyChange(BTreeMap<String, String>);

// CONTRACT: the functions below are to be written.
impl Limit {
    pub const ALL: [Limit; 6];
    /// `cpu-count` and so on.
    pub fn as_str(self) -> &'static str;
}

impl PolicyChange {
    /// Validates options and their values.
    pub fn from_pairs(pairs: BTreeMap<String, String>) -> Result<Self, ParamError>;
    pub fn to_pairs(&self) -> BTreeMap<String, String>;
    pub fn is_empty(&self) -> bool;
}

impl InstancePolicy {
    pub fn is_empty(&self) -> bool;
    /// Returns the options that produce this policy from an empty one; also its form on the wire.
    pub fn to_pairs(&self) -> BTreeMap<String, String>;
    pub fn changed(&self, change: &PolicyChange) -> Result<Self, ParamError>;
    /// Returns a group's policy with the parts that it inherits from the cluster's.
    pub fn inheriting(&self, cluster: &InstancePolicy) -> Self;
    /// Fills unset parts for tools that need complete policies: minima of 0 or 1, and Ganeti's usual maxima and ratios.
    pub fn filled(&self) -> Self;
    /// Describes each limit that an instance exceeds.
    pub fn violations(&self, template: DiskTemplate, be: &crate::params::BeParams, disk_sizes_mib: &[u64], nics: usize) -> Vec<String>;
}
