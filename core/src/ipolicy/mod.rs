//! Instance policies: limits on the size of instances, for the cluster and for each node group. Only limits that were set
//! are enforced.

mod change;
mod limits;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use change::PolicyChange;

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
    /// The allowed disk templates, by their names in Ganeti (`drbd` for `mirror`); `None` allows all.
    pub disk_templates: Option<Vec<String>>,
    /// Most vCPUs per physical CPU, as a decimal number, for placement tools.
    pub vcpu_ratio: Option<String>,
    /// Most `spindle_use` per spindle, as a decimal number, for placement tools.
    pub spindle_ratio: Option<String>,
}

impl Limit {
    pub const ALL: [Limit; 6] = [
        Limit::CpuCount,
        Limit::DiskCount,
        Limit::DiskSize,
        Limit::MemorySize,
        Limit::NicCount,
        Limit::SpindleUse,
    ];

    /// Returns Ganeti's name, such as `cpu-count`.
    pub fn as_str(self) -> &'static str {
        match self {
            Limit::CpuCount => "cpu-count",
            Limit::DiskCount => "disk-count",
            Limit::DiskSize => "disk-size",
            Limit::MemorySize => "memory-size",
            Limit::NicCount => "nic-count",
            Limit::SpindleUse => "spindle-use",
        }
    }

    fn is_size(self) -> bool {
        matches!(self, Limit::DiskSize | Limit::MemorySize)
    }
}

impl InstancePolicy {
    pub fn is_empty(&self) -> bool {
        *self == InstancePolicy::default()
    }
}
