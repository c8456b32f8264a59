//! The rules and plan steps for the trash that operations share. `rules::trash` fills it.

use super::lookup;
use crate::{
    calls::{Call, GenerationRef, NodeCall, TrashCall, TrashData},
    edit::Edit,
    model::{Cluster, CopyState, Disk, Instance, TrashEntry},
    names::NodeName,
    ops::{CheckInput, Plan, Refusal, common::planned_trash::GivenUp},
    storage::{PoolName, VolumeRef},
    text::listed_some,
};

/// The most entries that a message names.
const NAMED_MAX: usize = 10;

fn data(entry: &TrashEntry) -> TrashData {
    let mut data = TrashData {
        entry: entry.uuid,
        project: entry.project,
        volumes: entry.disks().map(|disk| disk.volume.clone()).collect(),
        exports: Vec::new(),
        generations: Vec::new(),
    };
    for export in entry.backups() {
        match export.generation_name() {
            Some(name) => data.generations.push(GenerationRef { directory: export.directory(), name }),
            None => data.exports.push(export.uuid),
        }
    }
    data
}

pub(crate) fn keep(entry: &TrashEntry) -> Call {
    Call::Node(entry.node.clone(), NodeCall::Trash(TrashCall::Keep { data: data(entry) }))
}

pub(crate) fn reclaim(entry: &TrashEntry) -> Call {
    Call::Node(entry.node.clone(), NodeCall::Trash(TrashCall::Reclaim { data: data(entry) }))
}

/// Returns the time for which the job's losses are kept; `None` if they are deleted at once.
pub(crate) fn period_ms(given: CheckInput<'_>) -> Option<u64> {
    if given.cluster.is_upgrading || given.context.purges {
        return None;
    }
    given.cluster.defaults.upkeep().trash_period.0
}

/// Whether the pool of a volume has a trash. Nothing would free it in a pool whose space is not known.
pub(crate) fn pool_keeps(cluster: &Cluster, volume: &VolumeRef) -> bool {
    let is_enabled =
        || cluster.pools.get(&volume.pool).and_then(|pool| pool.param("keep_trash")) == Some("yes");
    volume.kind().reports_space || is_enabled()
}

/// Whether a node has last reported that a pool is too full for any trash.
pub(crate) fn is_too_full(given: CheckInput<'_>, node: &NodeName, pool: &PoolName) -> bool {
    let Some(host) = given.hosts.and_then(|hosts| hosts.known.get(node)) else { return false };
    if *pool == PoolName::FILE {
        return host.is_too_full_for_trash;
    }
    host.pools.get(pool).is_some_and(|state| state.is_too_full_for_trash)
}

/// Whether a disk can get a new volume while the trash keeps its present one.
pub(crate) fn has_room_beside(given: CheckInput<'_>, node: &NodeName, disk: &Disk) -> bool {
    let (cluster, pool) = (given.cluster, &disk.volume.pool);
    if period_ms(given).is_none() || !pool_keeps(cluster, &disk.volume) || is_too_full(given, node, pool) {
        return false;
    }
    let Some(state) = given.hosts.and_then(|hosts| hosts.known.get(node)?.pools.get(pool)) else {
        return true;
    };
    let Some(capacity_mib) = state.capacity_mib.filter(|_| !state.is_thin) else { return !state.is_full };
    let volumes = cluster.instances_in_pool(pool).flat_map(Instance::owned_volumes);
    let own = volumes.filter(|(on, volume)| *on == node && volume.pool == *pool);
    let used_mib: u64 = own.filter_map(|(_, volume)| Some(volume.info.as_ref()?.size_mib)).sum();
    used_mib + cluster.pinned_mib(node, pool) + disk.size_mib < capacity_mib
}

/// Lists the disks of a failover's old primary that may have writes which the new one lacks. `is_unchecked` says that the
/// failover does not ask whether the replicas are complete.
pub(crate) fn diverged(
    cluster: &Cluster,
    before: &Instance,
    after: &Instance,
    is_unchecked: bool,
) -> Vec<GivenUp> {
    let is_silent = lookup::node_online(cluster, &before.primary).is_err() && cluster.copies_follow(before);
    let mut found = Vec::new();
    for (old, new) in before.disks.iter().zip(&after.disks) {
        let Some(taken) = old.mirrors.iter().find(|replica| replica.volume == new.volume) else { continue };
        let is_guarded =
            if before.up { before.guard_of(taken).is_some() } else { cluster.wants_guard(before) };
        if taken.state != CopyState::Consistent || (is_silent && (is_unchecked || !is_guarded)) {
            let (node, volume) = (before.primary.clone(), old.volume.clone());
            found.push(GivenUp { disk: old.id, node, volume });
        }
    }
    found
}

/// Lists the entries with data on a node.
pub(crate) fn on_node<'a>(cluster: &'a Cluster, node: &NodeName) -> Vec<&'a TrashEntry> {
    let is_on = |entry: &&TrashEntry| {
        entry.node == *node
            || cluster.deletions_of(entry).any(|(_, cleanup)| cleanup.call.node() == Some(node))
    };
    cluster.trash.values().filter(is_on).collect()
}

pub(crate) fn in_pool<'a>(cluster: &'a Cluster, pool: &PoolName) -> Vec<&'a TrashEntry> {
    cluster.trash.values().filter(|entry| entry.disks().any(|disk| disk.volume.pool == *pool)).collect()
}

/// Names entries with their IDs; `None` if there are none.
pub(crate) fn names<'a>(entries: impl IntoIterator<Item = &'a &'a TrashEntry>) -> Option<String> {
    listed_some(entries.into_iter().map(|entry| format!("{} ({})", entry.describe(), entry.id())), NAMED_MAX)
}

/// Refuses to delete entries that only an admin's purge ends.
pub(crate) fn refuse_pinned(entries: &[&TrashEntry]) -> Result<(), Refusal> {
    match names(entries.iter().filter(|entry| entry.is_pinned())) {
        Some(names) => Err(Refusal::in_use(format!(
            "the trash has writes that may exist nowhere else: {names}; first run gnt-trash restore or gnt-trash purge"
        ))),
        None => Ok(()),
    }
}

/// Removes the entries of a node, a pool or a project that the job removes. Their data is deleted before the commit, after
/// which it could not be reached. That on an offline node is left to its cleanups.
pub(crate) fn plan_discard(mut plan: Plan, cluster: &Cluster, entries: &[&TrashEntry]) -> Plan {
    plan.warnings.extend(names(entries).map(|names| format!("its trash can no longer be restored: {names}")));
    for entry in entries {
        plan = plan.edit(Edit::TrashRemove { entry: entry.uuid });
        for (id, cleanup) in cluster.deletions_of(entry) {
            let is_online =
                cleanup.call.node().is_some_and(|node| lookup::node_online(cluster, node).is_ok());
            if is_online && !cluster.unconfirmed.cleanups.contains(id) {
                plan = plan.attempt(cleanup.call.clone(), "delete it by hand".to_owned());
                plan = plan.edit(Edit::CleanupRemove { id: *id });
            }
        }
    }
    plan
}

impl Plan {
    /// Keeps the replicas too, if the failed call has found that a volume for the trash is lost.
    pub(crate) fn keep_replicas_after(&mut self, failed: &Call) {
        if self.trash.fallback.is_empty() || !matches!(failed, Call::Node(_, NodeCall::DiskPresent { .. })) {
            return;
        }
        self.trash.entries = std::mem::take(&mut self.trash.fallback);
        self.cleanups.retain(|(call, _)| !matches!(call, Call::Node(_, NodeCall::Trash(_))));
        let expiring = self.trash.entries.iter().filter(|planned| !planned.entry.is_pinned());
        self.cleanups.extend(expiring.map(|planned| (keep(&planned.entry), false)));
    }
}
