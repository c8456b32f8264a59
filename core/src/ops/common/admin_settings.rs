//! The parameters of an instance that a project's member may not set, and therefore may not change in any other way.

use crate::{
    model::Instance,
    ops::Refusal,
    params::{HvParams, Overrides, ParamSet},
};

fn is_for_teams<T: ParamSet>(name: &str) -> bool {
    T::def(name).is_some_and(|def| def.is_for_teams)
}

/// Returns `after` with the reserved parameters of `before`.
fn with_reserved<T: ParamSet>(before: &Overrides<T>, after: &Overrides<T>) -> Overrides<T> {
    after.without(|name| !is_for_teams::<T>(name)).under(&before.without(is_for_teams::<T>))
}

/// Gives an instance the reserved parameters that it had `before`.
pub(crate) fn keep(before: &Instance, after: &mut Instance) {
    let params = &mut after.params;
    params.hv = with_reserved(&before.params.hv, &params.hv);
    // A member may name an uploaded image, but no file of the node.
    for drive in HvParams::CDROMS {
        if params
            .hv
            .get(drive)
            .into_iter()
            .chain(before.params.hv.get(drive))
            .any(|image| image.starts_with('/'))
        {
            params.hv = params
                .hv
                .without(|name| name == drive)
                .under(&before.params.hv.without(|name| name != drive));
        }
    }
    params.be = with_reserved(&before.params.be, &params.be);
    (params.os, params.os_private) = (before.params.os.clone(), before.params.os_private.clone());
    for disk in &mut after.disks {
        if let Some(old) = before.disks.iter().find(|old| old.id == disk.id) {
            disk.params = with_reserved(&old.params, &disk.params);
        }
    }
    for nic in &mut after.nics {
        // A NIC in a network has no link of its own.
        if let Some(old) = before.nics.iter().find(|old| (old.id, old.network) == (nic.id, nic.network)) {
            nic.params = with_reserved(&old.params, &nic.params);
        }
    }
}

fn check_set<T: ParamSet>(before: &Overrides<T>, after: &Overrides<T>) -> Result<(), Refusal> {
    let mut names = before.iter().chain(after.iter()).map(|(name, _)| name);
    match names.find(|name| !is_for_teams::<T>(name) && before.get(name) != after.get(name)) {
        Some(name) => Err(Refusal::policy_violation(format!(
            "it would change the {} parameter {name}, which requires the role operator on the whole cluster",
            T::KIND
        ))),
        None => Ok(()),
    }
}

/// Refuses a member's job that changes a reserved parameter. NICs have their own rules.
pub(crate) fn check(before: &Instance, after: &Instance) -> Result<(), Refusal> {
    check_set(&before.params.hv, &after.params.hv)?;
    check_set(&before.params.be, &after.params.be)?;
    for disk in &after.disks {
        if let Some(old) = before.disks.iter().find(|old| old.id == disk.id) {
            check_set(&old.params, &disk.params)?;
        }
    }
    Ok(())
}
