//! Node calls about the trash. A node records the entries that it may free when it runs short of space.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, GenerationRef};
use crate::storage::VolumeRef;

/// The data of an entry on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashData {
    pub entry: Uuid,
    pub project: Uuid,
    pub volumes: Vec<VolumeRef>,
    /// Plain exports.
    pub exports: Vec<Uuid>,
    pub generations: Vec<GenerationRef>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "action")]
pub enum TrashCall {
    /// Takes the data out of use, and lets the node delete it under pressure.
    Keep { data: TrashData },
    /// Ends that permission. Fails unless all of the data still exists.
    Reclaim { data: TrashData },
}

impl TrashCall {
    pub(super) fn describe(&self) -> Description<'_> {
        match self {
            TrashCall::Keep { data } => Description::new("move the data to the trash").using(&data.volumes),
            TrashCall::Reclaim { data } => {
                Description::new("take the data out of the trash").using(&data.volumes)
            }
        }
    }
}
