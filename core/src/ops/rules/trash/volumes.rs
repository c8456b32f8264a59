//! Keeps the disks and snapshots that an instance loses.

use std::sync::Arc;

use super::filler::Filler;
use crate::{
    calls::{Call, NodeCall},
    devices::Device,
    model::{CopyState, Disk, Instance, Part, SavedInstance, Snapshot},
    ops::{
        DataKind, EffectKind, InstanceChange, JobEffects,
        common::{lookup, plan_parts, trash},
    },
};

/// Lists the disks whose content is destroyed, each with its index.
fn lost_disks(before: &Instance, change: &InstanceChange, effects: &JobEffects) -> Vec<(usize, Disk)> {
    let destroyed = effects.on(change, EffectKind::DestroyData).filter_map(|effect| effect.source.as_ref());
    let labels = Vec::from_iter(
        destroyed.filter(|data| data.kind == DataKind::Disk).filter_map(|data| data.name.as_ref()),
    );
    before
        .disks
        .iter()
        .cloned()
        .enumerate()
        .filter(|(index, disk)| labels.contains(&&disk.label(*index)))
        .collect()
}

impl Filler<'_> {
    pub(super) fn keep_volumes(&mut self, before: &Instance, change: &InstanceChange, effects: &JobEffects) {
        let lost = lost_disks(before, change, effects);
        let is_deleted = |snapshot: &&Arc<Snapshot>| {
            snapshot.disks.iter().any(|disk| self.deletion_of(&disk.volume).is_some())
        };
        let snapshots = Vec::from_iter(before.snapshots.iter().filter(is_deleted).cloned());
        // An instance that is removed without its disks has only gone elsewhere, such as back to Ganeti.
        let is_removed = change.after.is_none() && lost.len() == before.disks.len();
        if lost.is_empty() && snapshots.is_empty() && !is_removed {
            return;
        }
        self.has_losses = true;
        if self.period_ms.is_none() {
            return;
        }
        let part = match &change.after {
            None => Part::Instance,
            Some(after) if lost.iter().all(|(_, old)| after.disks.iter().all(|new| new.id != old.id)) => {
                Part::Disks
            }
            Some(_) => Part::Content,
        };
        let mut entries = self.sort_disks(part, before, &lost);
        if is_removed && before.disks.is_empty() {
            entries.push(self.save(part, before, Vec::new()));
        }
        if let Some(main) = entries.first_mut() {
            match &change.after {
                None => {
                    let cluster = self.given.cluster;
                    main.history = cluster.offsite.histories.get(&before.uuid).cloned();
                    let own = cluster.exports.values().filter(|export| export.belongs_to(before));
                    main.backups = own.map(|export| export.uuid).collect();
                }
                Some(after) if part == Part::Content => {
                    let added =
                        after.disks.iter().filter(|new| before.disks.iter().all(|old| old.id != new.id));
                    main.added_disks = added.map(|disk| disk.id).collect();
                }
                Some(_) => {}
            }
        }
        for snapshot in snapshots {
            self.sort_snapshot(before, snapshot, &mut entries);
        }
        for saved in entries {
            self.add_volumes(&saved.instance.primary.clone(), saved);
        }
    }

    /// Returns an entry for the primary's volumes, and one for the replicas if that node is offline and may never return. The
    /// entry of a removed instance comes first.
    fn sort_disks(&mut self, part: Part, before: &Instance, lost: &[(usize, Disk)]) -> Vec<SavedInstance> {
        let replicas = self.replicas_instead(before, lost);
        let (mut kept, mut deleted) = (Vec::new(), Vec::new());
        for (index, disk) in lost {
            let what = format!("disk {}", disk.label(*index));
            let why = if self.plan.trash.has_volume(&disk.volume) {
                continue;
            } else if self.deletion_of(&disk.volume).is_none() {
                // Otherwise its volume is lost already.
                if !self.installs() {
                    continue;
                }
                "it is overwritten in place".to_owned()
            } else if !trash::pool_keeps(self.given.cluster, &disk.volume) {
                format!("pool {} does not report its space", disk.volume.pool)
            } else {
                kept.push((*index, disk.clone()));
                continue;
            };
            self.warn(format!("the trash cannot keep {what} of {}, because {why}", before.name));
            deleted.push(what);
        }
        let has_data = kept.iter().any(|(_, disk)| !disk.slot.is_store());
        let own = (has_data || (part != Part::Instance && !kept.is_empty()))
            .then(|| SavedInstance { lost: deleted, ..self.save(part, before, kept) });
        match (own, replicas) {
            (Some(own), Some(replicas)) if part == Part::Instance => {
                self.choose_instance(before, own, replicas)
            }
            (own, replicas) => {
                replicas.map(|saved| SavedInstance { part, ..saved }).into_iter().chain(own).collect()
            }
        }
    }

    fn installs(&self) -> bool {
        self.plan.steps.iter().any(|step| matches!(step.call, Call::Node(_, NodeCall::OsCreate { .. })))
    }

    /// Decides which copy comes back as the removed instance. The replicas do if a failover could use them without fencing.
    fn choose_instance(
        &self,
        before: &Instance,
        own: SavedInstance,
        replicas: SavedInstance,
    ) -> Vec<SavedInstance> {
        let cluster = self.given.cluster;
        let is_consistent =
            |disk: &Disk| disk.mirrors.iter().any(|replica| replica.state == CopyState::Consistent);
        let can_fail_over = !before.up && before.disks.iter().all(is_consistent);
        if !can_fail_over && !self.prefers_replicas {
            return vec![own, replicas];
        }
        let may_be_newer =
            !self.prefers_replicas && cluster.copies_follow(before) && !cluster.wants_guard(before);
        let part = if may_be_newer { Part::Writes } else { Part::Content };
        vec![SavedInstance { part: Part::Instance, ..replicas }, SavedInstance { part, ..own }]
    }

    /// Describes the instance as if it had failed over, if its primary cannot be relied on and each lost disk has a replica.
    fn replicas_instead(&self, before: &Instance, lost: &[(usize, Disk)]) -> Option<SavedInstance> {
        let cluster = self.given.cluster;
        if lost.is_empty()
            || (lookup::node_online(cluster, &before.primary).is_ok() && !self.prefers_replicas)
        {
            return None;
        }
        let secondary = plan_parts::secondary(before)?;
        let mut disks = Vec::new();
        for (index, disk) in lost {
            let best = disk.mirrors.iter().min_by_key(|replica| replica.state)?;
            if best.state == CopyState::Inconsistent || self.deletion_of(&best.volume).is_none() {
                return None;
            }
            disks.push((*index, Disk { volume: best.volume.clone(), ..disk.clone() }));
        }
        let mut saved = self.save(Part::Content, before, disks);
        saved.secondary = Some(std::mem::replace(&mut saved.instance.primary, secondary));
        saved.instance.generation += 1;
        saved.is_replica = true;
        Some(saved)
    }

    /// Adds a snapshot to the entry of its removed instance if both are on one node, and gives it its own entry otherwise.
    fn sort_snapshot(
        &mut self,
        before: &Instance,
        snapshot: Arc<Snapshot>,
        entries: &mut Vec<SavedInstance>,
    ) {
        let cluster = self.given.cluster;
        if let Some(disk) = snapshot.disks.iter().find(|disk| !trash::pool_keeps(cluster, &disk.volume)) {
            let (what, pool) = (format!("snapshot {}", snapshot.name), &disk.volume.pool);
            self.warn(format!(
                "the trash cannot keep {what} of {}, because pool {pool} does not report its space",
                before.name
            ));
            entries.iter_mut().take(1).for_each(|main| main.lost.push(what.clone()));
            return;
        }
        let node = snapshot
            .local_node()
            .unwrap_or_else(|| cluster.node_of_snapshot(before, &snapshot, &snapshot.disks[0]))
            .clone();
        match entries.first_mut().filter(|main| main.part == Part::Instance && main.instance.primary == node)
        {
            Some(main) => main.instance.snapshots.push(snapshot),
            None => {
                let mut saved = self.save(Part::Snapshot, before, Vec::new());
                saved.instance.primary = node;
                saved.instance.snapshots.push(snapshot);
                entries.push(saved);
            }
        }
    }
}
