//! The request that modifies an instance.

use muster_core::{
    disk_template::DiskTemplate,
    names::NodeName,
    ops::Hotplug,
    params::{BeParams, HvParams, OsParams, PrivateOsParams},
};
use muster_proto::v1::{InstanceModify, operation::Operation};

use super::{placement, settings};
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, instances, params::Params},
};

/// Reads the two flags. As in Ganeti, either turns hotplug on, and `hotplug` is the stricter one.
fn hotplug(params: &mut Params) -> Result<Hotplug, Refusal> {
    Ok(match (params.flag("hotplug")?, params.is_on("hotplug_if_possible")?) {
        (Some(true), _) => Hotplug::Required,
        (_, true) => Hotplug::IfPossible,
        (Some(false), false) => Hotplug::Never,
        (None, false) => Hotplug::AddRemove,
    })
}

pub(super) async fn modify(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // A job that this one depends on may still have to create it.
    let present = instances::find(ask, name).await?.unwrap_or_default();
    let cluster = cluster::get(ask).await?;
    params.alias("beparams", "custom_beparams");
    params.alias("hvparams", "custom_hvparams");
    settings::take_unsupported(params)?;
    // It overrides checks that Muster does not make.
    params.without_effect(&["force"])?;
    let hotplug = hotplug(params)?;
    params.parsed("pnode", "migrate or fail over the instance to change its node", |wanted| {
        NodeName::parse(wanted.as_str()?).ok().filter(|wanted| wanted.as_str() == present.primary)
    })?;
    let convertible = "it must be one of drbd, ext, file, plain, rbd, sharedfile";
    let template = params
        .parsed("disk_template", convertible, |name| match name.as_str()? {
            // Clients send back values that they have read, also `mixed`.
            name if name == present.disk_template => Some(None),
            name => DiskTemplate::parse(name).map(Some),
        })?
        .flatten();
    let mut change = InstanceModify {
        instance: name.to_owned(),
        disks: settings::take_changes(params, "disks", settings::disk)?,
        nics: settings::take_changes(params, "nics", |nic| settings::nic(nic, &cluster))?,
        os: params.text("os_name")?.filter(|os| *os != present.os),
        project: params.text("project")?.filter(|project| *project != present.project),
        hv_params: settings::take::<HvParams>(params, "hvparams")?,
        be_params: settings::take::<BeParams>(params, "beparams")?,
        os_params: settings::take::<OsParams>(params, "osparams")?,
        os_params_private: settings::take::<PrivateOsParams>(params, "osparams_private")?,
        runtime_memory_mib: params.number("runtime_mem", 1..=muster_core::amounts::MEMORY_MIB_MAX)?,
        force_variant: params.is_on("force_variant")?,
        ignore_ipolicy: params.is_on("ignore_ipolicy")?,
        disk_template: template.map(|template| template.as_str().to_owned()),
        secondary: params.text("remote_node")?,
        placement: placement::take(params)?,
        no_wait_for_sync: params.flag("wait_for_sync")? == Some(false)
            && template == Some(DiskTemplate::Mirror),
        offline: params.flag("offline")?.filter(|offline| *offline || !present.admin_up),
        ..InstanceModify::default()
    };
    // Like the flags of `gnt-instance modify`, it does not concern the change of a disc alone.
    if !change.disks.is_empty() || !change.nics.is_empty() || !change.be_params.is_empty() {
        hotplug.as_str().clone_into(&mut change.hotplug);
    }
    Ok(Operation::InstanceModify(change))
}
