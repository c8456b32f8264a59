//! The checkers that compare the nodes with the configuration once all jobs have ended.

use std::{collections::BTreeSet, fmt::Display};

use muster_core::{
    calls::{BackupCall, Call, NodeCall, VolumeCall},
    model::{Cluster, Export},
    names::{GenerationName, NodeName},
};
use uuid::Uuid;

use super::{
    check::Checker,
    holdings::{Holdings, RunState},
    process::node_id,
    world::Simulation,
};

/// The objects of failed undos that were not repaired, and of pending cleanups. The cluster knows that they may differ.
#[derive(Default)]
struct Excused {
    objects: BTreeSet<Uuid>,
    generations: BTreeSet<GenerationName>,
}

impl Excused {
    fn add(&mut self, call: &NodeCall) {
        if let NodeCall::Backup(BackupCall::Prune { names, .. }) = call {
            self.generations.extend(names.iter().cloned());
        } else if let NodeCall::Backup(BackupCall::Discard { copies, .. }) = call {
            self.objects.extend(copies.iter().map(|copy| copy.to.name));
        } else if let NodeCall::Volume(VolumeCall::MoveAbort(disks) | VolumeCall::MoveCommit(disks)) = call {
            self.objects.insert(disks.instance);
        } else if let NodeCall::Volume(_) = call {
            self.objects.extend(call.volumes().iter().map(|volume| volume.name));
        } else {
            self.objects.extend(call.object());
        }
    }
}

/// Fails if an object is only configured or only found.
fn compare<T: Ord + Display>(
    what: &str,
    known: impl Iterator<Item = T>,
    found: impl Iterator<Item = T>,
    excused: &BTreeSet<T>,
) -> Result<(), String> {
    let (known, found) = (BTreeSet::from_iter(known), BTreeSet::from_iter(found));
    match known.symmetric_difference(&found).find(|it| !excused.contains(it)) {
        None => Ok(()),
        Some(it) if known.contains(it) => Err(format!("{what} {it} is configured, but missing")),
        Some(it) => Err(format!("{what} {it} is not configured")),
    }
}

impl Simulation {
    pub(crate) fn check_rest(&mut self) {
        let Some(cluster) = self.process.as_ref().and_then(|process| process.cluster.clone()) else { return };
        if self.options.storage {
            self.check_disks(&cluster);
            self.check_saved(&cluster);
        }
        if let Err(what) = self.check_volumes(&cluster, None, &self.excused(&cluster, None)) {
            self.context.violate(Checker::NodesHoldWhatIsConfigured, format!("shared storage: {what}"));
        }
        for name in cluster.nodes.values().filter(|node| !node.offline).map(|node| &node.name) {
            let (node, excused) = (&self.nodes[node_id(name)], self.excused(&cluster, Some(name)));
            let results = [
                (Checker::NodesHoldWhatIsConfigured, self.check_node(&cluster, name, &excused)),
                (
                    Checker::GuestsHaveTheirDisksOpen,
                    check_open_disks(&cluster, name, &node.holdings, &excused),
                ),
                (Checker::NothingStaysHeld, self.check_released(&cluster, name, &excused)),
            ];
            for (checker, result) in results.into_iter().filter(|_| !node.lies) {
                if let Err(what) = result {
                    self.context.violate(checker, format!("{name}: {what}"));
                }
            }
        }
    }

    /// Collects the exceptions of one node, or of all.
    fn excused(&self, cluster: &Cluster, name: Option<&NodeName>) -> Excused {
        let (failed, mut excused) = (self.tracks.failed_undos.values().flatten(), Excused::default());
        for call in failed.chain(cluster.cleanups.values().map(|cleanup| &cleanup.call)) {
            if let Call::Node(node, call) = call
                && name.is_none_or(|name| name == node)
            {
                excused.add(call);
            }
        }
        excused
    }

    /// Checks the local volumes of a node, or the shared ones.
    fn check_volumes(
        &self,
        cluster: &Cluster,
        node: Option<&NodeName>,
        excused: &Excused,
    ) -> Result<(), String> {
        let storage = self.storage.borrow();
        let known = cluster.instances.values().flat_map(|instance| instance.owned_volumes());
        let known = known.filter(|(at, volume)| (!volume.is_shared()).then_some(*at) == node);
        let found = storage.volumes.iter().filter(|(_, volume)| volume.node.as_ref() == node);
        compare(
            "volume",
            known.map(|(_, it)| it.name),
            found.clone().map(|(name, _)| *name),
            &excused.objects,
        )?;
        for (name, volume) in found.filter(|(name, _)| !excused.objects.contains(name)) {
            let mut disks = cluster.instances.values().flat_map(|instance| &instance.disks);
            if disks.any(|disk| disk.has_volume(*name) && disk.size_mib != volume.size_mib) {
                return Err(format!("volume {name} has another size"));
            }
        }
        Ok(())
    }

    fn check_node(&self, cluster: &Cluster, name: &NodeName, excused: &Excused) -> Result<(), String> {
        self.check_volumes(cluster, Some(name), excused)?;
        let found = &self.nodes[node_id(name)].holdings;
        let exports = || cluster.exports.values().filter(|export| export.node == *name);
        let plain = || exports().filter(|export| export.generation.is_none()).map(|export| export.uuid);
        compare("export", plain(), found.exports.keys().copied(), &excused.objects)?;
        let generations = exports().filter_map(Export::generation_name);
        compare("generation", generations, found.generations.keys().cloned(), &excused.generations)?;
        let up = cluster.primaries_on(name).filter(|instance| instance.up).map(|instance| instance.uuid);
        compare("guest", up, found.guests.keys().copied(), &(&excused.objects | &self.guests_lost))?;
        let staged = plain().find(|uuid| found.exports.get(uuid).is_some_and(|it| !it.published));
        staged.map_or(Ok(()), |uuid| Err(format!("export {uuid} is not published")))
    }

    fn check_released(&self, cluster: &Cluster, name: &NodeName, excused: &Excused) -> Result<(), String> {
        let found = &self.nodes[node_id(name)].holdings;
        let is_checked = |uuid: &Uuid| !excused.objects.contains(uuid);
        let mut guests =
            found.guests.iter().filter(|(it, _)| is_checked(it) && !self.guests_lost.contains(it));
        if let Some((uuid, guest)) = guests.find(|(_, guest)| guest.state != RunState::Running) {
            return Err(format!("guest {uuid} is still {:?}", guest.state));
        }
        if let Some(uuid) = found.captures.keys().find(|it| is_checked(it)) {
            return Err(format!("the disks of {uuid} are still captured"));
        }
        let used = cluster.primaries_on(name).filter(|it| it.disks_active || it.up).flat_map(|it| &it.disks);
        let used = BTreeSet::from_iter(used.map(|disk| disk.volume.name));
        let unused = found.active.difference(&used).find(|it| is_checked(it));
        unused.map_or(Ok(()), |volume| Err(format!("volume {volume} is still active")))
    }
}

fn check_open_disks(
    cluster: &Cluster,
    name: &NodeName,
    found: &Holdings,
    excused: &Excused,
) -> Result<(), String> {
    for instance in cluster.primaries_on(name).filter(|it| it.up && !excused.objects.contains(&it.uuid)) {
        let Some(guest) = found.guests.get(&instance.uuid) else { continue };
        let known = instance.disks.iter().map(|disk| disk.volume.name);
        compare("open volume", known, guest.volumes.keys().copied(), &excused.objects)?;
    }
    Ok(())
}
