//! Orders backups by lineage.
//!
//! Each backup has a *sequence number*, a hybrid logical clock: it is the time of its creation in milliseconds, raised above the
//! number of every backup of the instance that the cluster knew of then. So a backup that was made under a wrong clock does not
//! outrank its successors. One from before release 0.4.0 has only its time, which its generation number corrects.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::model::{Cluster, Export, Instance};

/// Returns the sequence numbers of exports, by UUID.
///
/// Within a directory the generation numbers decide. They cannot order directories: each node counts by itself, and release
/// 0.2.0 started again at 1 after a rename.
pub fn sequences<'a>(exports: impl IntoIterator<Item = &'a Export>) -> BTreeMap<Uuid, u64> {
    let mut exports = Vec::from_iter(exports);
    exports.sort_by_key(|it| (it.directory(), it.number()));
    let mut all = BTreeMap::new();
    for directory in exports.chunk_by(|one, other| one.directory() == other.directory()) {
        let mut successor = u64::MAX;
        for export in directory.iter().rev() {
            successor = successor.min(export.sequence.unwrap_or(export.created_ms));
            all.insert(export.uuid, successor);
        }
    }
    all
}

/// Sorts exports from the oldest.
pub fn sort_by_age(exports: &mut [&Export]) {
    let sequences = sequences(exports.iter().copied());
    exports.sort_by_cached_key(|it| (sequences[&it.uuid], it.number()));
}

/// Returns the sequence number of a new backup of an instance.
pub fn next_sequence(cluster: &Cluster, instance: &Instance, now_ms: u64) -> u64 {
    let mut known = 0;
    for export in cluster.exports.values() {
        if export.belongs_to(instance) || export.instance == instance.name {
            known = known.max(export.sequence.unwrap_or(export.created_ms));
        }
    }
    known = known.max(cluster.offsite.highest_sequence(instance.uuid));
    // Only the drill of a backup that is at least as new ends a failure, and the backup that has failed may be gone.
    known = known.max(cluster.offsite.failed_drill_sequence(instance.uuid));
    now_ms.max(known.saturating_add(1))
}
