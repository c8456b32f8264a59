//! The law of the trash: whatever an operation destroys can be restored, with its data and its configuration.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    engine::{Input, JobPhase, Outcome},
    model::{Cluster, Disk, Instance, Part, TrashEntry},
    ops::{
        EffectKind, InstanceShutdown, NodeModify, Op, SubmitContext, TrashNeeds, TrashRestore, TrashRevert,
    },
};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    drive::{Case, Drive, Faults, JOB, cases, world_of},
    world::{Holder, World},
};

/// Returns why the trash does not keep what a case destroys. This list may only get shorter.
fn exception(case: &Case) -> Option<&'static str> {
    let prunes = matches!(&case.op, Op::BackupExport(export) if export.incremental || export.keep.is_some() || export.schedule.is_some());
    match case.op.row().op_id {
        "OP_BACKUP_EXPORT" if prunes => Some("a retention prunes"),
        "OP_BACKUP_REMOTE_PRUNE" => Some("a retention prunes"),
        "OP_BACKUP_STANDBY_UPDATE" => Some("the remote has the data"),
        "OP_INSTANCE_RECREATE_DISKS" => Some("the volumes are gone already"),
        "OP_TRASH_PURGE" => Some("it empties the trash"),
        _ => None,
    }
}

fn without(record: &impl serde::Serialize, ignored: &[&str]) -> Value {
    let Ok(Value::Object(mut all)) = serde_json::to_value(record) else { panic!("a record is an object") };
    all.retain(|name, _| !ignored.contains(&name.as_str()));
    Value::Object(all)
}

/// Describes each instance and each backup with its data. Where they are, and whether a guest runs, is left out.
fn holdings(cluster: &Cluster, world: &World) -> BTreeMap<String, Value> {
    const STATE: &[&str] = &[
        "primary",
        "up",
        "disks_active",
        "disks",
        "modified_ms",
        "serial",
        "next_mirror_id",
        "generation",
        "had_unclean_stop",
    ];
    let disk = |disk: &Disk| {
        let settings = without(disk, &["volume", "mirrors"]);
        json!([settings, disk.volume.pool, disk.mirrors.is_empty(), world.content(disk.volume.name)])
    };
    let instance = |instance: &Instance| {
        let snapshots = Vec::from_iter(instance.snapshot_disks().map(|(_, saved)| disk(saved)));
        (instance.name.to_string(), json!([without(instance, STATE), snapshots]))
    };
    let disks =
        cluster.instances.values().flat_map(|instance| instance.disks.iter().map(move |own| (instance, own)));
    let disks = disks.map(|(instance, own)| (format!("{}/{}", instance.name, own.id), disk(own)));
    let backups = cluster.exports.values().map(|export| (export.uuid.to_string(), json!(export)));
    let images = world.data().into_iter().filter_map(|(holder, content)| match holder {
        Holder::Backup(backup, image) => Some((format!("{backup}/{image}"), json!(content))),
        Holder::Volume(_) => None,
    });
    cluster.instances.values().map(instance).chain(disks).chain(backups).chain(images).collect()
}

/// Runs further jobs after the one under test.
struct Admin {
    drive: Drive,
    last_job: u64,
}

impl Admin {
    fn cluster(&self) -> &Cluster {
        self.drive.engine.cluster().expect("it is not destroyed")
    }

    fn run(&mut self, op: impl Into<Op>) -> Result<(), String> {
        self.last_job += 1;
        let seed = Uuid::from_u128(u128::from(self.last_job) << 32);
        self.drive.submit(
            self.last_job,
            op.into(),
            SubmitContext { seed, ..self.drive.case.context.clone() },
        );
        self.drive.perform_all();
        let job = self.drive.engine.job(self.last_job).expect("it was submitted");
        if matches!(job.phase, JobPhase::Done { outcome: Outcome::Success, .. }) {
            return Ok(());
        }
        Err(format!("{}: {:?}", job.summary(), job.phase))
    }

    fn bring_back_nodes(&mut self) -> Result<(), String> {
        let offline = self.cluster().nodes.values().filter(|node| node.offline);
        for name in Vec::from_iter(offline.map(|node| node.name.clone())) {
            self.drive.world.bring_back(&name);
            self.run(NodeModify {
                name,
                offline: Some(false),
                drained: None,
                master_candidate: None,
                primary_ip: None,
                secondary_ip: None,
            })?;
        }
        self.drive.handle(Input::Retry);
        self.drive.perform_all();
        Ok(())
    }

    fn restore(&mut self, entry: &TrashEntry) -> Result<(), String> {
        let needs = TrashNeeds::of(self.cluster(), entry.uuid);
        let instance = entry.name.clone();
        if entry.part() == Some(Part::Instance) {
            return self.run(TrashRestore { needs, ..TrashRestore::new(entry.uuid, instance) });
        }
        if self.cluster().instances.get(&instance).is_some_and(|owner| owner.up) {
            let instance = instance.clone();
            self.run(InstanceShutdown { instance, timeout_s: None, fenced: false, force: false })?;
        }
        self.run(TrashRevert { needs, ..TrashRevert::new(entry.uuid, instance) })
    }
}

/// Restores all that the case has put in the trash, and returns what is not as it was before.
fn lost_after_restore(drive: Drive) -> Result<Vec<String>, String> {
    let before = drive.case.cluster.as_ref().expect("there was something to destroy");
    let had = holdings(before, &world_of(&drive.case));
    if drive.engine.cluster().is_none() {
        return Err("the cluster is gone".to_owned());
    }
    let mut admin = Admin { drive, last_job: 100 };
    let mut entries =
        Vec::from_iter(admin.cluster().trash.values().filter(|entry| entry.job == JOB).cloned());
    if entries.is_empty() {
        return Err("nothing went to the trash".to_owned());
    }
    // The other entries of a removed instance need it first.
    entries.sort_by_key(|entry| entry.part() != Some(Part::Instance));
    admin.bring_back_nodes()?;
    for entry in &entries {
        if admin.cluster().trash.contains_key(&entry.uuid) {
            admin.restore(entry)?;
        }
    }
    let has = holdings(admin.cluster(), &admin.drive.world);
    let lost = had.iter().filter(|(name, old)| has.get(*name) != Some(old));
    Ok(lost.map(|(name, old)| format!("{name} was {old} and is {}", json!(has.get(name)))).collect())
}

fn destructive(change: impl Fn(&mut Case)) -> impl Iterator<Item = Drive> {
    let drives = cases().into_iter().map(move |mut case| {
        change(&mut case);
        Drive::run(&case, Faults::default())
    });
    drives.filter(|drive| drive.prepared().effects.kinds.contains(&EffectKind::DestroyData))
}

#[test]
fn whatever_an_operation_destroys_comes_back_from_the_trash() {
    let (mut faults, mut restored) = (Vec::new(), BTreeSet::new());
    for drive in destructive(|_| {}) {
        let case = drive.case.clone();
        if exception(&case).is_some() {
            continue;
        }
        match lost_after_restore(drive) {
            Ok(lost) if lost.is_empty() => drop(restored.insert(case.op.row().op_id)),
            Ok(lost) => faults.push(format!("{}: {}", case.name, lost.join("; "))),
            Err(why) => faults.push(format!("{}: {why}", case.name)),
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(restored.len() >= 9, "only {restored:?}");
}

#[test]
fn a_job_that_purges_keeps_only_writes_that_may_exist_nowhere_else() {
    let mut pinned = 0;
    for drive in destructive(|case| case.context.purges = true) {
        drive.assert_done();
        let entries = drive.engine.cluster().into_iter().flat_map(|cluster| cluster.trash.values());
        for entry in entries.filter(|entry| entry.job == JOB) {
            assert!(entry.is_pinned() && entry.part() == Some(Part::Writes), "{}", drive.case.name);
            pinned += 1;
        }
    }
    assert!(pinned > 0);
}
