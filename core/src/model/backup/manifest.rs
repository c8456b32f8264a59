//! The manifest of an export, in JSON. Version 3 adds a sequence number and the disks' UUIDs and pools to version 1, that of a
//! plain export, and to version 2, that of a generation.
//!
//! An import from a path takes its configuration from here, so [`parse`] trusts nothing. `docs/reference/backup-format.md` has the keys.

use std::{collections::BTreeSet, error::Error, net::IpAddr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::BACKUP_DISK_MIB_MAX;
use crate::{
    cloud_init::{CloudInit, SSH_KEYS_MAX, UserData},
    devices::{BUS_SLOT_FIRST, DISKS_MAX, DeviceName, Mac, NICS_MAX, Slot},
    model::{Export, ExportedDisk, ExportedNic, Instance, InstanceParams, backup::Generation},
    names::{InstanceName, NetworkName, NodeName, OsName},
    params::{BeParams, DiskParams, GroupNames, HvParams, NicParams, Overrides, ParamChange, resolve},
    storage::PoolName,
    tags::Tags,
    text::visible_line,
};

/// The longest manifest: a message has 4 MiB.
pub const BYTES_MAX: usize = 1024 * 1024;
const PLAIN: u32 = 1;
const GENERATION: u32 = 2;
pub const VERSION: u32 = 3;
const ERROR_CHARS_MAX: usize = 400;

/// The manifest's keys, in order. Releases before 0.2.0 wrote none of the optional ones.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    version: u32,
    export: Uuid,
    instance: InstanceName,
    instance_uuid: Uuid,
    disk_template: String,
    memory_mib: u64,
    vcpus: u32,
    os: OsName,
    /// These three repeat NIC 0 for other programs.
    mac: Option<Mac>,
    ip: Option<IpAddr>,
    network: Option<NetworkName>,
    #[serde(default)]
    tags: Tags,
    created_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    did_shutdown: bool,
    disks: Vec<DiskEntry>,
    nics: Option<Vec<NicEntry>>,
    /// In a plain export, without the values of private OS parameters.
    parameters: Option<InstanceParams>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    os_is_image: bool,
    /// In a plain export, without the user data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cloud_init: Option<Box<CloudInit>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generation: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hardware: Option<Overrides<HvParams>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DiskEntry {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    uuid: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    serial: Option<Uuid>,
    /// The disk's name, or its index.
    name: String,
    image: String,
    size_mib: u64,
    slot: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pool: Option<PoolName>,
    #[serde(default)]
    parameters: Overrides<DiskParams>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NicEntry {
    name: Option<DeviceName>,
    mac: Mac,
    ip: Option<IpAddr>,
    network: Option<NetworkName>,
    slot: String,
    parameters: Overrides<NicParams>,
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    network_security_groups: GroupNames,
}

fn version_of(sequence: Option<u64>, generation: Option<u32>) -> u32 {
    match (sequence, generation) {
        (Some(_), _) => VERSION,
        (None, Some(_)) => GENERATION,
        (None, None) => PLAIN,
    }
}

/// Writes the manifest of an instance's export.
pub fn write(export: &Export, instance: &Instance) -> String {
    let disks = export.disks.iter().enumerate().map(|(index, disk)| DiskEntry {
        uuid: disk.id,
        serial: disk.serial,
        name: disk.name.as_ref().map_or_else(|| index.to_string(), ToString::to_string),
        image: export.image_file(index),
        size_mib: disk.size_mib,
        slot: Some(disk.slot.to_string()),
        pool: disk.pool.clone(),
        parameters: disk.params.clone(),
    });
    let nics = Vec::from_iter(export.nics.iter().flatten().cloned().map(
        |ExportedNic { name, slot, mac, ip, network, params, inherited_groups }| NicEntry {
            name,
            mac,
            ip,
            network: network.map(|(_, name)| name),
            slot: slot.to_string(),
            parameters: params,
            network_security_groups: inherited_groups,
        },
    ));
    let (mut parameters, mut cloud_init) = (export.params.clone(), export.cloud_init.clone());
    if export.generation.is_none() {
        parameters.os_private = parameters.os_private.redacted();
        cloud_init.iter_mut().for_each(|seed| seed.user_data = UserData::default());
    }
    let be: BeParams = resolve(&[&export.params.be]);
    let manifest = Manifest {
        version: version_of(export.sequence, export.number()),
        export: export.uuid,
        instance: instance.name.clone(),
        instance_uuid: instance.uuid,
        disk_template: instance.template.as_str().to_owned(),
        memory_mib: be.memory_mib(),
        vcpus: be.vcpus.0,
        os: export.os.clone(),
        mac: nics.first().map(|nic| nic.mac),
        ip: nics.first().and_then(|nic| nic.ip),
        network: nics.first().and_then(|nic| nic.network.clone()),
        tags: export.tags.clone(),
        created_ms: export.created_ms,
        sequence: export.sequence,
        did_shutdown: export.did_shutdown,
        disks: disks.collect(),
        nics: Some(nics),
        parameters: Some(parameters),
        os_is_image: export.os_is_image,
        cloud_init,
        generation: export.number(),
        hardware: export.generation.as_ref().map(|it| it.hardware.clone()),
    };
    serde_json::to_string_pretty(&manifest).expect("all keys are strings") + "\n"
}

/// Parses a manifest that `node` has found in the directory `path`.
///
/// # Errors
/// If it is damaged or of a newer release, or describes something that no request could.
pub fn parse(text: &str, node: &NodeName, path: &str) -> Result<Export, String> {
    #[derive(Deserialize)]
    struct Version {
        version: u32,
    }
    let parsed = || -> Result<Export, Box<dyn Error>> {
        let Version { version } = serde_json::from_str(text)?;
        if version > VERSION {
            return Err(
                format!("it has format version {version}: use the newer release that wrote it").into()
            );
        }
        let mut manifest: Manifest = serde_json::from_str(text)?;
        if version != version_of(manifest.sequence, manifest.generation) {
            return Err(format!("it does not have the keys of version {version}").into());
        }
        let images = Vec::from_iter(manifest.disks.iter_mut().map(|disk| std::mem::take(&mut disk.image)));
        let export = manifest.into_export(node, path)?;
        check_devices(&export, &images)?;
        check_settings(&export).map(|()| export)
    };
    parsed().map_err(|why| visible_line(&why.to_string()).chars().take(ERROR_CHARS_MAX).collect())
}

fn slot(text: &str) -> Result<Slot, String> {
    text.parse().map_err(|expected| format!("invalid slot {text:?}: {expected}"))
}

impl Manifest {
    fn into_export(self, node: &NodeName, path: &str) -> Result<Export, Box<dyn Error>> {
        let disk = |(index, entry): (usize, DiskEntry)| {
            let name = DeviceName::parse(&entry.name);
            if name.is_none() && entry.name != index.to_string() {
                return Err(format!("invalid disk name {:?}", entry.name));
            }
            let slot =
                slot(&entry.slot.unwrap_or_else(|| format!("bus:{}", usize::from(BUS_SLOT_FIRST) + index)))?;
            Ok(ExportedDisk {
                id: entry.uuid,
                serial: entry.serial,
                name,
                slot,
                size_mib: entry.size_mib,
                pool: entry.pool,
                params: entry.parameters,
                is_blank: false,
            })
        };
        let nic = |entry: NicEntry| {
            let (ip, network) =
                (entry.ip.map(|ip| ip.to_canonical()), entry.network.map(|name| (Uuid::nil(), name)));
            slot(&entry.slot).map(|slot| ExportedNic {
                name: entry.name,
                slot,
                mac: entry.mac,
                ip,
                network,
                params: entry.parameters,
                inherited_groups: entry.network_security_groups,
            })
        };
        let be = Overrides::from_pairs([
            ("maxmem", self.memory_mib.to_string()),
            ("vcpus", self.vcpus.to_string()),
        ])?;
        let mut params = self.parameters.unwrap_or(InstanceParams { be, ..InstanceParams::default() });
        if self.generation.is_none() {
            params.os_private = Overrides::default();
        }
        Ok(Export {
            uuid: self.export,
            instance: self.instance,
            owner: Some(self.instance_uuid),
            is_missing: false,
            is_damaged: false,
            node: node.clone(),
            path: path.to_owned(),
            disks: self.disks.into_iter().enumerate().map(disk).collect::<Result<_, _>>()?,
            params,
            os: self.os,
            created_ms: self.created_ms,
            sequence: self.sequence,
            did_shutdown: self.did_shutdown,
            nics: self.nics.map(|nics| nics.into_iter().map(nic).collect()).transpose()?,
            tags: self.tags,
            os_is_image: self.os_is_image,
            cloud_init: self.cloud_init,
            generation: self.generation.map(|number| Generation {
                directory: Uuid::nil(),
                number,
                schedule: None,
                is_incremental: false,
                stored_bytes: 0,
                was_frozen: false,
                pending_upload: None,
                upload_requester: None,
                hardware: self.hardware.unwrap_or_default(),
            }),
            project: None,
        })
    }
}

/// Checks the properties of devices that `add` chooses itself, and therefore does not check.
fn check_devices(export: &Export, images: &[String]) -> Result<(), String> {
    let (disks, nics) = (&export.disks[..], export.nics.as_deref().unwrap_or_default());
    let mut stores = BTreeSet::new();
    let is_store =
        |disk: &&ExportedDisk| disk.slot.is_store() && disk.size_mib == 1 && stores.insert(disk.slot);
    let data = &disks[..disks.len() - disks.iter().skip(1).rev().take_while(is_store).count()];
    if data.len() > DISKS_MAX || nics.len() > NICS_MAX {
        return Err(format!("an instance can have at most {DISKS_MAX} disks and {NICS_MAX} NICs"));
    }
    // The import of an export without a list of NICs puts one after the disks.
    let implied = export
        .nics
        .is_none()
        .then(|| slot(&format!("bus:{}", usize::from(BUS_SLOT_FIRST) + disks.len())))
        .transpose()?;
    let mut taken = BTreeSet::from([Slot::Firmware, Slot::Tpm]);
    let mut slots = data.iter().map(|disk| disk.slot).chain(nics.iter().map(|nic| nic.slot)).chain(implied);
    if let Some(slot) = slots.find(|slot| !taken.insert(*slot)) {
        return Err(format!("a device has the slot {slot}, which is taken or reserved"));
    }
    let mut ids = BTreeSet::new();
    if let Some(id) = disks.iter().filter_map(|disk| disk.id).find(|id| !ids.insert(*id)) {
        return Err(format!("two disks have the UUID {id}"));
    }
    for (index, (disk, image)) in disks.iter().zip(images).enumerate() {
        if *image != export.image_file(index) {
            return Err(format!(
                "the image of disk {index} must be {}, not {image:?}",
                export.image_file(index)
            ));
        }
        if export.generation.is_some() && disk.size_mib > BACKUP_DISK_MIB_MAX {
            return Err(format!(
                "disk {index} has {} MiB, which is too large for a generation",
                disk.size_mib
            ));
        }
    }
    Ok(())
}

/// Applies the checks that a request's parameters and cloud-init settings get before they are stored.
pub(crate) fn check_settings(export: &Export) -> Result<(), Box<dyn Error>> {
    for hv in std::iter::once(&export.params.hv).chain(export.generation.as_ref().map(|it| &it.hardware)) {
        ParamChange::from(hv.clone()).refuse_cluster_only()?;
    }
    ParamChange::from(export.params.be.clone()).refuse_cluster_only()?;
    if let Some((name, _)) =
        export.params.os.iter().find(|(name, _)| export.params.os_private.get(name).is_some())
    {
        return Err(format!("the OS parameter {name} is both public and private").into());
    }
    if let Some(seed) = &export.cloud_init {
        UserData::parse_unchecked(seed.user_data.expose())?;
        if seed.reported_keys.is_some() {
            return Err("cloud_init has the unknown key reported_keys".into());
        }
        if seed.ssh_keys.len() > SSH_KEYS_MAX {
            return Err(format!("an instance can have at most {SSH_KEYS_MAX} SSH keys").into());
        }
    }
    Ok(())
}
