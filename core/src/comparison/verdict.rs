//! Derives the instance that the nodes have, and decides whether the configuration describes it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Evidence, FoundCopy, current::Case, differences::differences};
use crate::{
    calls::MirrorStatus,
    devices::Device,
    disk_template::DiskTemplate,
    model::{Cluster, CopyState, Disk, Instance, Mirror},
    names::NodeName,
};

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// The nodes agree with the configuration, except that replicas may be in a worse state.
    Agrees(Adoption),
    /// The nodes prove another state.
    Differs(Adoption),
    /// Only an admin can choose, for these reasons.
    Undecided(Vec<String>),
    /// A node of the instance has not answered.
    Waiting(String),
}

/// The state of an instance that the nodes have.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Adoption {
    /// It has the serial number of the instance that was compared.
    pub instance: Box<Instance>,
    pub differences: Vec<String>,
    /// The volumes that were found.
    pub present: BTreeSet<Uuid>,
    /// The copies with writes of their own that are not kept.
    pub given_up: Vec<(NodeName, Uuid, crate::storage::VolumeRef)>,
    /// The other nodes that have a guest of it.
    pub strays: Vec<NodeName>,
}

/// Compares an instance with the nodes. `keep` has the nodes or volumes that an admin has chosen.
pub fn compare(cluster: &Cluster, instance: &Instance, found: &Evidence, keep: &[String]) -> Verdict {
    let case = Case { cluster, instance, found, keep };
    if let Some((node, why)) = case.awaited() {
        return Verdict::Waiting(format!("{node} {why}"));
    }
    let (mut currents, mut doubts) = (Vec::new(), Vec::new());
    for (index, disk) in instance.disks.iter().enumerate() {
        match case.current(disk) {
            Ok(copy) => currents.push(copy),
            Err(why) => doubts.push(format!("disk {}: {why}", disk.label(index))),
        }
    }
    if keep.is_empty() && cluster.is_unconfirmed(instance) {
        doubts.extend(case.unlisted_disks());
    }
    if !doubts.is_empty() {
        doubts.extend(
            found.guests.iter().filter(|it| it.is_up).map(|it| format!("a guest runs on {}", it.node)),
        );
        return Verdict::Undecided(doubts);
    }
    match case.primary(&currents).map(|primary| case.adoption(primary, &currents)) {
        Ok(adoption) if adoption.differences.is_empty() => Verdict::Agrees(adoption),
        Ok(adoption) => Verdict::Differs(adoption),
        Err(why) => Verdict::Undecided(vec![why]),
    }
}

impl<'a> Case<'a> {
    /// Names the volumes that its guest has used, and that belong to no disk in the configuration. A backup would lack them.
    fn unlisted_disks(&self) -> Vec<String> {
        let disks = self.instance.disks.iter().chain(self.instance.snapshot_disks().map(|(_, disk)| disk));
        let known = BTreeSet::from_iter(disks.map(|disk| disk.id));
        let is_removed =
            |copy: &FoundCopy| self.cluster.cleanups.values().any(|it| it.call.deletes(copy.volume.name));
        let mut lines = Vec::new();
        for copy in self.found.copies.iter().filter(|it| !known.contains(&it.disk) && !is_removed(it)) {
            if copy.is_written_since(0) {
                lines.push(format!(
                    "{}, a disk that the configuration lacks; it stays as an orphan, and no backup will have it",
                    copy.describe()
                ));
            }
        }
        lines
    }

    /// Returns a silent node that may have the instance's guest or newest data.
    fn awaited(&self) -> Option<(&'a NodeName, &'a String)> {
        let Case { cluster, instance, found, keep } = *self;
        let is_dispensable = |node: &NodeName| {
            cluster.nodes.get(node).is_some_and(|it| it.offline)
                && (found.is_up_on(&instance.primary) || !cluster.hypervisor.writes_to_disks())
        };
        let is_own = |node: &NodeName| {
            *node == instance.primary
                || (instance.replicas().any(|it| it.node == *node) && !is_dispensable(node))
        };
        let has_left = instance.disks.iter().any(|disk| self.copies(disk).is_empty())
            || (instance.up && found.guests.is_empty() && !instance.disks.iter().any(Disk::is_local));
        found.silent.iter().find(|(node, _)| {
            if keep.is_empty() { has_left || is_own(node) } else { self.is_kept(node.as_str()) }
        })
    }

    fn primary(&self, currents: &[Option<&'a FoundCopy>]) -> Result<&'a NodeName, String> {
        let guests = || self.found.guests.iter().filter(|it| it.generation >= self.instance.generation);
        let local = currents.iter().flatten().filter(|it| !it.volume.is_shared()).map(|it| &it.node);
        let mut nodes = BTreeSet::from_iter(local);
        nodes.extend(
            self.keep.iter().flat_map(|name| self.cluster.nodes.keys().find(|it| it.as_str() == name)),
        );
        if self.keep.is_empty() || nodes.is_empty() {
            nodes.extend(guests().filter(|it| it.is_up).map(|it| &it.node));
        }
        if nodes.len() > 1 {
            let names = Vec::from_iter(nodes.iter().map(|it| it.as_str())).join(" and ");
            return Err(format!("its guests and its newest disks are spread over {names}"));
        }
        let last_run = || guests().max_by_key(|it| it.generation).map(|it| &it.node);
        Ok(nodes.pop_first().or_else(last_run).unwrap_or(&self.instance.primary))
    }

    fn adoption(&self, primary: &NodeName, currents: &[Option<&FoundCopy>]) -> Adoption {
        let Case { instance: before, found, .. } = *self;
        let mut after = Instance { primary: primary.clone(), ..before.clone() };
        let guest = found.guests.iter().find(|it| it.node == *primary);
        after.generation = match guest.filter(|it| it.is_up) {
            // The next handshake would kill a guest of an earlier generation.
            Some(guest) => guest.generation,
            None => {
                let used = found
                    .copies
                    .iter()
                    .map(FoundCopy::generation)
                    .chain(found.guests.iter().map(|it| it.generation));
                used.fold(before.generation + u64::from(*primary != before.primary), u64::max)
            }
        };
        // In a confirmed configuration, an instance that is marked up without a guest only waits for its restart.
        let is_wanted = before.up && (guest.is_some() || !self.cluster.is_unconfirmed(before));
        after.up = found.is_up_on(primary) || is_wanted;
        after.offline &= !after.up;
        after.disks_active &= !after.up && *primary == before.primary;
        let mut given_up = Vec::new();
        for (index, (old, current)) in before.disks.iter().zip(currents).enumerate() {
            let Some(current) = current else { continue };
            let mirrors = self.replicas(&mut after, old, current);
            let disk = &mut after.disks[index];
            (disk.volume, disk.mirrors) = (current.volume.clone(), mirrors);
            disk.set_size(if current.size_mib == 0 { old.size_mib } else { current.size_mib });
            let rivals = self
                .copies(old)
                .into_iter()
                .filter(|it| it != current && it.is_written_since(before.generation));
            given_up.extend(rivals.map(|it| (it.node.clone(), it.disk, it.volume.clone())));
        }
        if after.replicas().next().is_some() {
            after.template = DiskTemplate::Mirror;
        }
        after.derive_template();
        let strays = found.guests.iter().filter(|it| it.node != *primary).map(|it| it.node.clone()).collect();
        let present = found.copies.iter().map(|it| it.volume.name).collect();
        Adoption {
            differences: differences(self, &after),
            instance: Box::new(after),
            present,
            given_up,
            strays,
        }
    }

    /// Returns the replicas of a disk with this current copy: the configured ones that exist, or else those that have
    /// replaced them.
    fn replicas(&self, after: &mut Instance, old: &Disk, current: &FoundCopy) -> Vec<Mirror> {
        let mut others = self.copies(old);
        others.retain(|it| it.node != current.node && it.volume.pool == current.volume.pool);
        let mirrored = others.iter().filter(|it| self.found.mirror(current, &it.volume).is_some());
        let successor =
            mirrored.max_by_key(|it| self.found.mirror(current, &it.volume) == Some(MirrorStatus::Ready));
        let mut places = Vec::from_iter(old.volumes(&self.instance.primary));
        places.retain(|(node, it)| {
            **node != current.node && it.pool == current.volume.pool && !old.mirrors.is_empty()
        });
        if let Some(successor) =
            successor.filter(|it| !old.has_volume(it.volume.name) && !it.volume.is_shared())
        {
            let is_live = self.found.mirror(current, &successor.volume) != Some(MirrorStatus::Broken);
            if is_live || others.iter().all(|it| !old.has_volume(it.volume.name)) {
                places = vec![(&successor.node, &successor.volume)];
            }
        }
        // An instance has one secondary.
        let secondary = places
            .iter()
            .max_by_key(|(_, volume)| others.iter().any(|it| it.volume.name == volume.name))
            .map(|it| it.0);
        places.retain(|(node, _)| Some(*node) == secondary);
        let replicas = places.into_iter().map(|(node, volume)| {
            let known = old
                .mirrors
                .iter()
                .find(|it| it.volume.name == volume.name && old.volume.name == current.volume.name);
            let replica = known.cloned().unwrap_or_else(|| {
                after.next_mirror_id += 1;
                let (node, volume) = (node.clone(), volume.clone());
                Mirror {
                    id: after.next_mirror_id - 1,
                    node,
                    volume,
                    state: CopyState::Consistent,
                    guard: None,
                }
            });
            let copy = others.iter().copied().find(|it| it.volume.name == volume.name);
            Mirror {
                state: replica.state.max(self.state(current, &replica, copy, known.is_some())),
                ..replica
            }
        });
        replicas.collect()
    }

    /// Returns the best state that the evidence allows for a replica.
    fn state(
        &self,
        current: &FoundCopy,
        replica: &Mirror,
        copy: Option<&FoundCopy>,
        is_configured: bool,
    ) -> CopyState {
        let generation = self.instance.generation;
        if copy.is_none() && !self.found.silent.contains_key(&replica.node) {
            return CopyState::Inconsistent;
        }
        if !self.cluster.hypervisor.writes_to_disks() {
            return CopyState::Consistent;
        }
        match self.found.mirror(current, &replica.volume) {
            Some(MirrorStatus::Syncing) => CopyState::Inconsistent,
            _ if copy.is_none_or(|it| it.is_written_since(generation)) => CopyState::Stale,
            Some(MirrorStatus::Ready) => CopyState::Consistent,
            None if is_configured && !current.is_written_since(generation) => CopyState::Consistent,
            Some(MirrorStatus::Broken) | None => CopyState::Stale,
        }
    }
}
