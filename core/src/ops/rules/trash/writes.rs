//! Keeps the copies of disks that may have writes which exist nowhere else: those on a node that its instance has left while it
//! was offline, and diverged replicas.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::filler::Filler;
use crate::{
    calls::{Call, MirrorCall, NodeCall},
    edit::Edit,
    model::{Cluster, CopyState, Disk, Instance, Part},
    names::NodeName,
    ops::{
        Plan, Refusal,
        common::{
            lookup, plan_parts,
            planned_trash::{GivenUp, PlannedEntry},
            volumes,
        },
    },
};

impl Filler<'_> {
    pub(super) fn keep_writes(&mut self, before: &Instance, after: &Instance, given_up: &[GivenUp]) {
        let is_offline = lookup::node_online(self.given.cluster, &before.primary).is_err();
        let mut by_node = BTreeMap::<NodeName, Vec<(usize, Disk)>>::new();
        for (index, old) in before.disks.iter().enumerate() {
            // The removal of a disk is the user's own wish.
            let Some(new) = after.disks.iter().find(|new| new.id == old.id) else { continue };
            let given_up = Vec::from_iter(given_up.iter().filter(|copy| copy.disk == old.id));
            for GivenUp { node, volume, .. } in &given_up {
                self.replace_replica(volume.name);
                by_node
                    .entry(node.clone())
                    .or_default()
                    .push((index, Disk { volume: volume.clone(), ..old.clone() }));
            }
            let is_left = old.is_local() && !new.has_volume(old.volume.name);
            if is_offline && is_left && given_up.iter().all(|copy| copy.volume != old.volume) {
                by_node.entry(before.primary.clone()).or_default().push((index, old.clone()));
            }
        }
        for (node, disks) in by_node {
            let mut saved = self.save(Part::Writes, before, disks);
            saved.instance.primary = node.clone();
            self.add_volumes(&node, saved);
            // The plan may have had no reason to delete them.
            let PlannedEntry { entry, deletions } =
                self.plan.trash.entries.last_mut().expect("it was just added");
            for disk in entry.disks() {
                if !deletions.iter().any(|call| call.deletes(disk.volume.name)) {
                    deletions.push(volumes::remove(&node, &disk.volume));
                }
            }
        }
    }

    /// Gives the committed instance a new, empty replica in place of this one, which a resync would overwrite. A cleanup creates
    /// it, because its node may be offline.
    fn replace_replica(&mut self, volume: Uuid) {
        let (cluster, seed) = (self.given.cluster, self.given.context.seed);
        for edit in &mut self.plan.edits {
            let Edit::InstancePut { instance } = edit else { continue };
            let Some(index) = instance.disks.iter().position(|disk| disk.has_volume(volume)) else {
                continue;
            };
            let disk = instance.disks[index].clone();
            let Some(position) = disk.mirrors.iter().position(|replica| replica.volume.name == volume) else {
                continue;
            };
            let node = &disk.mirrors[position].node;
            let new = disk.volume.sibling(cluster.uuid, Uuid::new_v5(&seed, volume.as_bytes()), index);
            self.plan.cleanups.push((volumes::create(node, &new, disk.size_mib), false));
            instance.disks[index].mirrors[position] =
                plan_parts::new_mirror(instance, node, new, CopyState::Inconsistent);
        }
    }
}

/// Refuses to serve a new replica before its node has created it, and cancels the creation of one that the plan deletes.
pub(super) fn check_pending_replicas(plan: &mut Plan, cluster: &Cluster) -> Result<(), Refusal> {
    if plan.steps.is_empty() && plan.cleanups.is_empty() {
        return Ok(());
    }
    for (id, cleanup) in &cluster.cleanups {
        let Call::Node(node, NodeCall::DiskCreate { disk, .. }) = &cleanup.call else { continue };
        let serves = |call: &Call| matches!(call, Call::Node(_, NodeCall::Mirror(MirrorCall::Serve { copies, .. })) if copies.iter().any(|(copy, _)| copy == disk));
        if plan.steps.iter().any(|step| serves(&step.call)) {
            let why = cleanup.last_error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            return Err(Refusal::wrong_state(format!("{node} has not created the new replica yet{why}")));
        }
        if plan.cleanups.iter().any(|(call, _)| call.deletes(*disk)) {
            plan.edits.push(Edit::CleanupRemove { id: *id });
        }
    }
    Ok(())
}
