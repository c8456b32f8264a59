//! The manifest of an export: JSON, for people and for other programs that find the export.

use std::net::IpAddr;

use serde::Serialize;
use uuid::Uuid;

use crate::{
    devices::{Device, DeviceName, Mac},
    model::{Export, ExportedNic, Instance, InstanceParams},
    params::{BeParams, DiskParams, NicParams, Overrides, resolve},
};

/// The manifest's keys, in order. `mac`, `ip` and `network` are those of NIC 0.
#[derive(Serialize)]
struct Manifest<'a> {
    version: u32,
    export: Uuid,
    instance: &'a str,
    instance_uuid: Uuid,
    disk_template: &'static str,
    memory_mib: u64,
    vcpus: u32,
    os: &'a str,
    mac: Option<Mac>,
    ip: Option<IpAddr>,
    network: Option<&'a str>,
    tags: Vec<String>,
    created_ms: u64,
    did_shutdown: bool,
    disks: Vec<DiskEntry<'a>>,
    nics: Vec<NicEntry<'a>>,
    /// Without the values of private OS parameters. Those, and cloud-init's user data, stay in the cluster's store.
    parameters: InstanceParams,
}

#[derive(Serialize)]
struct DiskEntry<'a> {
    /// The disk's name, or its index.
    name: String,
    image: String,
    size_mib: u64,
    slot: String,
    parameters: &'a Overrides<DiskParams>,
}

#[derive(Serialize)]
struct NicEntry<'a> {
    name: Option<&'a DeviceName>,
    mac: Mac,
    ip: Option<IpAddr>,
    network: Option<&'a str>,
    slot: String,
    parameters: &'a Overrides<NicParams>,
}

fn nic_entry(nic: &ExportedNic) -> NicEntry<'_> {
    NicEntry {
        name: nic.name.as_ref(),
        mac: nic.mac,
        ip: nic.ip,
        network: nic.network.as_ref().map(|(_, name)| name.as_str()),
        slot: nic.slot.to_string(),
        parameters: &nic.params,
    }
}

/// Writes the manifest of an instance's export.
pub(super) fn manifest(export: &Export, instance: &Instance) -> String {
    let disks = instance.disks.iter().enumerate().map(|(index, disk)| DiskEntry {
        name: disk.label(index),
        image: Export::image(index),
        size_mib: disk.size_mib,
        slot: disk.slot.to_string(),
        parameters: &disk.params,
    });
    let nics: Vec<NicEntry<'_>> = export.nics.iter().flatten().map(nic_entry).collect();
    let be: BeParams = resolve(&[&export.params.be]);
    let manifest = Manifest {
        version: 1,
        export: export.uuid,
        instance: instance.name.as_str(),
        instance_uuid: instance.uuid,
        disk_template: instance.template.as_str(),
        memory_mib: be.memory_mib(),
        vcpus: be.vcpus.0,
        os: export.os.as_str(),
        mac: nics.first().map(|nic| nic.mac),
        ip: nics.first().and_then(|nic| nic.ip),
        network: nics.first().and_then(|nic| nic.network),
        tags: export.tags.to_texts(),
        created_ms: export.created_ms,
        did_shutdown: export.did_shutdown,
        disks: disks.collect(),
        nics,
        parameters: InstanceParams {
            os_private: export.params.os_private.redacted(),
            ..export.params.clone()
        },
    };
    serde_json::to_string_pretty(&manifest).expect("all keys are strings") + "\n"
}
