//! Ganeti's description of a new instance.

use muster_core::{
    devices::{DISKS_MAX, DiskSettings, NICS_MAX},
    disk_template::DiskTemplate,
    names::{AllocatorName, GroupName, InstanceName, NodeName, OsName, ProjectName},
    params::{BeParams, HvParams, OsParams, PrivateOsParams},
    tags::Tag,
};
use muster_proto::{
    convert::params::policy,
    v1::{self, ClusterInfo, InstanceAdd},
};

use super::{SHUTDOWN_TIMEOUT_S, params::Params, settings};
use crate::{Error, fields};

/// Takes `iallocator`.
pub fn allocator(params: &mut Params) -> Result<Option<AllocatorName>, Error> {
    params.parsed("iallocator", "it must be the name of an allocator, such as hail", |name| {
        AllocatorName::parse(name.as_str()?).ok()
    })
}

/// Takes the list `instances`. Each is placed with `options`, unless it names an allocator or a group of its own.
pub fn parse_batch(
    params: &mut Params,
    cluster: &ClusterInfo,
    options: &v1::PlacementOptions,
) -> Result<v1::InstanceMultiAlloc, Error> {
    let mut instances = Vec::new();
    for mut members in params.objects("instances")?.ok_or_else(|| params.missing("instances"))? {
        let add = parse(&mut members, cluster)?;
        let placement = v1::PlacementOptions {
            allocator: allocator(&mut members)?.map(String::from).or_else(|| options.allocator.clone()),
            group: members.checked_text("group_name", GroupName::parse)?.or_else(|| options.group.clone()),
            ..options.clone()
        };
        members.finish()?;
        instances.push(InstanceAdd { placement: Some(placement), ..add });
    }
    Ok(v1::InstanceMultiAlloc { instances })
}

/// Takes the parameters of an instance, apart from those of its placement.
pub fn parse(params: &mut Params, cluster: &ClusterInfo) -> Result<InstanceAdd, Error> {
    take_unsupported(params, cluster)?;
    params.alias("name", "instance_name");
    params.alias("os", "os_type");
    let name = params.checked_text("name", InstanceName::parse)?.ok_or_else(|| params.missing("name"))?;
    let templates = "it must be one of diskless, drbd, ext, file, plain, rbd, sharedfile";
    let template = params.parsed("disk_template", templates, |name| DiskTemplate::parse(name.as_str()?))?;
    let template = template.unwrap_or_else(|| policy(&cluster.ipolicy).default_template());
    // Clients send disks with the template diskless too, and Ganeti creates none.
    let disks = disks(params)?;
    let disks = if template.has_disks() { disks } else { Vec::new() };
    let nics = nics(params, cluster)?;
    let (os, no_install) = (params.checked_text("os", OsName::parse)?, params.is_on("no_install")?);
    Ok(InstanceAdd {
        name,
        project: params.checked_text("project", ProjectName::parse)?,
        os: os.or_else(|| no_install.then(|| "none".to_owned())).ok_or_else(|| params.missing("os"))?,
        primary: params.checked_text("pnode", NodeName::parse)?.unwrap_or_default(),
        secondary: params.checked_text("snode", NodeName::parse)?,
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
        tags: params.checked_texts("tags", Tag::parse)?.unwrap_or_default(),
        no_install,
        no_start: params.flag("start")? == Some(false) || no_install,
        no_wait_for_sync: params.flag("wait_for_sync")? == Some(false),
        ..InstanceAdd::default()
    })
}

fn take_unsupported(params: &mut Params, cluster: &ClusterInfo) -> Result<(), Error> {
    const IMPORT: &str = "this request cannot import instances: use gnt-backup import";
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
    let hypervisor = fields::hypervisor(&cluster.hypervisor);
    let why = format!("the cluster's hypervisor is {hypervisor}");
    params.only_text("hypervisor", &[hypervisor, &cluster.hypervisor, "auto"], &why).map(drop)
}

/// Takes a list of devices.
fn devices(params: &mut Params, key: &str, count_max: usize) -> Result<Option<Vec<Params>>, Error> {
    match params.objects(key)? {
        Some(all) if all.len() > count_max => {
            Err(Error::Usage(format!("{key} has {} entries; the limit is {count_max}", all.len())))
        }
        all => Ok(all),
    }
}

fn disks(params: &mut Params) -> Result<Vec<DiskSettings>, Error> {
    let mut disks = Vec::new();
    for members in devices(params, "disks", DISKS_MAX)?.unwrap_or_default() {
        let missing = members.missing("size");
        disks.push(
            Some(settings::disk(members)?)
                .filter(|disk| disk.size_mib.is_some() || disk.volume.adopt.is_some())
                .ok_or(missing)?,
        );
    }
    // One or two unnamed disks get the names `sda` and `sdb`, as with the short flags of `gnt-instance add`.
    if disks.len() <= 2 && disks.iter().all(|disk| disk.name.is_none()) {
        let size = |index: usize| disks.get(index).and_then(|disk| disk.size_mib);
        for (short, disk) in DiskSettings::from_short_form(size(0), size(1)).into_iter().zip(&mut disks) {
            *disk = DiskSettings { volume: disk.volume.clone(), ..short };
        }
    }
    Ok(disks)
}

fn nics(params: &mut Params, cluster: &ClusterInfo) -> Result<Option<Vec<v1::DeviceSettings>>, Error> {
    let nic = |members| settings::nic(members, cluster).map(|nic| settings::to_wire(&nic));
    devices(params, "nics", NICS_MAX)?.map(|all| all.into_iter().map(nic).collect()).transpose()
}
