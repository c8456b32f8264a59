//! Explicit conversions for the operations that take an instance's parameters and devices.

use std::collections::HashMap;

use muster_core::{
    devices::{DeviceChange, DeviceRef, DiskSettings, NicSettings},
    disk_template::DiskTemplate,
    names::NetworkName,
    node_access::FilePath,
    notes::Notes,
    ops::{
        Change, CloneSource, DISK_MIB_MAX, ImportSource, InstanceAdd, InstanceModify, InstanceMove,
        InstanceMultiAlloc, InstanceStart, IpChange, Omitted, OsModify,
    },
    params::{BeParams, ParamChange},
};

use super::{
    Field, Message, WireError, fields,
    short_forms::{merge, read_changes, read_devices, refuse_overlap, single, write_changes, write_devices},
};
use crate::v1;

/// Reads the backend parameters with their two short forms.
fn read_be(
    wire: HashMap<String, String>,
    memory_mib: Option<u64>,
    vcpus: Option<u32>,
) -> Result<ParamChange<BeParams>, WireError> {
    let be =
        merge(("be_params", Field::read("be_params", wire)?), single("memory_mib", "maxmem", memory_mib)?)?;
    merge(("be_params", be), single("vcpus", "vcpus", vcpus)?)
}

/// Reads a short form of a disk's size, where 0 is none.
fn short_size(field: &'static str, mib: u64) -> Result<Option<u64>, WireError> {
    if mib > DISK_MIB_MAX {
        return Err(WireError::wrong(field, &mib.to_string(), "the size of a disk must be from 1M to 1024T"));
    }
    Ok(Some(mib).filter(|mib| *mib > 0))
}

/// Returns the settings that the fields `ip` and `network` give NIC 0, and the name of a field that is set.
fn short_nic(
    ip: Option<IpChange>,
    network: Option<Change<NetworkName>>,
) -> (&'static str, Option<NicSettings>) {
    let field = if ip.is_some() { "ip" } else { "network" };
    let settings = NicSettings { ip, network, ..NicSettings::default() };
    (field, Some(settings).filter(|settings| *settings != NicSettings::default()))
}

fn clone_source(wire: v1::CloneSource, keeps_storage: bool) -> Result<CloneSource, WireError> {
    let instance = Field::read("clone_of.instance", wire.instance)?;
    let source = CloneSource::new(instance, Field::read("clone_of.snapshot", wire.snapshot)?, keeps_storage);
    let omitted = Omitted { network: wire.omit_network, ip: wire.omit_ip, tags: wire.omit_tags };
    Ok(CloneSource { omitted, keep_tpm: wire.keep_tpm, ..source })
}

fn import_source(wire: v1::ImportSource) -> Result<ImportSource, WireError> {
    let node = fields::node("source.node", &wire.node)?;
    let export = match fields::uuid("source.export", &wire.export) {
        // One spelling, so that locks on it meet.
        Ok(uuid) => uuid.to_string(),
        Err(_) if wire.export.starts_with('/') && wire.remote.is_none() => {
            FilePath::read("source.export", wire.export)?.into()
        }
        Err(_) => fields::instance("source.export", &wire.export)?.into(),
    };
    let omitted = Omitted { network: wire.omit_network, ip: wire.omit_ip, tags: wire.omit_tags };
    Ok(ImportSource {
        omitted,
        generation: wire.generation,
        raw: wire.raw,
        remote: Field::read("source.remote", wire.remote)?,
        ..ImportSource::new(node, export)
    })
}

impl Message for InstanceAdd {
    type Wire = v1::InstanceAdd;
    fn read(wire: v1::InstanceAdd) -> Result<Self, WireError> {
        // The master replaces this template once it has found the source.
        let keeps_storage = wire.clone_of.is_some() && wire.disk_template.is_empty();
        let template = if keeps_storage {
            DiskTemplate::File
        } else {
            Field::read("disk_template", wire.disk_template)?
        };
        let sda = short_size("disk_size_mib", wire.disk_size_mib)?;
        let sdb = short_size("swap_size_mib", wire.swap_size_mib)?;
        let disk_field = if sda.is_some() { "disk_size_mib" } else { "swap_size_mib" };
        let ip = |text: String| match text.as_str() {
            "pool" => Ok(IpChange::Pool),
            address => fields::ip("ip", address).map(IpChange::Set),
        };
        let network = Option::read("network", wire.network)?.map(Change::Set);
        let (nic_field, nic) = short_nic(wire.ip.map(ip).transpose()?, network);
        let (memory_mib, vcpus) = (Some(wire.memory_mib), Some(wire.vcpus));
        Ok(InstanceAdd {
            name: Field::read("name", wire.name)?,
            primary: Field::read("primary", Some(wire.primary).filter(|node| !node.is_empty()))?,
            secondary: Field::read("secondary", wire.secondary)?,
            template,
            pool: Field::read("pool", wire.pool)?,
            project: Field::read("project", wire.project)?,
            notes: Notes::parse(&wire.notes).map_err(WireError::Notes)?,
            disks: read_devices("disks", wire.disks, (disk_field, DiskSettings::from_short_form(sda, sdb)))?,
            nics: read_devices("nics", wire.nics, (nic_field, Vec::from_iter(nic)))?,
            no_nics: wire.no_nics,
            os: Field::read("os", Some(wire.os).filter(|os| !os.is_empty()))?,
            hv: Field::read("hv_params", wire.hv_params)?,
            be: read_be(wire.be_params, memory_mib.filter(|mib| *mib > 0), vcpus.filter(|count| *count > 0))?,
            os_params: Field::read("os_params", wire.os_params)?,
            os_params_private: Field::read("os_params_private", wire.os_params_private)?,
            os_params_secret: Field::read("os_params_secret", wire.os_params_secret)?,
            cloud_init: Field::read("cloud_init", wire.cloud_init)?,
            force_variant: wire.force_variant,
            ignore_ipolicy: wire.ignore_ipolicy,
            no_install: wire.no_install,
            no_start: wire.no_start,
            no_wait_for_sync: wire.no_wait_for_sync,
            tags: Field::read("tags", wire.tags)?,
            uploads: Field::read("uploads", wire.uploads)?,
            awaits_uploads: wire.awaits_uploads,
            source: wire.source.map(import_source).transpose()?,
            clone_of: wire.clone_of.map(|it| clone_source(it, keeps_storage)).transpose()?,
            placement: Field::read("placement", wire.placement)?,
        })
    }
    fn write(self) -> v1::InstanceAdd {
        let op = self;
        let keeps_storage = op.clone_of.as_ref().is_some_and(|it| it.keeps_storage);
        v1::InstanceAdd {
            name: op.name.write(),
            primary: op.primary.write().unwrap_or_default(),
            placement: op.placement.write(),
            secondary: op.secondary.write(),
            disk_template: if keeps_storage { String::new() } else { op.template.write() },
            pool: op.pool.write(),
            project: op.project.write(),
            notes: op.notes.as_str().to_owned(),
            disk_size_mib: 0,
            swap_size_mib: 0,
            disks: write_devices(&op.disks),
            ip: None,
            network: None,
            nics: write_devices(&op.nics),
            no_nics: op.no_nics,
            os: op.os.write().unwrap_or_default(),
            hv_params: op.hv.write(),
            memory_mib: 0,
            vcpus: 0,
            be_params: op.be.write(),
            os_params: op.os_params.write(),
            os_params_private: op.os_params_private.write(),
            os_params_secret: op.os_params_secret.write(),
            cloud_init: op.cloud_init.write(),
            force_variant: op.force_variant,
            ignore_ipolicy: op.ignore_ipolicy,
            no_install: op.no_install,
            no_start: op.no_start,
            no_wait_for_sync: op.no_wait_for_sync,
            tags: op.tags.write(),
            uploads: op.uploads.write(),
            awaits_uploads: op.awaits_uploads,
            source: op.source.map(|source| v1::ImportSource {
                node: source.node.into(),
                export: source.export,
                generation: source.generation,
                raw: source.raw,
                remote: source.remote.write(),
                omit_network: source.omitted.network,
                omit_ip: source.omitted.ip,
                omit_tags: source.omitted.tags,
            }),
            clone_of: op.clone_of.map(|source| v1::CloneSource {
                instance: source.instance.write(),
                snapshot: source.snapshot.write(),
                keep_tpm: source.keep_tpm,
                omit_network: source.omitted.network,
                omit_ip: source.omitted.ip,
                omit_tags: source.omitted.tags,
            }),
        }
    }
}

impl TryFrom<v1::InstanceMultiAlloc> for InstanceMultiAlloc {
    type Error = WireError;
    fn try_from(wire: v1::InstanceMultiAlloc) -> Result<Self, WireError> {
        Message::read(wire)
    }
}

impl Message for InstanceMultiAlloc {
    type Wire = v1::InstanceMultiAlloc;
    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let count = wire.instances.len();
        if !(1..=Self::INSTANCES_MAX).contains(&count) {
            return Err(WireError::wrong("instances", &format!("{count} instances"), "expected 1 to 100"));
        }
        let instances: Vec<InstanceAdd> =
            wire.instances.into_iter().map(Message::read).collect::<Result<_, _>>()?;
        let is_copy =
            |add: &&InstanceAdd| add.source.is_some() || add.clone_of.is_some() || !add.uploads.is_empty();
        if let Some(add) = instances.iter().find(is_copy) {
            let right =
                "a batch cannot import or clone instances: use gnt-backup import or gnt-instance clone";
            return Err(WireError::wrong("instances", add.name.as_str(), right));
        }
        Ok(Self::new(instances))
    }
    fn write(self) -> Self::Wire {
        v1::InstanceMultiAlloc { instances: self.instances.into_iter().map(Message::write).collect() }
    }
}

/// Returns the settings of a change that modifies NIC 0.
fn of_first_nic(change: &DeviceChange<NicSettings>) -> Option<&NicSettings> {
    if let DeviceChange::Modify { device: DeviceRef::Index(0), settings } = change {
        Some(settings)
    } else {
        None
    }
}

impl Message for InstanceModify {
    type Wire = v1::InstanceModify;
    fn read(wire: v1::InstanceModify) -> Result<Self, WireError> {
        let instance = Field::read("instance", wire.instance)?;
        let mut nics = read_changes("nics", wire.nics)?;
        let (field, nic) = short_nic(Field::read("ip", wire.ip)?, Field::read("network", wire.network)?);
        if let Some(settings) = nic {
            for long in nics.iter().filter_map(of_first_nic) {
                refuse_overlap(("nics", long), (field, &settings))?;
            }
            nics.insert(0, DeviceChange::Modify { device: DeviceRef::Index(0), settings });
        }
        Ok(InstanceModify {
            instance,
            disks: read_changes("disks", wire.disks)?,
            nics,
            os: Field::read("os", wire.os)?,
            hv: Field::read("hv_params", wire.hv_params)?,
            be: read_be(wire.be_params, wire.memory_mib, wire.vcpus)?,
            os_params: Field::read("os_params", wire.os_params)?,
            os_params_private: Field::read("os_params_private", wire.os_params_private)?,
            cloud_init: Field::read("cloud_init", wire.cloud_init)?,
            force_variant: wire.force_variant,
            ignore_ipolicy: wire.ignore_ipolicy,
            template: Field::read("disk_template", wire.disk_template)?,
            pool: Field::read("pool", wire.pool)?,
            project: Field::read("project", wire.project)?,
            secondary: Field::read("secondary", wire.secondary)?,
            no_wait_for_sync: wire.no_wait_for_sync,
            offline: wire.offline,
            notes: wire.notes.as_deref().map(Notes::parse).transpose().map_err(WireError::Notes)?,
            runtime_memory_mib: wire.runtime_memory_mib,
            hotplug: Field::read("hotplug", wire.hotplug)?,
            expected_networks: Vec::new(),
            placement: Field::read("placement", wire.placement)?,
        })
    }
    fn write(self) -> v1::InstanceModify {
        let op = self;
        v1::InstanceModify {
            instance: op.instance.write(),
            disks: write_changes(&op.disks),
            ip: None,
            network: None,
            nics: write_changes(&op.nics),
            os: op.os.write(),
            hv_params: op.hv.write(),
            memory_mib: None,
            vcpus: None,
            be_params: op.be.write(),
            os_params: op.os_params.write(),
            os_params_private: op.os_params_private.write(),
            cloud_init: op.cloud_init.write(),
            force_variant: op.force_variant,
            ignore_ipolicy: op.ignore_ipolicy,
            disk_template: op.template.write(),
            pool: op.pool.write(),
            project: op.project.write(),
            secondary: op.secondary.write(),
            no_wait_for_sync: op.no_wait_for_sync,
            offline: op.offline,
            notes: op.notes.map(|notes| notes.as_str().to_owned()),
            runtime_memory_mib: op.runtime_memory_mib,
            hotplug: op.hotplug.write(),
            placement: op.placement.write(),
        }
    }
}

impl Message for InstanceMove {
    type Wire = v1::InstanceMove;
    fn read(
        v1::InstanceMove { instance, node, pool, shutdown_timeout_s, placement }: Self::Wire,
    ) -> Result<Self, WireError> {
        Ok(InstanceMove {
            pool: Field::read("pool", pool)?,
            instance: Field::read("instance", instance)?,
            node: Field::read("node", Some(node).filter(|node| !node.is_empty()))?,
            shutdown_timeout_s,
            placement: Field::read("placement", placement)?,
        })
    }
    fn write(self) -> v1::InstanceMove {
        let InstanceMove { instance, node, pool, shutdown_timeout_s, placement } = self;
        let node = node.write().unwrap_or_default();
        v1::InstanceMove {
            instance: instance.write(),
            node,
            pool: pool.write(),
            shutdown_timeout_s,
            placement: placement.write(),
        }
    }
}

impl Message for InstanceStart {
    type Wire = v1::InstanceStart;
    fn read(
        v1::InstanceStart { instance, force, hv_params, be_params, restart_generation, ignore_ipolicy }: Self::Wire,
    ) -> Result<Self, WireError> {
        Ok(InstanceStart {
            instance: Field::read("instance", instance)?,
            force,
            hv: Field::read("hv_params", hv_params)?,
            be: Field::read("be_params", be_params)?,
            restart_generation,
            ignore_ipolicy,
            refuses_empty_disks: false,
        })
    }
    fn write(self) -> v1::InstanceStart {
        let InstanceStart {
            instance,
            force,
            hv,
            be,
            ignore_ipolicy,
            restart_generation,
            refuses_empty_disks: _,
        } = self;
        v1::InstanceStart {
            instance: instance.write(),
            force,
            hv_params: hv.write(),
            be_params: be.write(),
            restart_generation,
            ignore_ipolicy,
        }
    }
}

impl Message for OsModify {
    type Wire = v1::OsModify;
    fn read(
        v1::OsModify { os, hv_params, os_params, os_params_private }: Self::Wire,
    ) -> Result<Self, WireError> {
        Ok(OsModify {
            os: Field::read("os", os)?,
            hv: Field::read("hv_params", hv_params)?,
            os_params: Field::read("os_params", os_params)?,
            os_params_private: Field::read("os_params_private", os_params_private)?,
        })
    }
    fn write(self) -> v1::OsModify {
        let OsModify { os, hv, os_params, os_params_private } = self;
        v1::OsModify {
            os: os.write(),
            hv_params: hv.write(),
            os_params: os_params.write(),
            os_params_private: os_params_private.write(),
        }
    }
}
