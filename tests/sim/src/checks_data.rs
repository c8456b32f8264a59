//! The checkers on the content of disks, snapshots and backups. They need guests that write: see [`crate::Options::storage`].

use muster_core::{
    calls::{BackupCall, Call, MigrationCall, MirrorCall, NodeCall, RemoteTask},
    edit::Edit,
    engine::{Job, Outcome, Stage},
    model::{Cluster, Instance},
    ops::Op,
};
use uuid::Uuid;

use super::{check::Checker, process::node_id, promises::Promises, storage::Content, world::Simulation};

impl Simulation {
    /// Lets all guests write, and checks that each finds its previous writes.
    pub(crate) fn run_guests(&mut self) {
        for (disk, what) in self.nodes.iter_mut().flat_map(|node| node.holdings.run_guests()) {
            if !self.promises.waived.contains(&disk) {
                self.context.violate(Checker::NoWriteIsLost, what);
            }
        }
    }

    /// Records what a job's plan promises about data.
    pub(crate) fn see_plan(&mut self, job: &Job) {
        let Some(plan) = job.prepared().map(|prepared| &prepared.plan) else { return };
        let storage = self.storage.borrow();
        let Promises { saved, waived, .. } = &mut self.promises;
        let newest = |instance: &Instance| {
            let of = |disk: &Uuid| storage.newest.get(disk).filter(|_| !waived.contains(disk)).copied();
            instance.disks.iter().map(|disk| of(&disk.id).unwrap_or_default()).collect()
        };
        let cluster = self.process.as_ref().and_then(|process| process.driver.engine().cluster());
        for edit in plan.edits.iter().filter(|_| !job.committed) {
            if let Edit::ExportPut { export } = edit
                && let Some(instance) = cluster.and_then(|it| it.instances.get(&export.instance))
                && job.stage() == Some(&Stage::PreHooks)
            {
                saved.entry(export.uuid).or_insert_with(|| newest(instance));
            } else if let (Edit::InstancePut { instance }, Op::SnapshotCreate(_)) = (edit, &job.submission.op)
                && let Some(snapshot) = instance.snapshots.last()
            {
                saved.entry(snapshot.uuid).or_insert_with(|| newest(instance));
            }
        }
        // Without its primary, a failover relies on the reports of mirrors, which only `recovery` simulates.
        let asks_secondary =
            |call: &Call| matches!(call, Call::Node(_, NodeCall::Mirror(MirrorCall::Served { .. })));
        if matches!(&job.submission.op, Op::InstanceFailover(op) if op.ignore_consistency)
            || plan.steps.iter().any(|step| asks_secondary(&step.call))
        {
            let disks = plan.claim().into_iter().flat_map(|instance| &instance.disks);
            waived.extend(disks.filter(|disk| disk.is_local()).map(|disk| disk.id));
        }
    }

    /// Excuses a guest whose job has failed at or after its switchover. If a migration's source did not confirm that,
    /// the undo stops the guest; if the target could not resume it, it stays paused. Its writes are still checked.
    pub(crate) fn see_failed_switchover(&mut self, job: &Job) {
        let has_failed = job.phase.outcome().is_some_and(|outcome| *outcome != Outcome::Success);
        let steps =
            job.prepared().filter(|_| has_failed).into_iter().flat_map(|prepared| &prepared.plan.steps);
        for (index, step) in steps.enumerate() {
            if let Call::Node(_, NodeCall::Migration(MigrationCall::Finish { instance, .. })) = &step.call
                && self.context.witness.done.contains(&(job.id(), (index - 1).to_string()))
            {
                self.guests_lost.insert(*instance);
            } else if let Call::Node(_, NodeCall::GuestResume { instance, .. }) = &step.call
                && job.committed
            {
                self.guests_lost.insert(*instance);
            }
        }
    }

    /// Makes the snapshot's content the expected one, if the job that has just committed is a rollback.
    pub(crate) fn see_rollback(&mut self, job: &Job) {
        let Op::SnapshotRollback(op) = &job.submission.op else { return };
        let Some(instance) = job.prepared().and_then(|prepared| prepared.plan.claim()) else { return };
        let mut storage = self.storage.borrow_mut();
        for (_, disk) in instance.snapshot_disks().filter(|(it, _)| op.name.as_ref() == Some(&it.name)) {
            let content = storage.content(disk.volume.name).unwrap_or_default();
            storage.newest.insert(disk.id, content);
        }
    }

    /// Expects the content of the first disk's new volume, if the job that has just committed is a reinstallation.
    pub(crate) fn see_reinstallation(&mut self, job: &Job) {
        let Op::InstanceReinstall(_) = &job.submission.op else { return };
        let Some(plan) = job.prepared().map(|prepared| &prepared.plan) else { return };
        let Some(disk) = plan.claim().and_then(|instance| instance.disks.first()) else { return };
        if !plan.trash.entries.is_empty() {
            self.storage.borrow_mut().newest.insert(disk.id, Content::default());
        }
    }

    /// Makes the backup's content the expected one, if the job that has just committed is a restore in place.
    pub(crate) fn see_restore(&mut self, job: &Job) {
        let Op::InstanceRestore(op) = &job.submission.op else { return };
        let Some(instance) = job.prepared().and_then(|prepared| prepared.plan.claim()) else { return };
        let id = op.backup.source.as_ref().and_then(|it| Uuid::try_parse(&it.export).ok());
        let (export, contents) = &self.promises.listed[&id.expect("a source names its backup by ID")];
        for (saved, content) in export.disks.iter().zip(contents) {
            match instance.disks.iter().find(|disk| disk.slot == saved.slot) {
                Some(disk) => drop(self.storage.borrow_mut().newest.insert(disk.id, *content)),
                None => self.context.violate(Checker::NoWriteIsLost, format!("{saved:?} was not restored")),
            }
        }
    }

    /// Expects a generation on the remote, if the job that has just committed is its upload.
    pub(crate) fn see_upload(&mut self, job: &Job) {
        for step in job.prepared().into_iter().flat_map(|prepared| &prepared.plan.steps) {
            if let Call::Node(_, NodeCall::Backup(BackupCall::Remote { task, .. })) = &step.call
                && let RemoteTask::Upload { label, .. } = task
            {
                self.promises.uploaded.insert(label.id);
            }
        }
    }

    /// Checks that every listed snapshot, export and upload can be read, and has the writes from before its job.
    pub(crate) fn check_saved(&mut self, cluster: &Cluster) {
        let mut storage = self.storage.borrow_mut();
        let mut check = |checker, uuid: Uuid, index: usize, found: Result<Content, String>| {
            let wanted = self.promises.saved.get(&uuid).map(|disks| disks[index]).unwrap_or_default();
            if !found.as_ref().is_ok_and(|found| found.includes(wanted)) {
                self.context
                    .violate(checker, format!("disk {index} of {uuid} has {found:?}, not {wanted:?}"));
            }
        };
        for snapshot in cluster.instances.values().flat_map(|instance| &instance.snapshots) {
            for (index, disk) in snapshot.disks.iter().enumerate() {
                let found = storage.on(&snapshot.node, disk.volume.name).map(|volume| volume.content);
                check(Checker::SnapshotHasItsData, snapshot.uuid, index, found);
            }
        }
        for export in cluster.exports.values() {
            let holdings = &self.nodes[node_id(&export.node)].holdings;
            let disks = (0..export.disks.len()).map(|index| holdings.exported(export, index));
            for (index, found) in disks.clone().enumerate() {
                check(Checker::BackupHasItsData, export.uuid, index, found);
            }
            let first = || (export.clone(), disks.map(Result::unwrap_or_default).collect());
            self.promises.listed.entry(export.uuid).or_insert_with(first);
        }
        for id in &self.promises.uploaded {
            for index in 0..self.promises.listed[id].0.disks.len() {
                check(Checker::BackupHasItsData, *id, index, storage.download(*id, index));
            }
        }
    }

    /// Checks, when no job runs, that the configured volume of each disk has its last write.
    pub(crate) fn check_disks(&mut self, cluster: &Cluster) {
        let storage = self.storage.borrow();
        let disks = cluster.instances.values().flat_map(|instance| &instance.disks);
        for disk in disks.filter(|disk| !self.promises.waived.contains(&disk.id)) {
            let found = storage.content(disk.volume.name);
            if let Some(newest) = storage.newest.get(&disk.id).filter(|newest| found != Some(**newest)) {
                let what = format!("volume {} has {found:?}, not {newest:?}", disk.volume.name);
                self.context.violate(Checker::NoWriteIsLost, what);
            }
        }
    }
}
