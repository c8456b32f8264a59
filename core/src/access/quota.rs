//! Quotas. They count configured sizes, whether a guest runs or not.

use std::{collections::BTreeMap, iter::Sum};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    devices::Slot,
    model::{Cluster, Instance},
    text,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Instances,
    Vcpus,
    MemoryMib,
    /// Disks and snapshots, without replicas.
    DiskMib,
}

impl Resource {
    pub const ALL: [Self; 4] = [Self::Instances, Self::Vcpus, Self::MemoryMib, Self::DiskMib];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Instances => "instances",
            Self::Vcpus => "vcpus",
            Self::MemoryMib => "memory_mib",
            Self::DiskMib => "disk_mib",
        }
    }

    pub(crate) fn show(self, amount: u64) -> String {
        match self {
            Self::Instances => text::counted(amount, "instance"),
            Self::Vcpus => text::counted(amount, "vCPU"),
            Self::MemoryMib => format!("{} of memory", text::size(amount)),
            Self::DiskMib => format!("{} of disk space", text::size(amount)),
        }
    }
}

/// The limit of each resource that has one.
pub type Quota = BTreeMap<Resource, u64>;

/// An amount of each resource, in the order of [`Resource::ALL`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage([u64; 4]);

impl Usage {
    pub(crate) fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let be = cluster.be_of(instance);
        let disks = instance.disks.iter().chain(instance.snapshot_disks().map(|(_, disk)| disk));
        let disk_mib = disks.filter(|disk| disk.slot != Slot::Firmware).map(|disk| disk.size_mib).sum();
        Usage([1, be.vcpus.0.into(), be.memory_mib(), disk_mib])
    }

    /// Returns what a change adds to the instance's project. What it frees counts only once it is committed.
    pub(crate) fn growth(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Self {
        let before = before.filter(|it| it.project == after.project).map(|it| Usage::of(cluster, it));
        let (before, after) = (before.unwrap_or_default(), Usage::of(cluster, after));
        Usage(Resource::ALL.map(|it| after.get(it).saturating_sub(before.get(it))))
    }

    pub fn get(self, resource: Resource) -> u64 {
        let Usage([instances, vcpus, memory_mib, disk_mib]) = self;
        match resource {
            Resource::Instances => instances,
            Resource::Vcpus => vcpus,
            Resource::MemoryMib => memory_mib,
            Resource::DiskMib => disk_mib,
        }
    }
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Usage::default(), |sum, one| Usage(Resource::ALL.map(|it| sum.get(it) + one.get(it))))
    }
}

impl Cluster {
    /// Returns the committed usage of a project.
    pub fn usage(&self, project: Uuid) -> Usage {
        self.instances.in_project(project).map(|instance| Usage::of(self, instance)).sum()
    }
}
