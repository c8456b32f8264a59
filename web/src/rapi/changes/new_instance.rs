//! The request that creates an instance.

use http::StatusCode;
use muster_core::{
    devices::{DISKS_MAX, DiskSettings, NICS_MAX},
    disk_template::DiskTemplate,
    params::{BeParams, HvParams, OsParams, Params as _, PrivateOsParams},
};
use muster_proto::{
    convert::params::{policy, resolved},
    v1::{self, ClusterInfo, InstanceAdd, NodeInfo, operation::Operation},
};

use super::{instances::SHUTDOWN_TIMEOUT_S, placement, settings};
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, groups, nodes, params::Params},
};

pub(super) async fn add(ask: &ApiRequest, params: &mut Params) -> Result<Operation, Refusal> {
    let cluster = cluster::get(ask).await?;
    let wanted = parse(params, &cluster)?;
    let group = match params.text("group_name")? {
        Some(name) => Some(group_named(ask, &name).await?),
        None => None,
    };
    if let Some(group) = group.as_ref().filter(|_| !wanted.primary.is_empty()) {
        let primary = nodes::one(ask, &wanted.primary).await?;
        if primary.group != *group {
            let (node, other) = (primary.name, primary.group);
            return Err(Refusal::bad(format!("group_name is {group:?}; pnode {node} is in group {other}")));
        }
    }
    let placement = placement::take(params)?.map(|options| v1::PlacementOptions { group, ..options });
    if wanted.primary.is_empty() {
        if placement.is_none() {
            return Err(Refusal::bad("pnode is missing: specify a node, or an iallocator to choose one"));
        }
        check_free_memory(ask, &cluster, &wanted).await?;
    }
    Ok(Operation::InstanceAdd(InstanceAdd { placement, ..wanted }))
}

async fn group_named(ask: &ApiRequest, name: &str) -> Result<String, Refusal> {
    match groups::list(ask, &[name]).await {
        Err(refusal) if refusal.status != StatusCode::NOT_FOUND => Err(refusal),
        found => found
            .ok()
            .and_then(|mut groups| Some(groups.pop()?.name))
            .ok_or_else(|| Refusal::bad(format!("group_name is {name:?}; there is no such group"))),
    }
}

fn parse(params: &mut Params, cluster: &ClusterInfo) -> Result<InstanceAdd, Refusal> {
    take_unsupported(params, cluster)?;
    params.alias("name", "instance_name");
    params.alias("os", "os_type");
    let name = params.required_text("name")?;
    let templates = "it must be one of diskless, drbd, ext, file, plain, rbd, sharedfile";
    let template = params.parsed("disk_template", templates, |name| DiskTemplate::parse(name.as_str()?))?;
    let template = template.unwrap_or(DiskTemplate::File);
    // Clients send disks with the template diskless too, and Ganeti creates none.
    let disks = Some(disks(params)?).filter(|_| template.has_disks()).unwrap_or_default();
    let nics = nics(params, cluster)?;
    let (os, no_install) = (params.text("os")?, params.is_on("no_install")?);
    Ok(InstanceAdd {
        name,
        os: os.or_else(|| no_install.then(|| "none".to_owned())).ok_or_else(|| params.missing("os"))?,
        primary: params.text("pnode")?.unwrap_or_default(),
        secondary: params.text("snode")?,
        disk_template: template.as_str().to_owned(),
        disks: disks.iter().map(settings::to_wire).collect(),
        no_nics: nics.as_ref().is_some_and(Vec::is_empty),
        nics: nics.unwrap_or_default(),
        hv_params: settings::take::<HvParams>(params, "hvparams")?,
        be_params: settings::take::<BeParams>(params, "beparams")?,
        os_params: settings::take::<OsParams>(params, "osparams")?,
        os_params_private: settings::take::<PrivateOsParams>(params, "osparams_private")?,
        os_params_secret: settings::take::<PrivateOsParams>(params, "osparams_secret")?,
        force_variant: params.is_on("force_variant")?,
        ignore_ipolicy: params.is_on("ignore_ipolicy")?,
        tags: params.texts("tags")?.unwrap_or_default(),
        no_install,
        no_start: params.flag("start")? == Some(false) || no_install,
        no_wait_for_sync: params.flag("wait_for_sync")? == Some(false),
        ..InstanceAdd::default()
    })
}

fn take_unsupported(params: &mut Params, cluster: &ClusterInfo) -> Result<(), Refusal> {
    const IMPORT: &str = "the remote API cannot import instances: use gnt-backup import";
    const RESERVE: &str = "instances cannot be reserved";
    settings::take_unsupported(params)?;
    // Muster neither resolves nor pings names, its node locks are shared, and `identify_defaults` concerns imports.
    params.without_effect(&["name_check", "ip_check", "opportunistic_locking", "identify_defaults"])?;
    params.only_number("__version__", 1, "only version 1 of this request is supported")?;
    params.only_text("mode", &["create"], IMPORT)?;
    params.only_text("compress", &["none"], IMPORT)?;
    params.only_number("source_shutdown_timeout", SHUTDOWN_TIMEOUT_S.into(), IMPORT)?;
    params.only_flag("forthcoming", false, RESERVE)?;
    params.only_flag("commit", false, RESERVE)?;
    let hypervisor = cluster::hypervisor(cluster);
    let why = format!("the cluster's hypervisor is {hypervisor}");
    params.only_text("hypervisor", &[hypervisor, &cluster.hypervisor, "auto"], &why).map(drop)
}

/// Takes a list of devices.
fn devices(params: &mut Params, key: &str, count_max: usize) -> Result<Option<Vec<Params>>, Refusal> {
    match params.objects(key)? {
        Some(all) if all.len() > count_max => {
            Err(Refusal::bad(format!("{key} has {} entries; the limit is {count_max}", all.len())))
        }
        all => Ok(all),
    }
}

fn disks(params: &mut Params) -> Result<Vec<DiskSettings>, Refusal> {
    let mut disks = Vec::new();
    for members in devices(params, "disks", DISKS_MAX)?.unwrap_or_default() {
        let missing = members.missing("size");
        disks.push(
            Some(settings::disk(members)?)
                .filter(|disk| disk.size_mib.is_some() || disk.volume.adopt.is_some())
                .ok_or(missing)?,
        );
    }
    // Earlier releases named the two disks that they allowed, and hook scripts see the names.
    if disks.len() <= 2 && disks.iter().all(|disk| disk.name.is_none()) {
        let size = |index: usize| disks.get(index).and_then(|disk| disk.size_mib);
        for (short, disk) in DiskSettings::from_short_form(size(0), size(1)).into_iter().zip(&mut disks) {
            *disk = DiskSettings { volume: disk.volume.clone(), ..short };
        }
    }
    Ok(disks)
}

fn nics(params: &mut Params, cluster: &ClusterInfo) -> Result<Option<Vec<v1::DeviceSettings>>, Refusal> {
    let nic = |members| settings::nic(members, cluster).map(|nic| settings::to_wire(&nic));
    devices(params, "nics", NICS_MAX)?.map(|all| all.into_iter().map(nic).collect()).transpose()
}

/// Refuses an instance for which no node has memory free. Where capacity is not enforced, its job would only warn.
async fn check_free_memory(
    ask: &ApiRequest,
    cluster: &ClusterInfo,
    wanted: &InstanceAdd,
) -> Result<(), Refusal> {
    if policy(&cluster.ipolicy).enforces_capacity() {
        return Ok(());
    }
    let mut be: BeParams = resolved(&cluster.be_params);
    wanted.be_params.iter().for_each(|(name, value)| be.set(name, value));
    let (name, memory_mib) = (&wanted.name, be.memory_mib());
    let fits = |node: &NodeInfo| node.state.as_ref().is_some_and(|state| state.memory_free_mib >= memory_mib);
    if nodes::list(ask, &[]).await?.iter().any(fits) {
        return Ok(());
    }
    let explain =
        format!("iallocator cannot place {name}: too few nodes have {memory_mib} MiB of free memory");
    Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, explain))
}
