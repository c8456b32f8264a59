//! The request that changes the cluster's defaults for parameters, and its instance policy.

use muster_core::params::{
    BeParams, DiskParams, HvParams, NicParams, OsParams, ParamSet, PrivateOsParams, syntax,
};
use muster_proto::v1::{self, ClusterModify, DefaultsChange, OsModify, operation::Operation};
use serde_json::Value;

use super::{
    Change,
    settings::{Texts, parameters},
};
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, params::Params, policy},
};

/// Validates parameters, and returns those that differ from `present`: clients send back what they have read.
fn changed<T: ParamSet>(members: Params, present: &[v1::Parameter]) -> Result<Texts, Refusal> {
    let is_new = |(name, value): &(String, String)| {
        let set = present.iter().find(|present| present.name == *name).map(|present| present.value.as_str());
        // Parameters without an effect are listed only where they are set.
        let built_in = || T::def(name).filter(|_| !present.is_empty()).map(|def| def.default);
        set.or_else(built_in) != Some(value)
    };
    Ok(parameters::<T>(members)?.to_map().into_iter().filter(is_new).collect())
}

/// Takes an object of objects, and returns the inner ones with their names.
fn sections(params: &mut Params, key: &str) -> Result<Vec<(String, Params)>, Refusal> {
    let outer = params.parsed(key, "it must be an object", |value| value.as_object().cloned())?;
    let inner = |(name, members): (String, Value)| {
        Ok((name.clone(), Params::nested(&format!("{key}.{name}"), &members)?))
    };
    outer.unwrap_or_default().into_iter().map(inner).collect()
}

/// Takes `{HYPERVISOR: {...}}`.
fn hypervisor(params: &mut Params, key: &str, present: &[v1::Parameter]) -> Result<Texts, Refusal> {
    let mut all = Texts::new();
    for (name, members) in sections(params, key)? {
        syntax::check_hypervisor(&name).map_err(|why| Refusal::bad(format!("{key}.{name}: {why}")))?;
        all.extend(changed::<HvParams>(members, present)?);
    }
    Ok(all)
}

/// Takes parameters that Ganeti reports within `default`, and accepts without it.
fn flat<T: ParamSet>(params: &mut Params, key: &str, present: &[v1::Parameter]) -> Result<Texts, Refusal> {
    let mut members = params.object(key)?;
    let mut all = changed::<T>(members.object("default")?, present)?;
    all.extend(changed::<T>(members, present)?);
    Ok(all)
}

/// Takes `os_hvp`, `osparams` and `osparams_private_cluster`, and returns an operation for each OS that they change.
fn oses(params: &mut Params, present: &[v1::OsDefaults]) -> Result<Vec<Operation>, Refusal> {
    let mut changes = Vec::new();
    let by_os = params.parsed("os_hvp", "it must be an object", |value| value.as_object().cloned())?;
    for (os, of_os) in by_os.unwrap_or_default() {
        let key = format!("os_hvp.{os}");
        let mut nested = Params::new(&[], &Value::Object([(key.clone(), of_os)].into_iter().collect()));
        changes.push(OsModify { hv_params: hypervisor(&mut nested, &key, &[])?, os, ..OsModify::default() });
    }
    for (os, members) in sections(params, "osparams")? {
        changes.push(OsModify { os_params: changed::<OsParams>(members, &[])?, os, ..OsModify::default() });
    }
    for (os, members) in sections(params, "osparams_private_cluster")? {
        let os_params_private = changed::<PrivateOsParams>(members, &[])?;
        // The definition verifies both kinds together.
        match changes.iter_mut().rfind(|change| change.os == os) {
            Some(change) => change.os_params_private = os_params_private,
            None => changes.push(OsModify { os_params_private, os, ..OsModify::default() }),
        }
    }
    for change in &mut changes {
        if let Some(present) = present.iter().find(|present| present.os == change.os) {
            change.hv_params.retain(|name, value| present.hv_params.get(name) != Some(value));
            change.os_params.retain(|name, value| present.os_params.get(name) != Some(value));
        }
    }
    changes.retain(|change| *change != OsModify { os: change.os.clone(), ..OsModify::default() });
    Ok(changes.into_iter().map(Operation::OsModify).collect())
}

/// Changes defaults and the policy. Everything else must have its present value.
pub(super) async fn modify(ask: &ApiRequest, params: &mut Params) -> Result<Change, Refusal> {
    params.without_effect(&["force"])?;
    let (cluster, info) = (cluster::get(ask).await?, cluster::info(ask).await?);
    let mut defaults = DefaultsChange {
        hv_params: hypervisor(params, "hvparams", &cluster.hv_params)?,
        be_params: flat::<BeParams>(params, "beparams", &cluster.be_params)?,
        nic_params: flat::<NicParams>(params, "nicparams", &cluster.nic_params)?,
        ipolicy: policy::take_change(params, &info["ipolicy"])?,
        ..DefaultsChange::default()
    };
    for (_template, members) in sections(params, "diskparams")? {
        defaults.disk_params.extend(changed::<DiskParams>(members, &cluster.disk_params)?);
    }
    let mut jobs = oses(params, &cluster.os_defaults)?;
    params.only_unchanged(&info)?;
    if defaults != DefaultsChange::default() {
        let change = ClusterModify { defaults: Some(defaults), ..ClusterModify::default() };
        jobs.insert(0, Operation::ClusterModify(change));
    }
    Ok(if jobs.is_empty() { Change::None } else { Change::Sequence(jobs) })
}
