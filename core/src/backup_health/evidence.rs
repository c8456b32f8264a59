//! Derives from the end of a job, or of a read outside jobs, what it proves or disproves about backups.
//!
//! The engine commits these edits together with the job's own record, so no restart or change of master loses them. A node
//! reports a failure as text: the phrases here tell damage from an outage.

use uuid::Uuid;

use super::tasks;
use crate::{
    calls::{BackupCall, BackupImage, Call, CopyEndpoint, MasterCall, NodeCall, Output, RemoteTask},
    edit::Edit,
    model::{
        Cluster, Export, Instance,
        backup::{ExportChange, expected_state, sequences},
    },
    names::{GenerationName, NodeName, RemoteName},
    offsite::{
        Damage, Failure, LOST, Listing, OffsiteChange, REMOTE_DAMAGED, Remote, SUPERSEDED, TaskKey, TaskKind,
    },
    ops::{Op, Plan, common::plan_parts},
    text::visible_line,
};

/// A file of a generation is missing, or not as it was written.
pub const FILE_DAMAGED: &str = "which is damaged";
/// Precedes the numbers of the generations that have failed a verification.
pub const GENERATIONS_DAMAGED: &str = "damaged generations: ";
/// The segments of a disk on a remote are not those of its record.
pub const BACKUP_DAMAGED: &str = "the backup is damaged";
/// The words for a wrong checksum in a generation and in a plain export, which nodes of every release use.
const WRONG_CHECKSUM: [&str; 2] = ["does not match its checksum", "SHA256SUMS"];
/// The longest stored error; `gnt-job info` has all of it.
const ERROR_CHARS_MAX: usize = 400;

fn offsite(change: OffsiteChange) -> Edit {
    Edit::Offsite { change }
}

/// Shortens an error to one line for storage.
pub fn error_line(error: &str) -> String {
    let line = visible_line(&Vec::from_iter(error.split_whitespace()).join(" "));
    match line.char_indices().nth(ERROR_CHARS_MAX) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line,
    }
}

/// Returns the backups on a node that a call reads.
fn read_by<'a>(cluster: &'a Cluster, call: &Call) -> Vec<&'a Export> {
    let generations = |directory: &Uuid, names: &[GenerationName]| {
        let in_directory = cluster.exports.values().filter(|it| it.directory() == *directory);
        in_directory.filter(|it| it.generation_name().is_some_and(|name| names.contains(&name))).collect()
    };
    match call {
        Call::Node(_, NodeCall::ExportCheck { export }) => Vec::from_iter(cluster.exports.get(export)),
        Call::Node(_, NodeCall::Backup(BackupCall::Verify { directory, names })) => {
            generations(directory, names)
        }
        Call::Node(
            _,
            NodeCall::Backup(BackupCall::Remote { task: RemoteTask::Upload { directory, name, .. }, .. }),
        )
        | Call::Master(MasterCall::CopyImage {
            from: CopyEndpoint::Backup(BackupImage::Layer { directory, name, .. }),
            ..
        }) => generations(directory, std::slice::from_ref(name)),
        Call::Node(..) | Call::Master(_) => Vec::new(),
    }
}

/// Returns the numbers that the error of a verification lists, if it is one.
fn listed_numbers(error: &str) -> Option<Vec<u32>> {
    let lists = error.split(GENERATIONS_DAMAGED).skip(1).filter_map(|rest| rest.split(" (").next());
    let numbers = Vec::from_iter(lists.flat_map(|list| list.split(", ")).filter_map(|it| it.parse().ok()));
    (!numbers.is_empty()).then_some(numbers)
}

fn of_remote(
    cluster: &Cluster,
    name: &RemoteName,
    task: Option<&RemoteTask>,
    error: &str,
) -> Option<OffsiteChange> {
    let remote = cluster.offsite.remotes.get(name)?;
    // It may have tested another location.
    if matches!(task, Some(RemoteTask::Open { .. } | RemoteTask::TakeOver { .. })) {
        return None;
    }
    // The writer prunes without regard to its followers, so a backup may vanish during a download.
    if task.is_none() && remote.is_read_only && remote.following().is_some() {
        return None;
    }
    if error.contains(SUPERSEDED) {
        // A job from before this cluster's own take-over says nothing about it.
        return (task?.claim() == remote.state.claim).then(|| OffsiteChange::Superseded(name.clone()));
    }
    if ![REMOTE_DAMAGED, BACKUP_DAMAGED, LOST].iter().any(|phrase| error.contains(phrase)) {
        return None;
    }
    let reads_data =
        !matches!(task, Some(RemoteTask::Check { reads_data: false, .. } | RemoteTask::Prune { .. }));
    let damage = Damage { error: error_line(error), is_in_data: reads_data && !error.contains(LOST) };
    Some(OffsiteChange::Damaged(name.clone(), damage))
}

/// Returns what the failure of a step proves.
pub fn of_failed_call(cluster: &Cluster, call: &Call, error: &str) -> Vec<Edit> {
    if let Some((remote, task)) = call.remote()
        && let Some(change) = of_remote(cluster, &remote.name, task, error)
    {
        return vec![offsite(change)];
    }
    let numbers = listed_numbers(error);
    if numbers.is_none()
        && !error.contains(FILE_DAMAGED)
        && !WRONG_CHECKSUM.iter().any(|it| error.contains(it))
    {
        return Vec::new();
    }
    let mut edits = Vec::new();
    for export in read_by(cluster, call) {
        let is_damaged =
            numbers.as_ref().is_none_or(|numbers| export.number().is_some_and(|it| numbers.contains(&it)));
        if is_damaged && !export.is_damaged {
            edits.push(Edit::ExportChange { export: export.uuid, change: ExportChange::Damaged(true) });
        }
    }
    edits
}

/// Returns what the failure of a read outside a job proves: the same as that of a copy.
pub fn of_failed_read(cluster: &Cluster, node: &NodeName, image: &BackupImage, error: &str) -> Vec<Edit> {
    let end = (node, CopyEndpoint::Backup(image.clone()));
    of_failed_call(cluster, &plan_parts::copy(end.clone(), end), error)
}

/// Returns the generations in which a new backup has found damage, and gone on: in its parent, or among those to keep.
fn found_in_passing<'a>(cluster: &'a Cluster, call: &Call, output: &Output) -> Vec<&'a Export> {
    let mut found = Vec::new();
    for warning in output.warnings.iter().filter(|it| it.contains(FILE_DAMAGED)) {
        let (node, parent) = match call {
            Call::Node(node, NodeCall::Backup(BackupCall::Stage { parent, .. })) => (node, parent.as_ref()),
            Call::Node(node, NodeCall::Backup(BackupCall::Publish { .. })) => (node, None),
            Call::Node(..) | Call::Master(_) => break,
        };
        // The loss of all its files is recorded as such, and ends when they are back.
        for export in cluster.exports.values().filter(|it| it.node == *node && !it.is_missing) {
            let Some(name) = export.generation_name() else { continue };
            if parent == Some(&name) || warning.contains(&format!("{}/{name}.", export.directory())) {
                found.push(export);
            }
        }
    }
    found
}

/// Returns the damage that a complete listing of an instance's backups shows, unless that is known.
pub fn of_listing(
    cluster: &Cluster,
    remote: &Remote,
    instance: &Instance,
    listing: &Listing,
) -> Option<OffsiteChange> {
    let upload = cluster.offsite.upload(instance.uuid, remote.uuid)?;
    if listing.unreadable > 0
        || remote.state.damage.is_some()
        || listing.backups.iter().any(|it| upload.is_met_by(it))
    {
        return None;
    }
    let error = format!("{LOST}: generation {} of {}", upload.generation, instance.name);
    Some(OffsiteChange::Damaged(remote.name.clone(), Damage { error, is_in_data: false }))
}

/// A job that has ended without a commit.
#[derive(Debug, Clone, Copy)]
pub struct FailedJob<'a> {
    pub id: u64,
    pub op: &'a Op,
    pub error: &'a str,
    pub is_automatic: bool,
    pub is_canceled: bool,
    /// Whether it has called a node. A user's job that has not may be a mere mistake in the command.
    pub has_begun: bool,
    pub now_ms: u64,
}

/// Returns the sequence number of the backup that a drill reads, and its remote.
fn drilled(cluster: &Cluster, op: &Op) -> (u64, Option<RemoteName>) {
    let Op::BackupDrill(drill) = op else { return (0, None) };
    let export = drill.backup.source.as_ref().and_then(|source| source.find(cluster, None).ok());
    let sequence = export.map_or(0, |export| match (&drill.backup.remote, export.sequence) {
        (None, _) => sequences(cluster.exports.values().filter(|it| it.directory() == export.directory()))
            [&export.uuid],
        (Some(_), sequence) => sequence.unwrap_or(export.created_ms),
    });
    (sequence, drill.backup.remote.clone())
}

fn set_failure(cluster: &Cluster, task: &TaskKey, failure: Option<Failure>) -> Option<Edit> {
    let (key, failure) = (task.clone(), failure.map(Box::new));
    let owner = task.instance.filter(|uuid| cluster.instances.values().any(|it| it.uuid == *uuid));
    Some(offsite(match owner {
        Some(instance) => OffsiteChange::InstanceFailure(instance, key, failure),
        None => OffsiteChange::RemoteFailure(task.remote.clone()?, key, failure),
    }))
}

/// Returns the edit that records the failure of a job's task, if it has one.
pub fn of_failed_job(cluster: &Cluster, job: &FailedJob<'_>) -> Option<Edit> {
    let task = TaskKey::of(cluster, job.op)?;
    let counts = match task.kind {
        _ if job.is_automatic => true,
        _ if !job.has_begun => false,
        TaskKind::Drill | TaskKind::Standby | TaskKind::Follow => true,
        TaskKind::Check => !job.is_canceled,
        TaskKind::Backup | TaskKind::Prune | TaskKind::Save | TaskKind::Upload => {
            tasks::is_due(cluster, &task, job.now_ms)
        }
    };
    if !counts {
        return None;
    }
    let before = cluster.offsite.failure(&task);
    let (sequence, remote) = drilled(cluster, job.op);
    let failure = Failure {
        task: task.clone(),
        job: job.id,
        error: error_line(job.error),
        attempts: before.map_or(0, |it| it.attempts).saturating_add(1),
        sequence: sequence.max(before.map_or(0, |it| it.sequence)),
        remote: remote.or_else(|| before?.remote.clone()),
    };
    set_failure(cluster, &task, Some(failure))
}

/// Whether a job that has succeeded disproves the failure of its task.
fn disproves(cluster: &Cluster, op: &Op, failure: &Failure) -> bool {
    let (sequence, remote) = drilled(cluster, op);
    let suspect = failure.remote.as_ref().filter(|name| cluster.offsite.remotes.contains_key(name));
    sequence >= failure.sequence && suspect.is_none_or(|name| remote.as_ref() == Some(name))
}

/// Returns what the success of all steps of a job proves or disproves.
pub fn of_success(cluster: &Cluster, op: &Op, plan: &Plan, outputs: &[Output]) -> Vec<Edit> {
    let mut edits = Vec::new();
    if let Some(task) = TaskKey::of(cluster, op)
        && cluster.offsite.failure(&task).is_some_and(|failure| disproves(cluster, op, failure))
    {
        edits.extend(set_failure(cluster, &task, None));
    }
    for (step, output) in plan.steps.iter().zip(outputs) {
        // These two read all of a backup.
        if let Call::Node(_, NodeCall::ExportCheck { .. } | NodeCall::Backup(BackupCall::Verify { .. })) =
            &step.call
        {
            for export in read_by(cluster, &step.call).into_iter().filter(|it| it.is_damaged) {
                edits.push(Edit::ExportChange { export: export.uuid, change: ExportChange::Damaged(false) });
            }
        }
        for export in found_in_passing(cluster, &step.call, output).into_iter().filter(|it| !it.is_damaged) {
            edits.push(Edit::ExportChange { export: export.uuid, change: ExportChange::Damaged(true) });
        }
        let Some(remote) = step.call.remote().and_then(|(it, _)| cluster.offsite.remotes.get(&it.name))
        else {
            continue;
        };
        for owner in &output.dropped_uploads {
            edits.push(offsite(if *owner == cluster.uuid {
                OffsiteChange::Unsaved(remote.name.clone())
            } else {
                OffsiteChange::forgotten(*owner, remote.uuid)
            }));
        }
    }
    for instance in plan.claims().filter(|it| it.up && cluster.offsite.awaits_start(it.uuid)) {
        edits.push(offsite(OffsiteChange::AwaitsStart(instance.uuid, false)));
    }
    edits
}

/// Whether the steps of a plan have found the backups that would stay to be worse than it has assumed.
pub fn is_pruning_unsafe(cluster: &Cluster, plan: &Plan, outputs: &[Output]) -> bool {
    let mut is_unsafe = outputs.iter().any(|output| output.kept_is_damaged);
    for edit in &plan.edits {
        // An export that was found on its node has its path already.
        if let Edit::ExportPut { export } = edit
            && let (true, Some(owner)) = (export.path.is_empty(), export.owner)
        {
            let mut new = Export::clone(export);
            new.settle_blank_disks(|index| outputs.iter().any(|output| output.empty_disks.contains(&index)));
            is_unsafe |= new.blankness() > expected_state(cluster, owner, &new.node);
        }
    }
    is_unsafe
}
