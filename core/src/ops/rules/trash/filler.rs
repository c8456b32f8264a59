//! Adds entries to a plan, with the lines that tell the user what is kept and what is not.

use uuid::Uuid;

use crate::{
    calls::Call,
    model::{Disk, Instance, Part, SavedInstance, TrashContent, TrashEntry},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, Plan,
        backup::export::exported_nics,
        common::{plan_parts, planned_trash::PlannedEntry, trash},
    },
    params::{ParamValue, TrashPeriod},
    storage::VolumeRef,
};

pub(super) struct Filler<'a> {
    pub(super) plan: &'a mut Plan,
    pub(super) given: CheckInput<'a>,
    /// `None` if only writes are kept.
    pub(super) period_ms: Option<u64>,
    /// Whether the plan destroys something that a trash would keep.
    pub(super) has_losses: bool,
    /// Whether to assume that the primaries lack their volumes.
    pub(super) prefers_replicas: bool,
}

/// The owner and the place of an entry.
pub(super) struct Origin<'a> {
    pub(super) name: &'a InstanceName,
    pub(super) project: Uuid,
    pub(super) node: &'a NodeName,
}

impl<'a> Filler<'a> {
    pub(super) fn new(plan: &'a mut Plan, given: CheckInput<'a>) -> Self {
        Filler { plan, given, period_ms: trash::period_ms(given), has_losses: false, prefers_replicas: false }
    }

    /// Returns the cleanup that deletes a volume, unless an entry holds it already.
    pub(super) fn deletion_of(&self, volume: &VolumeRef) -> Option<&Call> {
        let mut cleanups = self.plan.cleanups.iter().map(|(call, _)| call);
        cleanups.find(|call| call.deletes(volume.name) && self.plan.trash.holder_of(call).is_none())
    }

    /// Describes an instance with only some disks, each with its index, and without snapshots.
    pub(super) fn save(&self, part: Part, before: &Instance, disks: Vec<(usize, Disk)>) -> SavedInstance {
        let (positions, mut disks): (Vec<_>, Vec<_>) = disks.into_iter().unzip();
        disks.iter_mut().for_each(|disk| disk.mirrors.clear());
        SavedInstance {
            part,
            instance: Instance { disks, snapshots: Vec::new(), ..before.clone() },
            positions,
            nics: exported_nics(self.given.cluster, before),
            secondary: plan_parts::secondary(before),
            is_replica: false,
            added_disks: Vec::new(),
            lost: Vec::new(),
            history: None,
            backups: Vec::new(),
        }
    }

    pub(super) fn add_volumes(&mut self, node: &NodeName, saved: SavedInstance) {
        let instance = &saved.instance;
        let deletions =
            instance.owned_volumes().filter_map(|(_, volume)| self.deletion_of(volume)).cloned().collect();
        let (name, project) = (instance.name.clone(), instance.project);
        self.add(Origin { name: &name, project, node }, TrashContent::Volumes(Box::new(saved)), deletions);
    }

    pub(super) fn add(&mut self, origin: Origin<'_>, content: TrashContent, deletions: Vec<Call>) {
        let is_writes = matches!(&content, TrashContent::Volumes(saved) if saved.part == Part::Writes);
        let position = self.plan.trash.entries.len();
        let entry = TrashEntry {
            uuid: Uuid::new_v5(&self.given.context.seed, format!("trash{position}").as_bytes()),
            job: 0,
            created_ms: 0,
            period_ms: self.period_ms.filter(|_| !is_writes),
            name: origin.name.clone(),
            project: origin.project,
            node: origin.node.clone(),
            content,
        };
        self.announce(&entry);
        if !entry.is_pinned() && !deletions.is_empty() {
            self.plan.cleanups.push((trash::keep(&entry), false));
        }
        self.plan.trash.entries.push(PlannedEntry { entry, deletions });
    }

    fn announce(&mut self, entry: &TrashEntry) {
        let (what, node) = (entry.describe(), &entry.node);
        if entry.is_pinned() {
            return self.warn(format!(
                "{what} may have writes that exist nowhere else, so it stays in the trash until an admin restores or purges it"
            ));
        }
        if let Some(disk) = entry.disks().find(|disk| trash::is_too_full(self.given, node, &disk.volume.pool))
        {
            let pool = &disk.volume.pool;
            return self
                .warn(format!("the trash may not keep {what}, because pool {pool} on {node} is too full"));
        }
        self.note(format!(
            "the trash keeps {what} for up to {}, while its pool has room",
            TrashPeriod(entry.period_ms).show()
        ));
    }

    pub(super) fn warn(&mut self, line: String) {
        self.plan.warnings.push(line.clone());
        self.plan.trash.lines.push(line);
    }

    fn note(&mut self, line: String) {
        self.plan.notes.push(line.clone());
        self.plan.trash.lines.push(line);
    }

    pub(super) fn finish(mut self) {
        if self.has_losses && self.period_ms.is_none() {
            let why = if self.given.context.purges { "the job purges" } else { "trash_period is none" };
            self.note(format!("the trash keeps nothing of this, because {why}"));
        }
    }
}
