//! The locks, checks and steps that both ways out of the trash share.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{Call, NodeCall},
    edit::Edit,
    firewall::GroupNames,
    locks::{LockName, Locks},
    model::{Cluster, ExportedNic, Instance, SavedInstance, TrashEntry, Unconfirmed},
    names::{NodeName, ProjectName},
    ops::{
        CheckInput, Condition, DataLocation, Plan, Refusal,
        common::{allocation, guest, lookup, survivors, trash},
        instance::add::import::{current, eject_unknown_isos},
        snapshot::rollback_nics,
    },
    storage::VolumeUse,
};

/// The objects that a restore must lock. Locks are taken before the entry is read, so the master records them at the submission.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashNeeds {
    nodes: Vec<NodeName>,
    nics: Vec<ExportedNic>,
    project: Option<ProjectName>,
    /// Backups need no instance, and its name may be another project's by now.
    pub(super) is_backups: bool,
}

impl TrashNeeds {
    pub fn of(cluster: &Cluster, entry: Uuid) -> Self {
        let Some(entry) = cluster.trash.get(&entry) else { return TrashNeeds::default() };
        let secondary = entry.saved().and_then(|saved| saved.secondary.as_ref());
        let nics = entry.saved().into_iter().flat_map(|saved| &saved.nics);
        TrashNeeds {
            nodes: secondary.into_iter().chain([&entry.node]).cloned().collect(),
            nics: nics.map(|nic| current(cluster, nic)).collect(),
            project: cluster.project(entry.project).map(|project| project.name.clone()),
            is_backups: entry.saved().is_none(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == TrashNeeds::default()
    }

    pub(super) fn lock(&self, locks: Locks) -> Locks {
        let locks = self.nodes.iter().fold(locks, |locks, node| locks.shared(LockName::Node(node)));
        let locks = self.project.iter().map(LockName::Project).fold(locks, Locks::shared);
        rollback_nics::lock(locks, &self.nics)
    }

    pub(super) fn nodes(&self) -> &[NodeName] {
        &self.nodes
    }
}

/// Returns the locks of every job on an entry.
pub(super) fn lock(entry: Uuid) -> Locks {
    Locks::within_cluster().exclusive(LockName::Volume(&entry.to_string()))
}

/// Returns an entry whose deletions are known to be its own.
pub(super) fn confirmed(cluster: &Cluster, entry: Uuid) -> Result<&TrashEntry, Refusal> {
    let entry = cluster.trash_entry(entry)?;
    let is_online = lookup::node_online(cluster, &entry.node).is_ok();
    if is_online && cluster.deletions_of(entry).any(|(id, _)| cluster.unconfirmed.cleanups.contains(id)) {
        return Err(Refusal::wrong_state(Unconfirmed::REASON.to_owned()));
    }
    Ok(entry)
}

/// Returns an entry that can be restored now.
pub(super) fn restorable(cluster: &Cluster, entry: Uuid) -> Result<&TrashEntry, Refusal> {
    let entry = confirmed(cluster, entry)?;
    let (what, node) = (entry.describe(), &entry.node);
    lookup::node_with_disks(cluster, node)
        .map_err(|why| why.reworded(format!("{what} is unavailable: {why}")))?;
    // Such a call would come after the restore, and stop the guest or let the node delete its disks.
    let is_late = |call: &Call| matches!(call, Call::Node(on, NodeCall::Trash(_) | NodeCall::GuestStop { .. }) if on == node);
    if let Some((_, cleanup)) = cluster.cleanups_beside(entry).find(|(_, cleanup)| is_late(&cleanup.call)) {
        return Err(Refusal::wrong_state(format!(
            "job {} has yet to {}: try again in a moment",
            entry.job, cleanup.what
        )));
    }
    for disk in entry.disks() {
        if !cluster.deletions_of(entry).any(|(_, cleanup)| cleanup.call.deletes(disk.volume.name)) {
            return Err(Refusal::wrong_state(format!(
                "volume {} of {what} is no longer in the trash: run gnt-trash purge {}",
                disk.volume.id(),
                entry.id()
            )));
        }
    }
    Ok(entry)
}

/// Adds the step that takes an entry's data back from its node, and the edits that end the entry without a deletion.
pub(super) fn plan_reclaim(mut plan: Plan, cluster: &Cluster, entry: &TrashEntry) -> Plan {
    plan.origin = Some(Box::new(DataLocation::of_trash(cluster, entry)));
    plan.condition = Some(Condition::InTrash(entry.uuid));
    if cluster.deletions_of(entry).next().is_some() {
        let reclaim = trash::reclaim(entry);
        plan =
            if entry.is_pinned() { plan.harmless(reclaim) } else { plan.step(reclaim, trash::keep(entry)) };
    }
    plan = plan.edit(Edit::TrashRemove { entry: entry.uuid });
    cluster.deletions_of(entry).fold(plan, |plan, (id, _)| plan.edit(Edit::CleanupRemove { id: *id }))
}

/// Has the primary record whose disks these volumes are.
pub(super) fn plan_labels(mut plan: Plan, after: &Instance, is_restored: impl Fn(Uuid) -> bool) -> Plan {
    let last_use = Some(VolumeUse::Primary { generation: after.generation });
    for disk in after.disks.iter().filter(|disk| is_restored(disk.id)) {
        plan = plan.harmless(survivors::confirm(after, disk, (&after.primary, &disk.volume), last_use));
    }
    plan
}

/// Gives an instance the saved NICs, and returns warnings about what they cannot have back.
pub(super) fn restore_nics(
    given: CheckInput<'_>,
    saved: &SavedInstance,
    needs: &TrashNeeds,
    instance: &mut Instance,
) -> Result<Vec<String>, Refusal> {
    let cluster = given.cluster;
    let (mut nics, mut warnings) = (Vec::new(), Vec::new());
    for (index, (nic, old)) in saved.nics.iter().zip(&saved.instance.nics).enumerate() {
        let mut nic = current(cluster, nic);
        if let Some((_, name)) = &nic.network {
            let nodes = instance.secondaries().into_iter().chain([instance.primary.clone()]);
            let reached = allocation::network(cluster, name).and_then(|network| {
                nodes.into_iter().try_for_each(|node| allocation::reaches(cluster, network, &node))
            });
            if let Err(why) = reached {
                warnings.push(format!("NIC {index} is left out: {why}"));
                continue;
            }
        }
        let is_known = |name: &_| cluster.security_groups.contains_key(name);
        let (known, gone): (Vec<_>, Vec<_>) = old.own_groups().0.into_iter().partition(is_known);
        if !gone.is_empty() {
            let gone = GroupNames::from_iter(gone);
            warnings.push(format!(
                "NIC {index} does not get the security groups {gone}, which have been removed"
            ));
            nic.params = nic.params.with_groups(&GroupNames::from_iter(known));
        }
        nics.push((old.id, nic));
    }
    warnings.extend(rollback_nics::restore(given, &nics, &needs.nics, instance)?);
    Ok(warnings)
}

/// Drops the ISO images that are gone, and warns of whatever else no longer suits the cluster. The data must come back even so.
pub(super) fn check_guest(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &mut Instance,
) -> Result<Vec<String>, Refusal> {
    let mut warnings = eject_unknown_isos(cluster, after)?;
    warnings.extend(
        guest::check(cluster, after).err().map(|why| format!("it cannot start as it was configured: {why}")),
    );
    warnings.extend(guest::check_recovery(cluster, before, after).unwrap_or_else(|why| Some(why.message)));
    Ok(warnings)
}
