//! Delete protection: the backend parameter `protected`.

use crate::{
    model::{Cluster, Instance},
    ops::{DataKind, EffectKind, JobEffect, JobEffects, Refusal},
};

/// Refuses to delete a protected instance or the contents of its disks, even in the job that lifts the protection.
pub(crate) fn check(cluster: &Cluster, effects: &JobEffects) -> Result<(), Refusal> {
    for effect in effects.list.iter().filter(|effect| is_deletion(effect)) {
        // A standby instance has no data of its own. It keeps the parameter for the time after its promotion.
        if let Some(before) = effect.instance.as_ref().and_then(|it| it.before.as_ref())
            && before.standby.is_none()
        {
            refuse_protected(cluster, before)?;
        }
    }
    Ok(())
}

/// Snapshots and backups are not protected, and neither are the writes that an emergency failover gives up.
fn is_deletion(effect: &JobEffect) -> bool {
    // An instance with disks that is removed without them has only gone elsewhere, such as back to Ganeti.
    let is_diskless = effect.instance.as_ref().is_some_and(|it| it.latest().disks.is_empty());
    let is_disk = effect.source.as_ref().is_some_and(|data| data.kind == DataKind::Disk);
    (effect.kind == EffectKind::Remove && is_diskless) || (effect.kind == EffectKind::DestroyData && is_disk)
}

pub(crate) fn refuse_protected(cluster: &Cluster, before: &Instance) -> Result<(), Refusal> {
    if cluster.be_of(before).protected {
        return Err(Refusal::protected(format!(
            "it is protected: first run gnt-instance modify -B protected=false {}",
            before.name
        )));
    }
    Ok(())
}
