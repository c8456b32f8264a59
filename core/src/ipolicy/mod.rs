//! Instance policies, for the cluster and for each node group: limits on the size of instances, of which only those that
//! were set are enforced, and the share of a node that placement may commit.

mod change;
mod limits;
mod suggestions;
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
    /// Most vCPUs per logical CPU, as a decimal number.
    pub vcpu_ratio: Option<String>,
    /// Most `spindle_use` per spindle, as a decimal number, for placement tools.
    pub spindle_ratio: Option<String>,
    /// Most configured memory per MiB of a node's memory, as a decimal number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_ratio: Option<String>,
    /// Most configured disk space per MiB of a node's storage, as a decimal number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_ratio: Option<String>,
    /// The memory that each node keeps for itself, in MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_memory_mib: Option<u64>,
    /// Whether a job is refused if a node that it names has no room. Otherwise it only warns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enforce_capacity: Option<bool>,
}

/// The overcommit ratios and the host reserve of a policy, with defaults for those that it does not set.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Overcommit {
    pub memory: f64,
    pub disk: f64,
    pub vcpus: f64,
    pub host_memory_mib: u64,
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

    pub fn overcommit(&self) -> Overcommit {
        let ratio =
            |text: &Option<String>, default| text.as_ref().and_then(|it| it.parse().ok()).unwrap_or(default);
        Overcommit {
            memory: ratio(&self.memory_ratio, 1.0),
            disk: ratio(&self.disk_ratio, 1.0),
            vcpus: ratio(&self.vcpu_ratio, 4.0),
            host_memory_mib: self.host_memory_mib.unwrap_or(1024),
        }
    }

    pub fn enforces_capacity(&self) -> bool {
        self.enforce_capacity == Some(true)
    }
}
