//! The retention of the backups of removed instances.
//!
//! A backup does not tell when its instance was removed. So the time counts from when the master first finds it without an
//! instance, in the running time of the [`super::Calendar`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    model::{Cluster, Export},
    ops::BackupRemove,
};

/// Since when each removed instance has been known to have backups, by the UUID of the remote or, for nodes, of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedOwners(BTreeMap<Uuid, BTreeMap<Uuid, u64>>);

impl RemovedOwners {
    /// Replaces the owners of a place. Those that were known keep their time.
    pub fn observe(&mut self, place: Uuid, owners: impl IntoIterator<Item = Uuid>, running_ms: u64) {
        let known = self.0.remove(&place).unwrap_or_default();
        let since = |owner| (owner, known.get(&owner).copied().unwrap_or(running_ms));
        let owners = BTreeMap::from_iter(owners.into_iter().map(since));
        if !owners.is_empty() {
            self.0.insert(place, owners);
        }
    }

    /// Forgets the remotes that are gone or read-only, and the instances that are back.
    pub fn retain(&mut self, cluster: &Cluster) {
        let writable = cluster.offsite.remotes.values().filter(|it| !it.is_read_only);
        let places = BTreeSet::from_iter(writable.map(|it| it.uuid).chain([cluster.uuid]));
        self.0.retain(|place, _| places.contains(place));
        let present = BTreeSet::from_iter(cluster.instances.values().map(|it| it.uuid));
        for owners in self.0.values_mut() {
            owners.retain(|owner, _| !present.contains(owner));
        }
    }

    /// Returns the owners whose backups in a place have been kept for their retention.
    pub fn expired(&self, place: Uuid, retention_ms: u64, running_ms: u64) -> BTreeSet<Uuid> {
        let owners = self.0.get(&place).into_iter().flatten();
        owners
            .filter(|(_, since_ms)| **since_ms + retention_ms <= running_ms)
            .map(|(owner, _)| *owner)
            .collect()
    }
}

/// Lists the generations on nodes whose instance was removed. A plain export is not among them: it may serve as a template.
pub fn removed_generations(cluster: &Cluster) -> Vec<&Export> {
    let present = cluster.restorable_instances();
    let is_removed = |export: &&Export| export.owner.is_some_and(|owner| !present.contains(&owner));
    cluster.exports.values().filter(|it| it.generation.is_some()).filter(is_removed).collect()
}

/// Returns the job that deletes a removed instance's generation, with as many of its others as one job can.
pub fn removal(cluster: &Cluster, generation: &Export) -> BackupRemove {
    let mut own = cluster.exports_named(generation.instance.as_str(), &generation.node);
    own.retain(|it| it.owner == generation.owner);
    let all = own.iter().all(|it| it.generation.is_some());
    // No other generation builds on the newest, so its removal merges nothing.
    let newest = own.into_iter().max_by_key(|it| it.number()).unwrap_or(generation);
    BackupRemove {
        instance: newest.instance.clone(),
        node: newest.node.clone(),
        generation: if all { None } else { newest.number() },
        all,
        uuid: Some(newest.uuid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{edit::Edit, ops::examples};

    #[test]
    fn the_time_starts_again_when_an_owner_was_back() {
        let ([place, one, other], mut owners) = ([1, 2, 3].map(Uuid::from_u128), RemovedOwners::default());
        owners.observe(place, [one, other], 10);
        owners.observe(place, [one], 20);
        owners.observe(place, [one, other], 30);
        assert_eq!([109, 110, 130].map(|at| owners.expired(place, 100, at).len()), [0, 1, 2]);
        assert!(owners.expired(one, 100, 999).is_empty(), "another place");
    }

    #[test]
    fn removals_take_the_generations_of_a_removed_instance_and_leave_plain_exports() {
        let mut cluster = examples::with_backups();
        assert!(removed_generations(&cluster).is_empty());
        cluster.instances.remove(&examples::instance_name("web1"));
        let plain = cluster.exports.values().filter(|it| it.generation.is_none()).count();
        assert!(plain > 0 && !removed_generations(&cluster).is_empty());
        while let Some(generation) = removed_generations(&cluster).first() {
            let op = removal(&cluster, generation);
            for edit in examples::prepared(&op, &cluster, &examples::context(), &cluster.master).plan.edits {
                let Edit::ExportRemove { export } = edit else { panic!("{edit:?}") };
                cluster.exports.remove(&export);
            }
        }
        assert_eq!(cluster.exports.len(), plain);
    }
}
