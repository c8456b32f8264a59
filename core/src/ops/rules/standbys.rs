//! The rules for standby instances: only an update changes one, and nothing reads its disks before they are whole.

use std::collections::BTreeMap;

use crate::{
    model::{Cluster, Disk, Instance},
    ops::{
        DataKind, DataLocation, EffectKind, InstanceChange, JobEffects, Plan, Refusal, Step, StepKind,
        common::{lookup, standbys},
    },
};

/// Whether a job leaves a standby instance as it is, apart from its place, its snapshots and its notes.
fn keeps(before: &Instance, after: &Instance) -> bool {
    let unplaced =
        |disk: &Disk| (disk.id, disk.name.clone(), disk.size_mib, disk.params.clone(), disk.mirrors.len());
    let moved = Instance {
        primary: after.primary.clone(),
        template: after.template,
        disks: after.disks.clone(),
        generation: after.generation,
        snapshots: after.snapshots.clone(),
        notes: after.notes.clone(),
        serial: after.serial,
        modified_ms: after.modified_ms,
        // A reconciliation may have found its guest running.
        up: before.up && after.up,
        ..before.clone()
    };
    moved == *after && before.disks.iter().map(unplaced).eq(after.disks.iter().map(unplaced))
}

fn overwrites(effects: &JobEffects, change: &InstanceChange) -> bool {
    let uuid = change.latest().uuid;
    let is_own = |data: &DataLocation| data.kind == DataKind::Disk && data.instance_uuid == Some(uuid);
    effects.on(change, EffectKind::DestroyData).flat_map(|it| &it.source).any(is_own)
        || effects.on(change, EffectKind::CopyData).flat_map(|it| &it.destination).any(is_own)
}

/// Refuses a job that starts or changes a standby instance.
pub(super) fn check(effects: &JobEffects) -> Result<(), Refusal> {
    let others = effects.list.iter().filter_map(|effect| effect.instance.as_deref());
    for change in effects.edited().chain(others) {
        let (Some(before), Some(after)) = (&change.before, &change.after) else { continue };
        let Some(standby) = &before.standby else { continue };
        if !keeps(before, after) || overwrites(effects, change) {
            let name = &before.name;
            return Err(Refusal::wrong_state(format!(
                "{name} is a standby instance, which only follows remote {}: first run gnt-backup promote {name}",
                standby.remote
            )));
        }
    }
    Ok(())
}

/// Has the node complete an interrupted update before a job copies or moves the disks.
pub(super) fn add_steps(plan: &mut Plan, cluster: &Cluster, effects: &JobEffects) {
    let mut used = BTreeMap::new();
    for effect in &effects.list {
        let instance = match &effect.source {
            Some(data) if effect.kind == EffectKind::CopyData && data.kind == DataKind::Disk => {
                data.instance.as_ref().and_then(|name| cluster.instances.get(name))
            }
            _ if effect.kind == EffectKind::Move => {
                effect.instance.as_ref().and_then(|it| it.before.as_ref())
            }
            Some(_) | None => None,
        };
        used.extend(instance.filter(|it| it.standby.is_some()).map(|it| (it.uuid, it)));
    }

    for before in used.into_values() {
        if lookup::node_online(cluster, &before.primary).is_ok() {
            plan.steps.insert(0, Step { call: standbys::settle(before), kind: StepKind::Harmless });
        } else if before.standby.as_ref().is_some_and(|it| !it.is_applied) {
            plan.warnings.push(format!(
                "the rest of an interrupted update of {} stays on {}: remove the standby instance, and create it again",
                before.name, before.primary
            ));
        }
        let leaves = |after: &Instance| after.uuid == before.uuid && after.generation != before.generation;
        if plan.claims().any(leaves) {
            plan.cleanups.push((standbys::forget(before), false));
        }
    }
}
