//! Changes of the resources that a running guest may use.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{names::InstanceName, params::DiskParams, spec::GuestSpec};

/// A change of a running guest's resources. Each names the amount that it reaches, so it can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adjustment {
    /// Sets the I/O limits of the disk with this UUID.
    DiskLimits { disk: Uuid, params: DiskParams },
}

impl Adjustment {
    pub(super) fn text(&self, name: &InstanceName) -> String {
        match self {
            Adjustment::DiskLimits { .. } => format!("set the I/O limits of a disk of {name}"),
        }
    }

    /// Records the change in the specification of the guest.
    pub fn apply(&self, guest: &mut GuestSpec) {
        match self {
            Adjustment::DiskLimits { disk, params } => {
                guest.disks.iter_mut().filter(|it| it.id == *disk).for_each(|it| it.params = params.clone());
            }
        }
    }
}
