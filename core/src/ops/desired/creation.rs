//! The creation of a described instance, with the defaults of `gnt-instance add` without a template.

use super::description::InstanceDescription;
use crate::{
    devices::DiskSettings,
    disk_template::DiskTemplate,
    model::Cluster,
    ops::{CheckInput, InstanceAdd, InstanceApply, Refusal},
    params::ParamChange,
};

pub(super) fn operation(op: &InstanceApply, given: CheckInput<'_>) -> Result<InstanceAdd, Refusal> {
    let (cluster, wanted) = (given.cluster, op.description.clone());
    let template = wanted.template.unwrap_or_else(|| default_template(cluster, &wanted));
    let image = wanted.os.as_ref().and_then(|os| cluster.images.get(os));
    let [memory_mib, vcpus, disk_mib] = cluster.defaults.ipolicy.suggested_sizes(
        |name| cluster.defaults.be.get(name)?.parse().ok(),
        image.map_or(0, |image| image.content.disk_mib_min()),
    );
    let sizes = [("maxmem", memory_mib.to_string()), ("vcpus", vcpus.to_string())];
    let sizes =
        ParamChange::from_pairs(sizes.iter().filter(|(name, _)| wanted.be.get(name).is_none()).cloned())?;
    let own_project = given.context.project.as_ref().filter(|_| given.context.is_confined);
    Ok(InstanceAdd {
        primary: wanted.node,
        disks: wanted
            .disks
            .unwrap_or_else(|| Vec::from_iter(template.has_disks().then(|| DiskSettings::sized(disk_mib)))),
        no_nics: wanted.nics.as_ref().is_some_and(Vec::is_empty),
        nics: wanted.nics.unwrap_or_default(),
        os: wanted.os,
        hv: wanted.hv,
        be: wanted.be.and(&sizes)?,
        os_params: wanted.os_params,
        cloud_init: wanted.cloud_init,
        no_start: wanted.running == Some(false),
        tags: wanted.tags.unwrap_or_default(),
        notes: wanted.notes.unwrap_or_default(),
        project: own_project.map(|it| it.name.clone()).or(wanted.project),
        ..InstanceAdd::new(op.name.clone(), template, disk_mib)
    })
}

fn default_template(cluster: &Cluster, wanted: &InstanceDescription) -> DiskTemplate {
    if wanted.disks.as_ref().is_some_and(Vec::is_empty) {
        return DiskTemplate::Diskless;
    }
    if let Some(pool) =
        wanted.disks.iter().flatten().find_map(|disk| cluster.pools.get(disk.volume.pool.as_ref()?))
    {
        return pool.kind.template;
    }
    let available = Vec::from_iter(cluster.pools.templates().map(|it| it.ganeti_name().to_owned()));
    cluster
        .defaults
        .ipolicy
        .suggested_template(&available, cluster.nodes.len().try_into().unwrap_or(u32::MAX))
}
