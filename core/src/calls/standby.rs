//! The parts of the node calls that update a standby instance.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{offsite::Segments, storage::VolumeRef};

/// The disks of a standby instance, with the content that they should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCopy {
    pub instance: Uuid,
    /// Grows when the instance changes its node. What a node has noted under another number is outdated.
    pub generation: u64,
    pub disks: Vec<StandbyDisk>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyDisk {
    pub volume: VolumeRef,
    pub size_mib: u64,
    pub segments: Segments,
}

/// The next content of one of those volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUpdate {
    pub volume: Uuid,
    /// The position of its disk in the backup.
    pub index: usize,
    pub size_mib: u64,
    pub segments: Segments,
}

impl StandbyCopy {
    pub(super) fn volumes(&self) -> impl Iterator<Item = &VolumeRef> {
        self.disks.iter().map(|disk| &disk.volume)
    }
}
