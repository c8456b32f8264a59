//! The rule that what a plan destroys goes to the trash. It reads the plan's effects and deletions, and lists no operations.
//!
//! | a plan | the trash gets |
//! |---|---|
//! | deletes the volume of a disk that its instance loses, a snapshot or a backup | an entry that expires |
//! | goes on without a copy of a disk that may have other writes | an entry that only an admin ends |
//! | overwrites a disk in place | nothing, and the job warns |
//!
//! Replicas are kept only if the primary is offline, or does not confirm its volumes in the job's last steps.

mod backups;
mod filler;
mod volumes;
mod writes;

use self::filler::Filler;
use crate::{
    calls::Call,
    edit::Edit,
    model::{Cluster, Mirror},
    ops::{
        CheckInput, EffectKind, JobEffects, Plan, Refusal, Step, StepKind,
        common::{lookup, planned_trash::GivenUp, survivors},
    },
};

/// Adds the entries to a plan.
///
/// # Errors
/// If the plan needs a replica that is still to be created.
pub(super) fn add(plan: &mut Plan, given: CheckInput<'_>, effects: &JobEffects) -> Result<(), Refusal> {
    let given_up = std::mem::take(&mut plan.trash.given_up);
    // The previous release could not read an entry.
    if given.cluster.is_upgrading {
        return Ok(());
    }
    writes::check_pending_replicas(plan, given.cluster)?;
    plan.edits.extend(project_moves(given.cluster, effects));
    let has_replicas = effects
        .edited()
        .filter_map(|change| change.before.as_ref())
        .any(|before| before.template.has_copies());
    let spare = (has_replicas && effects.kinds().contains(&EffectKind::DestroyData)).then(|| plan.clone());
    fill(Filler::new(plan, given), effects, &given_up);
    if let Some(mut spare) = spare {
        let checks = confirmations(plan, given.cluster, effects);
        if !checks.is_empty() {
            fill(Filler { prefers_replicas: true, ..Filler::new(&mut spare, given) }, effects, &given_up);
            plan.trash.fallback = spare.trash.entries;
            let kind =
                StepKind::Attempted { advice: "if it is lost, the trash keeps the replicas too".to_owned() };
            plan.steps.extend(checks.into_iter().map(|call| Step { call, kind: kind.clone() }));
        }
    }
    Ok(())
}

fn fill(mut filler: Filler<'_>, effects: &JobEffects, given_up: &[GivenUp]) {
    for change in effects.edited() {
        // The remote has all data of a standby instance.
        let Some(before) = change.before.as_ref().filter(|before| before.standby.is_none()) else { continue };
        if let Some(after) = &change.after {
            filler.keep_writes(before, after, given_up);
        }
        filler.keep_volumes(before, change, effects);
    }
    filler.keep_backups();
    filler.finish();
}

/// Returns the edits by which entries follow their instances to other projects.
fn project_moves(cluster: &Cluster, effects: &JobEffects) -> Vec<Edit> {
    let mut edits = Vec::new();
    for change in effects.edited() {
        let (Some(before), Some(after)) = (&change.before, &change.after) else { continue };
        if before.project != after.project {
            let own = cluster.trash.values().filter(|entry| entry.owner() == Some(before.uuid));
            edits.extend(own.map(|entry| Edit::TrashMove { entry: entry.uuid, project: after.project }));
        }
    }
    edits
}

/// Returns the calls that confirm the kept volumes whose replicas the plan deletes.
fn confirmations(plan: &Plan, cluster: &Cluster, effects: &JobEffects) -> Vec<Call> {
    let is_deleted =
        |replica: &Mirror| plan.cleanups.iter().any(|(call, _)| call.deletes(replica.volume.name));
    let mut calls = Vec::new();
    for before in effects.edited().filter_map(|change| change.before.as_ref()) {
        if lookup::node_online(cluster, &before.primary).is_err() {
            continue;
        }
        for disk in &before.disks {
            if plan.trash.has_volume(&disk.volume) && disk.mirrors.iter().any(is_deleted) {
                calls.push(survivors::confirm(before, disk, (&before.primary, &disk.volume), None));
            }
        }
    }
    calls
}
