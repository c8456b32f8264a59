//! Quotas. They count configured sizes, whether a guest runs or not.

use std::{collections::BTreeMap, iter::Sum};

use serde::{Deserialize, Serialize};

use crate::text;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Instances,
    Vcpus,
    MemoryMib,
    /// Disks and snapshots, without replicas.
    DiskMib,
    /// The files of its own images.
    ImageMib,
    /// The backups on nodes that no schedule has made.
    BackupMib,
}

impl Resource {
    pub const ALL: [Self; 6] =
        [Self::Instances, Self::Vcpus, Self::MemoryMib, Self::DiskMib, Self::ImageMib, Self::BackupMib];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Instances => "instances",
            Self::Vcpus => "vcpus",
            Self::MemoryMib => "memory_mib",
            Self::DiskMib => "disk_mib",
            Self::ImageMib => "image_mib",
            Self::BackupMib => "backup_mib",
        }
    }

    pub(crate) fn show(self, amount: u64) -> String {
        match self {
            Self::Instances => text::counted(amount, "instance"),
            Self::Vcpus => text::counted(amount, "vCPU"),
            Self::MemoryMib => format!("{} of memory", text::size(amount)),
            Self::DiskMib => format!("{} of disk space", text::size(amount)),
            Self::ImageMib => format!("{} of images", text::size(amount)),
            Self::BackupMib => format!("{} of backups", text::size(amount)),
        }
    }
}

/// The limit of each resource that has one.
pub type Quota = BTreeMap<Resource, u64>;

/// An amount of each resource, in the order of [`Resource::ALL`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage(pub(crate) [u64; 6]);

impl Usage {
    /// Returns an amount of one resource.
    pub fn only(resource: Resource, amount: u64) -> Self {
        Usage(Resource::ALL.map(|it| if it == resource { amount } else { 0 }))
    }

    /// Returns it with one part in place of another.
    #[must_use]
    pub(crate) fn replaced(self, old: Self, new: Self) -> Self {
        Usage(Resource::ALL.map(|it| (self.get(it) + new.get(it)).saturating_sub(old.get(it))))
    }

    pub fn get(self, resource: Resource) -> u64 {
        let Usage([instances, vcpus, memory_mib, disk_mib, image_mib, backup_mib]) = self;
        match resource {
            Resource::Instances => instances,
            Resource::Vcpus => vcpus,
            Resource::MemoryMib => memory_mib,
            Resource::DiskMib => disk_mib,
            Resource::ImageMib => image_mib,
            Resource::BackupMib => backup_mib,
        }
    }
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Usage::default(), |sum, one| Usage(Resource::ALL.map(|it| sum.get(it) + one.get(it))))
    }
}
