//! Volume labels: what a node records about the owner and the last use of a volume.
//!
//! They are evidence that does not depend on the configuration, which may be outdated.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::VolumeRef;

/// The last use of a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "as")]
pub enum VolumeUse {
    /// Not recorded, as by releases before 0.3.0.
    #[default]
    Unknown,
    /// It has only received copies, last from the primary of this generation; 0 if that is not known.
    Replica { generation: u64 },
    /// It was the disk of this generation of its instance.
    Primary { generation: u64 },
    /// It was activated for writes on the host.
    Host,
}

/// The disk that a volume holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOwner {
    pub instance: Uuid,
    pub disk: Uuid,
    pub volume: VolumeRef,
}

/// A node's record of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLabel {
    pub owner: Option<VolumeOwner>,
    /// The size of its disk, which a pool may have rounded up; 0 if it is not known.
    pub size_mib: u64,
    pub last_use: VolumeUse,
}

/// The disk that the master expects in a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedDisk {
    pub instance: Uuid,
    pub disk: Uuid,
    pub size_mib: u64,
    /// The instance's generation. A volume that a later one has used is not the one that the master means.
    pub generation: u64,
    /// Replaces the volume's last use instead of checking it: for a new volume, or by an admin's choice.
    pub relabel: Option<VolumeUse>,
}

impl VolumeLabel {
    /// Checks that the volume is the one that the master means.
    ///
    /// # Errors
    /// Says why it is not.
    pub fn check_is(&self, expected: &ExpectedDisk) -> Result<(), String> {
        if let Some(owner) = self.owner.as_ref().filter(|it| it.instance != expected.instance) {
            return Err(format!("it belongs to instance {}", owner.instance));
        }
        match self.last_use {
            VolumeUse::Primary { generation } | VolumeUse::Replica { generation }
                if expected.relabel.is_none() && generation > expected.generation =>
            {
                Err(format!(
                    "it was last used in generation {generation} of the instance, which the configuration does not \
                     know: see gnt-cluster reconcile"
                ))
            }
            VolumeUse::Unknown | VolumeUse::Replica { .. } | VolumeUse::Primary { .. } | VolumeUse::Host => {
                Ok(())
            }
        }
    }

    /// Checks that the primary of this generation may overwrite the volume.
    ///
    /// # Errors
    /// If the volume may be the newer copy.
    pub fn check_overwrite(&self, by: u64) -> Result<(), String> {
        match self.last_use {
            VolumeUse::Primary { generation } if generation >= by => Err(format!(
                "a guest has written to it in generation {generation}, so it may be newer than the primary's disk \
                 (generation {by}): see gnt-cluster reconcile"
            )),
            VolumeUse::Unknown | VolumeUse::Replica { .. } | VolumeUse::Primary { .. } | VolumeUse::Host => {
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_generation_overwrites_a_former_disk() {
        let label = |last_use| VolumeLabel { last_use, ..VolumeLabel::default() };
        let former = label(VolumeUse::Primary { generation: 2 });
        assert_eq!([1, 2, 3].map(|by| former.check_overwrite(by).is_ok()), [false, false, true]);
        assert_eq!(label(VolumeUse::Replica { generation: 2 }).check_overwrite(2), Ok(()));
    }

    #[test]
    fn a_volume_of_another_instance_or_a_later_generation_is_not_confirmed() {
        let [instance, disk, other] = [1, 2, 3].map(Uuid::from_u128);
        let owner = Some(VolumeOwner { instance, disk, volume: disk.into() });
        let label = VolumeLabel { owner, size_mib: 1, last_use: VolumeUse::Replica { generation: 2 } };
        let expected = ExpectedDisk { instance, disk, size_mib: 1, generation: 2, relabel: None };
        assert_eq!(label.check_is(&expected), Ok(()));
        assert!(
            label.check_is(&ExpectedDisk { instance: other, ..expected }).unwrap_err().contains("belongs to")
        );
        assert!(
            label.check_is(&ExpectedDisk { generation: 1, ..expected }).unwrap_err().contains("generation 2")
        );
    }
}
