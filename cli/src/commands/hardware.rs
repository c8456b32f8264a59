//! Translation of an instance's description on the command line into operations, with the shorthands expanded.

use muster_core::{
    devices::{DeviceChange, DeviceRef, DeviceSettings, DiskSettings, NicSettings, parse_indexed},
    disk_template::DiskTemplate,
    names::OsName,
    notes::Notes,
    ops::{
        Change, CloneSource, Hotplug, ImportSource, InstanceAdd, InstanceModify, InstanceReinstall, IpChange,
    },
    params::{BeParams, ParamChange, ParamError, SecretOsParams},
};

use super::{cloud_init, warn_of_conflicts_check};
use crate::{
    args::{
        BeFlag, InstanceChanges, InstanceParameters, NewInstance, Reinstallation, merged, with_shorthand,
    },
    exit::Failure,
    output::note,
};

/// No operating system fits on a smaller disk.
const BARE_DISK_MIB_MIN: u64 = 256;

/// Returns `-B` together with `-m` and `-p`.
pub(super) fn backend(
    flag: &BeFlag,
    memory: Option<u64>,
    vcpus: Option<u32>,
) -> Result<ParamChange<BeParams>, ParamError> {
    let be = with_shorthand(&merged(&flag.be)?, "-m", memory.map(|mib| ("maxmem", mib.to_string())))?;
    with_shorthand(&be, "-p", vcpus.map(|count| ("vcpus", count.to_string())))
}

/// Returns what `-i` and `--network` set on NIC 0.
fn first_nic(given: &InstanceParameters) -> NicSettings {
    NicSettings { ip: given.ip, network: given.network.clone(), ..NicSettings::default() }
}

fn combined(long: &NicSettings, short: &NicSettings) -> Result<NicSettings, ParamError> {
    long.and(short)
        .map_err(|error| ParamError(format!("{error}: -i and --network are short for --net 0:...")))
}

fn new_nics(new: &NewInstance) -> Result<Vec<NicSettings>, ParamError> {
    let mut nics = parse_indexed::<NicSettings>(&new.nics)?;
    let mut short = first_nic(&new.parameters);
    if let Some(first) = nics.first_mut() {
        *first = combined(first, &short)?;
        return Ok(nics);
    }
    // `none` is the default of a new instance, and an import has it in `ImportSource::omitted`.
    short.ip.take_if(|ip| *ip == IpChange::Clear);
    short.network.take_if(|network| *network == Change::Clear);
    Ok(if short == NicSettings::default() { nics } else { vec![short] })
}

fn new_disks(new: &NewInstance) -> Result<Vec<DiskSettings>, ParamError> {
    if !new.disks.is_empty() {
        return parse_indexed(&new.disks);
    }
    // In an import, `--swap-size` alone must not rename the first disk.
    let unless_absent =
        |disk: DiskSettings| if disk.size_mib.is_some() { disk } else { DiskSettings::default() };
    Ok(DiskSettings::from_short_form(new.disk_size.map(|size| size.mib), new.swap_size)
        .into_iter()
        .map(unless_absent)
        .collect())
}

pub(super) fn new_instance(new: NewInstance, os: Option<OsName>) -> Result<InstanceAdd, Failure> {
    warn_of_conflicts_check(new.parameters.conflicts);
    Ok(InstanceAdd {
        disks: new_disks(&new)?,
        nics: new_nics(&new)?,
        hv: merged(&new.parameters.hv.hv)?,
        be: backend(&new.parameters.be, new.parameters.memory, new.parameters.vcpus)?,
        os_params: merged(&new.parameters.os.os_params)?,
        os_params_private: merged(&new.parameters.private.os_parameters_private)?,
        os_params_secret: SecretOsParams::default(),
        cloud_init: cloud_init::change(&new.parameters.seed)?,
        name: new.name,
        notes: Default::default(),
        project: new.project,
        primary: new.node.as_ref().map(|nodes| nodes.primary.clone()),
        secondary: new.node.and_then(|nodes| nodes.secondary),
        placement: new.parameters.placement.into(),
        template: new.disk_template.unwrap_or(DiskTemplate::File),
        pool: new.pool.clone(),
        no_nics: new.no_nics,
        os,
        force_variant: new.parameters.force_variant,
        ignore_ipolicy: new.parameters.ignore_ipolicy,
        no_install: false,
        no_start: new.no_start,
        no_wait_for_sync: new.no_wait_for_sync,
        tags: new.tags.into_iter().collect(),
        source: None,
        clone_of: None,
        uploads: Vec::new(),
        awaits_uploads: false,
    })
}

/// Warns of a first disk whose size was probably meant in GiB.
fn warn_of_missing_unit(new: &NewInstance) {
    let of_list =
        new.disks.iter().filter_map(|disk| disk.strip_prefix("0:")).flat_map(|list| list.split(','));
    let of_list = of_list.filter_map(|pair| pair.strip_prefix("size=")?.parse().ok());
    let mut bare =
        new.disk_size.filter(|size| !size.has_unit).map(|size| size.mib).into_iter().chain(of_list);
    if let Some(mib) = bare.find(|mib| *mib < BARE_DISK_MIB_MIN) {
        note(&format!("warning: disk 0 gets {mib} MiB, because its size has no unit; for GiB, write {mib}G"));
    }
}

/// Builds the operation of `gnt-instance add`, and says whether the cluster's defaults are to complete it.
pub(super) fn add(new: NewInstance, os: Option<OsName>) -> Result<(InstanceAdd, bool), Failure> {
    warn_of_missing_unit(&new);
    let (os, has_template) = (
        os.unwrap_or_else(|| OsName::parse("none").expect("it is a valid name")),
        new.disk_template.is_some(),
    );
    let add = new_instance(new, Some(os))?;
    let is_sized = |index: &usize| {
        add.disks.get(*index).is_some_and(|disk| disk.size_mib.is_some() || disk.volume.adopt.is_some())
    };
    // With a pool and a size, the command was complete before there were such defaults, and keeps its result.
    let is_open = !(has_template || (add.pool.is_some() && is_sized(&0)));
    match (usize::from(is_open)..add.disks.len().max(1)).find(|index| !is_sized(index)) {
        Some(index) if add.template != DiskTemplate::Diskless => {
            let short = if index == 0 { ", or -s (--os-size)" } else { "" };
            Err(Failure::Usage(format!("disk {index} has no size: specify --disk {index}:size=SIZE{short}")))
        }
        Some(_) | None => Ok((add, is_open)),
    }
}

/// Builds the operation of `gnt-backup import`. Values that are not given come from the export.
pub(super) fn import(
    new: NewInstance,
    os: Option<OsName>,
    mut source: ImportSource,
) -> Result<InstanceAdd, Failure> {
    source.omitted.network = new.parameters.network == Some(Change::Clear);
    source.omitted.ip = new.parameters.ip == Some(IpChange::Clear);
    Ok(InstanceAdd { source: Some(source), ..new_instance(new, os)? })
}

/// Builds the operation of `gnt-instance clone`. Values that are not given come from the source.
pub(super) fn clone(new: NewInstance, mut source: CloneSource) -> Result<InstanceAdd, Failure> {
    source.omitted.network = new.parameters.network == Some(Change::Clear);
    source.omitted.ip = new.parameters.ip == Some(IpChange::Clear);
    Ok(InstanceAdd { clone_of: Some(source), ..new_instance(new, None)? })
}

/// Builds the operation of `gnt-instance reinstall`.
pub(super) fn reinstall(given: Reinstallation) -> Result<InstanceReinstall, Failure> {
    Ok(InstanceReinstall {
        os: given.os,
        os_params: merged(&given.public.os_params)?,
        os_params_private: merged(&given.private.os_parameters_private)?,
        os_params_secret: given.secret.params()?,
        cloud_init: cloud_init::change(&given.seed)?,
        force_variant: given.force_variant,
        ..InstanceReinstall::new(given.name)
    })
}

/// Adds the shorthands' settings to the first change of NIC 0, or else as a change of their own.
fn nic_changes(given: &InstanceChanges) -> Result<Vec<DeviceChange<NicSettings>>, ParamError> {
    let (mut changes, short) = (given.nics.clone(), first_nic(&given.parameters));
    if short == NicSettings::default() {
        return Ok(changes);
    }
    let of_first = changes.iter_mut().find_map(|change| match change {
        DeviceChange::Modify { device: DeviceRef::Index(0), settings } => Some(settings),
        DeviceChange::Modify { .. } | DeviceChange::Add { .. } | DeviceChange::Remove { .. } => None,
    });
    match of_first {
        Some(settings) => *settings = combined(settings, &short)?,
        None => changes.push(DeviceChange::Modify { device: DeviceRef::Index(0), settings: short }),
    }
    Ok(changes)
}

/// Chooses when a running guest gets the changes of its devices. The flags concern disks, NICs, memory and vCPUs: a
/// command that changes none of these has the default, so that it still changes a disc at once.
fn hotplug(given: &InstanceChanges, resizes: bool) -> Hotplug {
    let has_devices = resizes || !given.disks.is_empty() || !given.nics.is_empty();
    // What -i and --network change waits for the next start, unless a flag asks for hotplug.
    let has_shorthand = first_nic(&given.parameters) != NicSettings::default();
    let changes_nic = given.nics.iter().any(|change| matches!(change, DeviceChange::Modify { .. }));
    let applies_nic_change = if has_shorthand { given.hotplug_if_possible } else { changes_nic };
    if given.no_hotplug {
        if has_devices { Hotplug::Never } else { Hotplug::AddRemove }
    } else if given.hotplug && (has_devices || has_shorthand) {
        Hotplug::Required
    } else if applies_nic_change {
        Hotplug::IfPossible
    } else {
        Hotplug::AddRemove
    }
}

/// Builds the operations of `gnt-instance modify`, one for each instance.
pub(super) fn modify(given: InstanceChanges) -> Result<Vec<InstanceModify>, Failure> {
    let first = given.names.first().expect("clap requires an instance");
    warn_of_conflicts_check(given.parameters.conflicts);
    // Not in clap, whose error would print the refused control characters.
    let notes = given.notes.as_deref().map(Notes::parse).transpose();
    let be = backend(&given.parameters.be, given.parameters.memory, given.parameters.vcpus)?;
    let change = InstanceModify {
        notes: notes.map_err(|why| Failure::Usage(format!("invalid --notes: {why}")))?,
        nics: nic_changes(&given)?,
        hotplug: hotplug(&given, be.get("maxmem").or(be.get("vcpus")).is_some()),
        runtime_memory_mib: given.runtime_memory,
        hv: merged(&given.parameters.hv.hv)?,
        be,
        os_params: merged(&given.parameters.os.os_params)?,
        os_params_private: merged(&given.parameters.private.os_parameters_private)?,
        cloud_init: cloud_init::change(&given.parameters.seed)?,
        disks: given.disks,
        project: given.project,
        os: given.os,
        force_variant: given.parameters.force_variant,
        ignore_ipolicy: given.parameters.ignore_ipolicy,
        template: given.disk_template,
        pool: given.pool.clone(),
        secondary: given.node,
        placement: given.parameters.placement.into(),
        no_wait_for_sync: given.no_wait_for_sync,
        offline: (given.offline || given.online).then_some(given.offline),
        ..InstanceModify::new(first.clone())
    };
    // In `--disk remove 1 web1`, the 1 is not an instance, and the last disk is not the one to remove.
    if given.names.len() > 1 && !(change.disks.is_empty() && change.nics.is_empty()) {
        let names = super::texts(given.names).join(", ");
        return Err(Failure::Usage(format!(
            "a change of disks or NICs takes one instance, not several: {names}"
        )));
    }
    Ok(given.names.into_iter().map(|instance| InstanceModify { instance, ..change.clone() }).collect())
}
