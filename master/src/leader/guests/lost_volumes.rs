//! Remembers the volumes that the last listing of their pool has found missing, so that they are problems.
//!
//! Only a listing that has succeeded changes what is known of a volume.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use muster_core::model::Cluster;
use muster_host::lock;
use uuid::Uuid;

/// A volume that is missing, unusable or too small.
#[derive(Debug, Clone)]
pub(crate) struct Defect {
    /// The node that has reported it.
    pub(crate) node: String,
    pub(crate) text: String,
}

/// The defects by volume; `None` before the first listing.
#[derive(Debug, Default)]
pub(crate) struct LostVolumes(Mutex<Option<BTreeMap<Uuid, Defect>>>);

impl LostVolumes {
    /// Takes in the volumes of a listing, each with its defect.
    pub(crate) fn update(&self, verdicts: impl Iterator<Item = (Uuid, Option<Defect>)>, cluster: &Cluster) {
        let mut known = lock(&self.0);
        let defects = known.get_or_insert_default();
        for (volume, defect) in verdicts {
            match defect {
                Some(defect) => drop(defects.insert(volume, defect)),
                None => drop(defects.remove(&volume)),
            }
        }
        drop_unlisted(defects, cluster);
    }

    /// Returns the defects of the volumes that a configuration has, or `None` before the first listing.
    pub(crate) fn defects(&self, cluster: &Cluster) -> Option<BTreeMap<Uuid, Defect>> {
        let mut defects = lock(&self.0).clone()?;
        drop_unlisted(&mut defects, cluster);
        Some(defects)
    }
}

fn drop_unlisted(defects: &mut BTreeMap<Uuid, Defect>, cluster: &Cluster) {
    if !defects.is_empty() {
        let owned = cluster.instances.values().flat_map(|it| it.owned_volumes());
        let listed = BTreeSet::from_iter(owned.map(|(_, volume)| volume.name));
        defects.retain(|volume, _| listed.contains(volume));
    }
}
