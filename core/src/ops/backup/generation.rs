//! The check and the plan of an export that adds a generation.

use uuid::Uuid;

use super::{
    capture, deletion,
    export::{BackupExport, Checked},
    hardware, owners,
};
use crate::{
    access::CallerKind,
    calls::{BackupCall, BackupImage, CopyEndpoint, GenerationRef},
    edit::Edit,
    model::{
        Cluster, Disk, Export, Instance,
        backup::{
            BACKUP_DISK_MIB_MAX, GENERATIONS_MAX, Generation, Requester, Retention, expected_state, manifest,
        },
    },
    names::GenerationName,
    ops::{
        BackupUpload, CheckInput, Plan, Refusal,
        common::{lookup, plan_parts},
    },
    text,
};

/// Lists the instance's own generations on the target node, from the oldest.
fn generations<'a>(op: &BackupExport, cluster: &'a Cluster, instance: &Instance) -> Vec<&'a Export> {
    let mut all = cluster.exports_of(instance, &op.node);
    all.retain(|export| export.generation.is_some());
    all
}

/// Whether the job's retention applies to a generation. A missing one must not take the place of one that exists.
fn is_counted(op: &BackupExport, export: &Export) -> bool {
    !export.is_missing && export.generation.as_ref().is_some_and(|it| it.schedule == op.schedule)
}

/// Whether no other generation follows this one in its directory. Release 0.2.0 let instances of one name share a
/// directory, and only one of them may go on writing there.
fn ends_directory(cluster: &Cluster, last: &Export) -> bool {
    !cluster
        .exports
        .values()
        .any(|it| it.node == last.node && it.directory() == last.directory() && it.number() > last.number())
}

/// Returns a number that neither the instance nor its name has on the node, so that both identify the generation.
fn next_number(op: &BackupExport, cluster: &Cluster) -> u32 {
    let listed = cluster.exports_named(op.instance.as_str(), &op.node).into_iter().filter_map(Export::number);
    let history = cluster.instances.get(&op.instance).and_then(|it| cluster.offsite.histories.get(&it.uuid));
    listed
        .chain(op.context.unlisted_number)
        .chain(history.map(|it| it.generation))
        .max()
        .unwrap_or(0)
        .saturating_add(1)
}

fn retention(op: &BackupExport, cluster: &Cluster) -> Result<Retention, Refusal> {
    match (&op.schedule, op.keep) {
        (Some(name), Some(_)) => {
            Err(Refusal::invalid(format!("schedule {name} has its own retention: omit --keep")))
        }
        (Some(name), None) => match lookup::schedule(cluster, name)? {
            schedule if schedule.node == op.node => Ok(schedule.retention()),
            schedule => Err(Refusal::invalid(format!(
                "schedule {name} stores its backups on {}, not on {}",
                schedule.node, op.node
            ))),
        },
        (None, Some(keep)) if !usize::try_from(keep).is_ok_and(|it| (1..=GENERATIONS_MAX).contains(&it)) => {
            Err(Refusal::invalid(format!(
                "the number of generations to keep must be from 1 to {GENERATIONS_MAX}, not {keep}"
            )))
        }
        (None, keep) => Ok(Retention { last: keep.unwrap_or(u32::MAX), ..Retention::default() }),
    }
}

/// Returns the remote that gets the generation. A schedule's may be read-only, which must not stop its local backups.
fn remote(op: &BackupExport, cluster: &Cluster) -> Result<Option<Uuid>, Refusal> {
    Ok(match (&op.schedule, &op.remote) {
        (Some(name), Some(_)) => {
            return Err(Refusal::invalid(format!("schedule {name} names its own remote: omit --remote")));
        }
        (Some(name), None) => {
            let remote = lookup::schedule(cluster, name)?.remote.as_ref();
            remote.and_then(|name| cluster.offsite.remotes.get(name)).map(|it| it.uuid)
        }
        (None, Some(name)) => Some(cluster.offsite.writable(name)?.uuid),
        (None, None) => None,
    })
}

/// Adds the upload of a single export. Those of schedules are left to the master, which limits their number.
fn plan_upload(mut plan: Plan, op: &BackupExport, Checked { export, older, .. }: &Checked) -> Plan {
    let skipped = older.iter().filter(|it| it.pending_upload().is_some());
    plan.warnings.extend(skipped.map(|it| format!("{} is pruned before it was uploaded", it.describe())));
    let Some(remote) = op.remote.clone() else { return plan };
    plan.then(BackupUpload { id: Some(export.uuid), ..BackupUpload::new(op.instance.clone(), remote) })
}

/// Returns the new generation, and those that it prunes.
pub(super) fn check(
    op: &BackupExport,
    given: CheckInput<'_>,
    instance: &Instance,
) -> Result<(Generation, Vec<Export>), Refusal> {
    if let Some(index) = instance.disks.iter().position(|disk| disk.size_mib > BACKUP_DISK_MIB_MAX) {
        return Err(Refusal::invalid(format!(
            "disk {index} has more than {}: use a plain export",
            text::size(BACKUP_DISK_MIB_MAX)
        )));
    }
    let all = generations(op, given.cluster, instance);
    let own = Vec::from_iter(all.iter().copied().filter(|export| is_counted(op, export)));
    let new = (given.context.now_ms, expected_state(given.cluster, instance.uuid, &op.node));
    let schedule = op.schedule.as_ref().and_then(|name| given.cluster.backup_schedules.get(name));
    let zone = schedule.map(|it| it.time_zone.clone()).unwrap_or_default();
    let mut pruned = deletion::expired(&own, new, retention(op, given.cluster)?, &zone);
    // After a restore of the configuration, the node may lack the generations that the retention would keep.
    if given.cluster.unconfirmed.backups.contains(&op.node) {
        pruned.clear();
    }
    if all.len() - pruned.len() >= GENERATIONS_MAX {
        return Err(Refusal::no_capacity(format!(
            "{} has {GENERATIONS_MAX} generations of it already: prune with --keep N or gnt-backup remove",
            op.node
        )));
    }
    let pending_upload = remote(op, given.cluster)?;
    let user = given
        .context
        .caller
        .as_deref()
        .filter(|caller| caller.kind != CallerKind::System && pending_upload.is_some());
    let requester =
        user.map(|caller| Requester { caller: caller.clone(), reason: given.context.reason.clone() });
    let generation = Generation {
        directory: all
            .last()
            .filter(|last| ends_directory(given.cluster, last))
            .map_or(plan_parts::fresh_uuid(given, plan_parts::FILES), |last| last.directory()),
        number: next_number(op, given.cluster),
        schedule: op.schedule.clone(),
        is_incremental: false,
        stored_bytes: 0,
        was_frozen: false,
        pending_upload,
        upload_requester: requester.map(Box::new),
        hardware: hardware::of(given.cluster, instance)?,
    };
    Ok((generation, pruned))
}

/// Returns the generation on which an incremental backup builds, or why there is none.
fn parent<'a>(
    op: &BackupExport,
    cluster: &'a Cluster,
    instance: &Instance,
    new: &Export,
) -> Result<&'a Export, String> {
    let last = generations(op, cluster, instance)
        .pop()
        .ok_or_else(|| format!("{} has no earlier generation of {}", op.node, op.instance))?;
    if last.directory() != new.directory() {
        return Err("another instance has continued its chain".to_owned());
    }
    Ok(last)
}

/// Returns the size of the disk in the parent on which the one at this index builds, or 0 if there is none. A disk that has
/// changed its index has none, because its dirty bitmap does not describe that image.
fn predecessor_mib(parent: &Export, index: usize, disk: &Disk) -> u64 {
    let before = parent.disks.get(index).filter(|it| it.slot == disk.slot && it.size_mib <= disk.size_mib);
    before.map_or(0, |it| it.size_mib)
}

/// Lists the older generations on which the pruning relies.
fn kept(
    op: &BackupExport,
    cluster: &Cluster,
    Checked { instance, older, .. }: &Checked,
) -> Vec<GenerationRef> {
    let mut kept = Vec::new();
    if older.is_empty() {
        return kept;
    }
    for export in generations(op, cluster, instance) {
        let is_pruned = older.iter().any(|old| old.uuid == export.uuid);
        // The retention has not counted on a damaged one.
        if is_pruned || !is_counted(op, export) || export.is_damaged {
            continue;
        }
        if let Some(name) = export.generation_name() {
            kept.push(GenerationRef { directory: export.directory(), name });
        }
    }
    kept
}

pub(super) fn plan(
    op: &BackupExport,
    given: CheckInput<'_>,
    checked: &Checked,
    name: &GenerationName,
) -> Plan {
    let Checked { instance, export, older } = checked;
    let (primary, directory) = (&instance.primary, export.directory());
    let (parent, warning) =
        match op.is_incremental().then(|| parent(op, given.cluster, instance, export)).transpose() {
            Ok(parent) => (parent, None),
            Err(why) => (None, Some(format!("making a full backup: {why}"))),
        };
    let stage =
        BackupCall::Stage { directory, name: name.clone(), parent: parent.and_then(Export::generation_name) };
    let discard = BackupCall::Prune { directory, names: vec![name.clone()] };
    let mut plan =
        Plan::new().step(plan_parts::backup(&op.node, stage), plan_parts::backup(&op.node, discard));
    plan.warnings.extend(owners::namesakes(given.cluster, instance, export));
    plan.warnings.extend(warning);
    let copy_disk = |mut plan: Plan, (index, disk): (usize, &Disk)| {
        let size_mib = disk.size_mib;
        let parent_mib = parent.map(|it| predecessor_mib(it, index, disk)).filter(|mib| *mib != size_mib);
        if parent.is_some() && parent_mib != Some(0) {
            let from = CopyEndpoint::Backup(BackupImage::Checksums {
                directory,
                name: name.clone(),
                index,
                size_mib,
                parent_mib,
            });
            let to = CopyEndpoint::Backup(BackupImage::Baseline {
                instance: instance.uuid,
                volume: disk.volume.name,
            });
            plan = plan.harmless(plan_parts::copy((&op.node, from), (primary, to)));
        }
        let to = CopyEndpoint::Backup(BackupImage::Layer {
            directory,
            name: name.clone(),
            index,
            size_mib,
            parent_mib,
        });
        plan.harmless(plan_parts::copy((primary, capture::image(instance, disk, parent_mib)), (&op.node, to)))
    };
    let copy_all = |plan| instance.disks.iter().enumerate().fold(plan, copy_disk);
    let moments = (export.uuid, parent.map(|it| it.uuid));
    plan = op.plan_read(plan, given, instance, |plan| {
        capture::plan(plan, given.cluster, instance, moments, copy_all)
    });
    let publish = BackupCall::Publish {
        directory,
        name: name.clone(),
        manifest: manifest::write(export, instance),
        kept: kept(op, given.cluster, checked),
    };
    plan = plan_upload(plan.harmless(plan_parts::backup(&op.node, publish)), op, checked);
    deletion::plan(plan.edit(Edit::ExportPut { export: Box::new(export.clone()) }), older)
}
