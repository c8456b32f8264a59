//! Checks of an instance's parameters: that its guest can start with them, and that it can be recovered.

use crate::{
    model::{Cluster, Instance},
    ops::Refusal,
    params::{BeParams, Firmware, HvParams, Memory, ParamChange, ParamError, ParamValue, Params},
    recovery,
    spec::GuestSpec,
};

/// No Linux boots with less, so the unit was probably forgotten.
const MEMORY_MIB_PLAUSIBLE: u64 = 17;

/// Changes the instance's own hypervisor and backend parameters, and returns warnings about those without effect.
pub(crate) fn change_params(
    cluster: &Cluster,
    instance: &mut Instance,
    hv: &ParamChange<HvParams>,
    be: &ParamChange<BeParams>,
) -> Result<Vec<String>, Refusal> {
    hv.refuse_cluster_only()?;
    be.refuse_cluster_only()?;
    let had_secure_boot = !instance.disks.is_empty() && cluster.hv_of(instance).secure_boot;
    instance.params.hv = instance.params.hv.changed(hv)?;
    // The firmware that Secure Boot implied stays, or the installed system would no longer boot.
    if had_secure_boot && hv.get("firmware").is_none() && cluster.hv_of(instance).firmware == Firmware::Bios {
        instance.params.hv = instance.params.hv.changed(&ParamChange::from_pairs([("firmware", "uefi")])?)?;
    }
    instance.params.be = instance.params.be.changed(be)?;
    // A minmem that was set earlier follows a lower maxmem; one that is set now must not be lowered silently.
    if let Some(minmem) = be.get("minmem").and_then(Memory::parse) {
        let maxmem = cluster.be_of(instance).maxmem;
        if minmem > maxmem {
            let accepted = format!("at most maxmem={}; memory=SIZE sets both", maxmem.show());
            return Err(ParamError::value(BeParams::NAME, "minmem", &minmem.show(), &accepted).into());
        }
    }
    let tiny = be
        .get("maxmem")
        .map(|_| cluster.be_of(instance).memory_mib())
        .filter(|mib| *mib < MEMORY_MIB_PLAUSIBLE);
    let tiny = tiny.map(|mib| format!("{} gets {mib} MiB of memory; for GiB, write {mib}G", instance.name));
    Ok([hv.warnings(), be.warnings(), tiny.into_iter().collect()].concat())
}

/// Refuses an instance whose guest could not be started.
pub(crate) fn check(cluster: &Cluster, instance: &Instance) -> Result<(), Refusal> {
    Ok(GuestSpec::of(cluster, instance).check(cluster.allowed.directories.iter())?)
}

/// Refuses an instance that sets `on_failure=recover` and could not be recovered, unless that was so `before`. One that
/// only inherits the value gets a warning.
pub(crate) fn check_recovery(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
) -> Result<Option<String>, Refusal> {
    let obstacle = |instance: &Instance| {
        let check = || recovery::check_candidates(cluster).and(recovery::check_storage(cluster, instance));
        let why = cluster.wants_recovery(instance).then(check)?.err()?;
        Some((why, instance.params.be.get("on_failure").is_some()))
    };
    let name = &after.name;
    match obstacle(after).filter(|new| before.and_then(obstacle).as_ref() != Some(new)) {
        None => Ok(None),
        Some((why, true)) => Err(Refusal::invalid(format!("{name} cannot have on_failure=recover: {why}"))),
        Some((why, false)) => {
            Ok(Some(format!("{name} inherits on_failure=recover, but cannot be recovered: {why}")))
        }
    }
}
