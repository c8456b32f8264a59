//! The law of effects: whatever a job does to the configuration, the guests and the data, its guards were told before.
//!
//! The observations come from the engine's commit and from the model of the nodes. They share no code with `ops::effects`.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::{BackupCall, Call, NodeCall, RemoteTask},
    engine::{CallStep, Outcome},
    hooks::{HookPhase, HooksVersion},
    model::{Cluster, CopyState, Disk, Instance},
    ops::{EffectKind as Kind, JobEffects, ROWS},
};
use serde_json::Value;
use uuid::Uuid;

use crate::{
    drive::{Case, Drive, Faults, cases, world_of},
    world::{Holder, World},
};

/// Something that happened, with the instance that it happened to.
type Change = (Kind, Option<Uuid>);

/// Serializes a record without these fields.
fn fields(record: &impl serde::Serialize, ignored: &[&str]) -> BTreeMap<String, Value> {
    let Ok(Value::Object(all)) = serde_json::to_value(record) else { panic!("a record is an object") };
    all.into_iter().filter(|(name, _)| !ignored.contains(&name.as_str())).collect()
}

/// Returns an instance's settings, with those that it inherits.
fn settings(cluster: &Cluster, instance: &Instance) -> impl PartialEq {
    const ELSEWHERE: &[&str] = &["name", "primary", "up", "snapshots", "disks", "standby"];
    const BOOKKEEPING: &[&str] =
        &["modified_ms", "serial", "next_mirror_id", "generation", "recovered_ms", "had_unclean_stop"];
    let disks = Vec::from_iter(
        instance.disks.iter().map(|disk| fields(disk, &["volume", "mirrors", "was_recreated"])),
    );
    let nics = Vec::from_iter(instance.nics.iter().map(|nic| cluster.nic_params_of(instance, nic)));
    let inherited = (cluster.be_of(instance), cluster.hv_of(instance), nics);
    let schedules = Vec::from_iter(cluster.schedules_of(instance).cloned());
    (
        fields(instance, &[ELSEWHERE, BOOKKEEPING].concat()),
        disks,
        inherited,
        instance.standby.is_some(),
        schedules,
    )
}

fn groups(cluster: &Cluster, instance: &Instance) -> Vec<String> {
    let all = instance.nics.iter().map(|nic| cluster.enforced_groups(instance, nic).to_string());
    all.filter(|names| !names.is_empty()).collect()
}

fn loses_replica(before: &Instance, after: &Instance) -> bool {
    let good = |disk: &Disk| disk.mirrors.iter().filter(|it| it.state == CopyState::Consistent).count();
    before.disks.iter().any(|was| after.disks.iter().any(|disk| disk.id == was.id && good(disk) < good(was)))
}

fn instance_changes(old: &Cluster, new: &Cluster) -> Vec<Change> {
    let find = |cluster: &Cluster, uuid| cluster.instances.values().find(|it| it.uuid == uuid).cloned();
    let mut changes = Vec::new();
    for uuid in BTreeSet::from_iter(old.instances.values().chain(new.instances.values()).map(|it| it.uuid)) {
        let kinds = match (find(old, uuid), find(new, uuid)) {
            (Some(before), Some(after)) => {
                let pool = |it: &Instance, id| {
                    it.disks.iter().find(|disk| disk.id == id).map(|disk| disk.volume.pool.clone())
                };
                let changes_pool = before
                    .disks
                    .iter()
                    .any(|disk| pool(&after, disk.id).is_some_and(|it| it != disk.volume.pool));
                vec![
                    (Kind::Rename, before.name != after.name),
                    (Kind::Reconfigure, settings(old, &before) != settings(new, &after)),
                    (
                        Kind::Move,
                        before.primary != after.primary
                            || before.secondaries() != after.secondaries()
                            || changes_pool,
                    ),
                    (Kind::Interrupt, before.up && !after.up),
                    (Kind::Start, !before.up && after.up),
                    (Kind::LoseRedundancy, loses_replica(&before, &after)),
                    (Kind::ChangeAccess, before.project != after.project),
                    (Kind::ChangeFirewall, groups(old, &before) != groups(new, &after)),
                ]
            }
            (None, Some(after)) => vec![(Kind::Create, true), (Kind::Start, after.up)],
            (_, None) => vec![(Kind::Remove, true)],
        };
        changes
            .extend(kinds.into_iter().filter(|(_, happened)| *happened).map(|(kind, _)| (kind, Some(uuid))));
    }
    changes
}

fn cluster_changes(old: &Cluster, new: &Cluster) -> Vec<Change> {
    // Destructured, so that a new part of the configuration must be judged here.
    let parts = |cluster: &Cluster| {
        let Cluster {
            // The model of the nodes shows what becomes of instances and backups. The rest is bookkeeping.
            serial: _,
            instances: _,
            exports: _,
            cleanups: _,
            trash: _,
            unconfirmed: _,
            is_upgrading: _,
            uuid,
            name,
            master,
            hooks,
            hypervisor,
            defaults,
            ganeti_compat,
            fence_command,
            master_address,
            allowed,
            resume_limit_ms,
            tags,
            groups,
            networks,
            security_groups,
            nodes,
            images,
            clients,
            roll,
            pools,
            backup_schedules,
            offsite,
            transition,
            access,
        } = cluster;
        let remotes =
            Vec::from_iter(offsite.remotes.values().map(|it| (it.access(), it.is_read_only, it.following())));
        let settings = (
            uuid,
            name,
            master,
            hypervisor,
            defaults,
            ganeti_compat,
            fence_command,
            master_address,
            resume_limit_ms,
            tags,
        );
        let objects = (
            groups,
            networks,
            Vec::from_iter(nodes.values()),
            Vec::from_iter(images.values()),
            roll,
            pools,
            backup_schedules,
            transition,
        );
        [
            (Kind::ChangeAccess, format!("{:?}", (hooks, allowed, clients, access))),
            (Kind::ChangeFirewall, format!("{:?}", Vec::from_iter(security_groups.values()))),
            (Kind::ChangeCluster, format!("{:?}", (settings, objects, remotes))),
        ]
    };
    let pairs = parts(old).into_iter().zip(parts(new));
    pairs.filter(|(before, after)| before != after).map(|((kind, _), _)| (kind, None)).collect()
}

/// Replays the calls one by one, since a guest may be stopped and started again.
fn call_changes(world: &mut World, calls: &[Call], is_listed: impl Fn(Uuid) -> bool) -> Vec<Change> {
    let mut changes = Vec::new();
    for call in calls {
        let before = world.running();
        world.apply_with_installation(call);
        let after = world.running();
        changes.extend(before.difference(&after).map(|guest| (Kind::Interrupt, Some(*guest))));
        changes.extend(after.difference(&before).map(|guest| (Kind::Start, Some(*guest))));
        let Call::Node(_, call) = call else { continue };
        if let NodeCall::GuestReboot { instance, .. } = call {
            changes.push((Kind::Interrupt, Some(*instance)));
        } else if let NodeCall::Hotplug { instance, .. } = call {
            changes.push((Kind::Reconfigure, Some(*instance)));
        } else if let NodeCall::Backup(BackupCall::Remote { task, .. }) = call {
            let is_sent = matches!(task, RemoteTask::Upload { .. } | RemoteTask::SaveConfiguration { .. });
            changes.extend(is_sent.then_some((Kind::SendOffsite, None)));
            changes.extend(matches!(task, RemoteTask::Prune { .. }).then_some((Kind::DestroyData, None)));
        }
    }
    // The guest of a drill is no instance.
    changes.retain(|(_, guest)| guest.is_none_or(&is_listed));
    changes
}

fn data_changes((old, before): (&Cluster, &World), (new, after): (&Cluster, &World)) -> Vec<Change> {
    let (had, has) = (before.data(), after.data());
    let mut changes = Vec::new();
    for instance in old.instances.values() {
        let now = new.instances.values().find(|it| it.uuid == instance.uuid);
        for disk in &instance.disks {
            let kept = now.and_then(|it| it.disks.iter().find(|it| it.id == disk.id)).unwrap_or(disk);
            let content = had.get(&Holder::Volume(disk.volume.name));
            if content.is_some() && content != has.get(&Holder::Volume(kept.volume.name)) {
                changes.push((Kind::DestroyData, Some(instance.uuid)));
            }
        }
        if instance.snapshot_disks().any(|(_, disk)| !has.contains_key(&Holder::Volume(disk.volume.name))) {
            changes.push((Kind::DestroyData, Some(instance.uuid)));
        }
    }
    if had.keys().any(|holder| matches!(holder, Holder::Backup(..)) && !has.contains_key(holder)) {
        changes.push((Kind::DestroyData, None));
    }
    let is_copy = |(holder, content): (&Holder, &String)| {
        had.get(holder) != Some(content) && had.values().any(|it| it == content)
    };
    changes.extend(has.iter().any(is_copy).then_some((Kind::CopyData, None)));
    changes
}

fn observed(drive: &Drive, calls: &[Call]) -> BTreeSet<Change> {
    let Some((old, new)) = drive.case.cluster.as_ref().zip(drive.engine.cluster()) else {
        return BTreeSet::from([(Kind::ChangeCluster, None)]);
    };
    let before = world_of(&drive.case);
    let mut after = before.clone();
    let is_listed = |uuid| old.instances.values().chain(new.instances.values()).any(|it| it.uuid == uuid);
    let of_calls = call_changes(&mut after, calls, is_listed);
    let of_data = data_changes((old, &before), (new, &after));
    [instance_changes(old, new), cluster_changes(old, new), of_calls, of_data].into_iter().flatten().collect()
}

/// Returns the effects of the job's plan, after checking that the master's node was asked for their directories.
fn announced(drive: &Drive) -> BTreeSet<Change> {
    let Case { cluster, context, name, .. } = &drive.case;
    let planned_for =
        cluster.as_ref().or(context.new_cluster.as_deref()).expect("a job has a cluster, or makes one");
    let effects = JobEffects::of(planned_for, &drive.prepared().plan);
    let pre = drive.hook_runs.iter().filter(|run| run.id.step == CallStep::Hooks(HookPhase::Pre));
    let asked = BTreeSet::from_iter(
        pre.flat_map(|run| &run.global).flat_map(|it| &it.effects).map(|(kind, _)| *kind),
    );
    assert_eq!(asked, effects.kinds(), "{name}");
    effects
        .list
        .iter()
        .map(|effect| (effect.kind, effect.instance.as_ref().map(|it| it.latest().uuid)))
        .collect()
}

fn unannounced(observed: &BTreeSet<Change>, announced: &BTreeSet<Change>) -> Vec<Change> {
    let is_announced = |(kind, instance): &Change| {
        // A move takes the instance's own data along.
        let is_kind = |told: &Kind| told == kind || (*kind, *told) == (Kind::CopyData, Kind::Move);
        announced.iter().any(|(told, about)| is_kind(told) && (instance.is_none() || about == instance))
    };
    observed.iter().filter(|change| !is_announced(change)).copied().collect()
}

fn calls(drive: &Drive) -> Vec<Call> {
    drive.calls.iter().map(|(_, call)| call.clone()).collect()
}

#[test]
fn r12_no_operation_changes_anything_that_its_effects_do_not_announce() {
    let (mut faults, mut operations, mut seen) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (mut case, version) in cases().into_iter().zip(HooksVersion::ALL.into_iter().cycle()) {
        case.cluster.iter_mut().for_each(|cluster| cluster.hooks.version = version);
        let drive = Drive::run(&case, Faults::default());
        assert_eq!(*drive.outcome(), Outcome::Success, "{}", case.name);
        let observed = observed(&drive, &calls(&drive));
        let missing = unannounced(&observed, &announced(&drive));
        if !missing.is_empty() {
            faults.push(format!("{}: {missing:?}", case.name));
        }
        operations.insert(case.op.row().op_id);
        seen.extend(observed.iter().map(|(kind, _)| *kind));
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert_eq!((operations.len(), seen), (ROWS.len(), Kind::ALL.into()));
}

/// A guard that is told of too much blocks what it should allow.
#[test]
fn what_is_announced_of_an_instance_s_record_really_happens() {
    let mut faults = Vec::new();
    for case in cases() {
        let drive = Drive::run(&case, Faults::default());
        let observed = observed(&drive, &calls(&drive));
        let is_exact =
            |(kind, _): &&Change| [Kind::Create, Kind::Remove, Kind::Rename, Kind::Move].contains(kind);
        faults.extend(
            announced(&drive)
                .difference(&observed)
                .filter(is_exact)
                .map(|it| format!("{}: {it:?}", case.name)),
        );
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn a_job_that_changes_nothing_leaves_the_instances_and_the_nodes_alone() {
    let drives = cases().into_iter().map(|case| Drive::run(&case, Faults::default()));
    let idle = Vec::from_iter(drives.filter(|drive| drive.prepared().effects.changes_nothing));
    assert!(idle.iter().any(|drive| drive.case.op.row().op_id == "OP_CLUSTER_VERIFY"));
    for drive in idle {
        assert_eq!(observed(&drive, &calls(&drive)), BTreeSet::new(), "{}", drive.case.name);
    }
}

#[test]
fn the_law_notices_an_unannounced_change() {
    let case = cases().into_iter().find(|case| case.op.row().op_id == "OP_TAGS_SET").unwrap();
    let drive = Drive::run(&case, Faults::default());
    let victim = case
        .cluster
        .as_ref()
        .unwrap()
        .instances
        .values()
        .find(|it| it.name.as_str() == "mail1")
        .unwrap()
        .clone();
    let erase = NodeCall::DiskRemove { disk: victim.disks[0].volume.clone() };
    let calls = [calls(&drive), vec![Call::Node(victim.primary, erase)]].concat();
    assert_eq!(
        unannounced(&observed(&drive, &calls), &announced(&drive)),
        [(Kind::DestroyData, Some(victim.uuid))]
    );
}

#[test]
fn r13_the_post_directories_of_effects_run_only_after_a_commit() {
    for case in cases().into_iter().filter(|case| case.cluster.is_some()) {
        for (global_denies, dry_run) in [(false, false), (true, false), (false, true)] {
            let drive = Drive::run(&case, Faults { global_denies, dry_run, ..Faults::default() });
            let runs =
                drive.hook_runs.iter().flat_map(|run| &run.global).filter(|it| it.phase == HookPhase::Post);
            let told = Vec::from_iter(runs.flat_map(|it| &it.effects).map(|(kind, _)| *kind));
            let is_done = *drive.outcome() == Outcome::Success && !dry_run;
            let done = drive
                .job()
                .prepared()
                .filter(|_| is_done)
                .map(|it| Vec::from_iter(it.effects.kinds.iter().copied()));
            assert_eq!(told, done.unwrap_or_default(), "{}", case.name);
        }
    }
}
