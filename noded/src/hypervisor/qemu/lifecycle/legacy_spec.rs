//! Reconstructs the specification of a guest that a release before 0.2.0 started.
//!
//! Its record has no disks and no MAC address, so they are read from QEMU's command line. That names the machine type
//! only by its alias, so the version is queried once the control connection is up. The OS is not recorded anywhere;
//! a migration takes it from the configuration.

use std::{fs, path::Path, sync::Arc};

use muster_core::{
    devices::{BUS_SLOT_FIRST, DeviceName, Mac, Slot, VolumeRef},
    hypervisor::HypervisorKind,
    names::{InstanceName, OsName},
    params::{Accel, BeParams, Count, HvParams, Link, Memory, NicMode, NicParams, ParamValue, Params},
    spec::{DiskSpec, GuestSpec, Machine, NicSpec},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::{
    hypervisor::qemu::{
        argv,
        block::volumes::Volumes,
        guests::guest::Guest,
        host::probe,
        state::{
            files::GuestFiles,
            record::{Ended, Record},
        },
    },
    qmp::{Qmp, QmpError, command},
    storage::file_uuid,
    system::process,
};

const PORTS: u8 = 4;
const DISK_NAMES: [&str; 2] = ["sda", "sdb"];
const MACHINE_ALIAS: &str = "q35";
const MIB: u64 = 1024 * 1024;

/// Version 1 of a guest's record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordV1 {
    instance: Uuid,
    name: String,
    memory_mib: u64,
    vcpus: u32,
    #[serde(default)]
    generation: u64,
    accel: Option<Accel>,
    nic: Option<NicV1>,
    ended: Option<Ended>,
}

/// The connection of the NIC in a record of version 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum NicV1 {
    None,
    User,
    Bridge(String),
}

/// Converts a record of version 1. A guest whose QEMU has exited gets no devices.
pub(super) fn upgrade_record(volumes: &Volumes, files: &GuestFiles, old: &RecordV1) -> Record {
    let arguments = process::arguments(&files.pid).unwrap_or_default();
    let mut spec = reconstruct(old, &arguments, |name| find_volume(volumes, name));
    // The record has the result, not the request, which was `auto` unless that would have had another result.
    if let (Some(spec), Some(accel)) = (&mut spec, old.accel)
        && accel != probe::accel(Accel::Auto, &volumes.users)
    {
        spec.hv.accel = accel;
    }
    if let Some(spec) = &mut spec
        && let (Some(nic), Some(tap)) = (spec.nics.first(), tap_name(files, &arguments))
    {
        let mut layout = argv::layout::of(spec);
        layout.taps.insert(nic.id, tap);
        spec.layout = Some(Box::new(layout));
    }
    Record { instance: old.instance, generation: old.generation, spec: spec.map(Arc::new), ended: old.ended }
}

/// Returns a volume with its pool, and its size in MiB.
fn find_volume(volumes: &Volumes, name: Uuid) -> (VolumeRef, u64) {
    let found = volumes.stores.of(name).ok();
    let size = found.as_ref().and_then(|volume| volume.size().ok());
    (found.map_or(name.into(), |volume| volume.reference), size.unwrap_or_default().div_ceil(MIB))
}

/// Replaces the alias in a reconstructed specification with the machine type that QEMU runs.
pub(super) async fn pin_machine_type(guest: &Guest, client: &Qmp) -> Result<(), QmpError> {
    let is_alias = |machine: &Machine| machine.machine_type == MACHINE_ALIAS;
    if !guest.spec().is_some_and(|spec| spec.machine.as_ref().is_some_and(is_alias)) {
        return Ok(());
    }
    let class: String = client.run(command::qom_get("/machine", "type")).await?;
    if let Some(machine_type) = class.strip_suffix("-machine") {
        guest.pin_machine_type(machine_type);
    }
    Ok(())
}

/// Finds the name of the NIC's tap device, by QEMU's descriptor for it.
fn tap_name(files: &GuestFiles, arguments: &[String]) -> Option<String> {
    let (pid, fd) = (process::find(&files.pid)?.pid, property(arguments, "-netdev", "fd")?);
    let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{fd}")).ok()?;
    info.lines().find_map(|line| Some(line.strip_prefix("iff:")?.trim().to_owned()))
}

/// Iterates over the values of an option.
fn values<'a>(arguments: &'a [String], option: &'a str) -> impl Iterator<Item = &'a str> {
    arguments.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1].as_str())
}

/// Finds a property in the `name=value` lists of an option.
fn property<'a>(arguments: &'a [String], option: &'a str, name: &str) -> Option<&'a str> {
    let mut items = values(arguments, option).flat_map(|list| list.split(','));
    items.find_map(|item| item.strip_prefix(name)?.strip_prefix('='))
}

fn reconstruct(
    old: &RecordV1,
    arguments: &[String],
    find_volume: impl Fn(Uuid) -> (VolumeRef, u64),
) -> Option<GuestSpec> {
    let disk = |((volume, name), slot): ((Uuid, &str), u8)| {
        let (volume, size_mib) = find_volume(volume);
        DiskSpec {
            id: Uuid::new_v5(&old.instance, name.as_bytes()),
            name: DeviceName::parse(name),
            slot: Some(Slot::Bus(slot)),
            serial: String::new(),
            volume,
            size_mib,
            params: Default::default(),
        }
    };
    let disks: Vec<DiskSpec> = volumes(arguments).zip(DISK_NAMES).zip(BUS_SLOT_FIRST..).map(disk).collect();
    let nic_slot = Slot::Bus(BUS_SLOT_FIRST + u8::try_from(disks.len()).ok()?);
    let mut be = BeParams { maxmem: Memory(old.memory_mib), vcpus: Count(old.vcpus), ..BeParams::default() };
    be.complete();
    Some(GuestSpec {
        uuid: old.instance,
        name: InstanceName::parse(&old.name).ok()?,
        generation: old.generation,
        hypervisor: HypervisorKind::Qemu,
        os: OsName::parse("none").ok()?,
        os_params: Default::default(),
        be,
        hv: HvParams::default().without_new_devices(),
        once: Default::default(),
        ports: PORTS,
        disks,
        nics: nic(old, arguments, nic_slot).into_iter().collect(),
        tags: Default::default(),
        path_roots: Vec::new(),
        cdrom_images: [None; 2],
        vm_generation_id: None,
        machine: machine(arguments),
        layout: None,
        cloud_init: Default::default(),
        os_is_image: false,
    })
}

/// Iterates over the volumes of the disks, whose files are named after them.
fn volumes(arguments: &[String]) -> impl Iterator<Item = Uuid> {
    values(arguments, "-blockdev").filter_map(|node| {
        let node: Value = serde_json::from_str(node).ok()?;
        file_uuid(Path::new(node["filename"].as_str()?).file_stem()?.to_str()?)
    })
}

fn nic(old: &RecordV1, arguments: &[String], slot: Slot) -> Option<NicSpec> {
    let mac = Mac::parse(property(arguments, "-device", "mac")?)?;
    let link = match &old.nic {
        Some(NicV1::Bridge(bridge)) => Link::parse(bridge),
        Some(NicV1::None | NicV1::User) | None => None,
    };
    let mode = if link.is_some() { NicMode::Bridged } else { NicMode::User };
    let (id, params) =
        (Uuid::new_v5(&old.instance, b"nic0"), NicParams { mode, link, ..NicParams::default() });
    Some(NicSpec { id, name: None, slot, mac, ip: None, network: None, params, network_info: None })
}

fn machine(arguments: &[String]) -> Option<Machine> {
    let accel = Accel::parse(property(arguments, "-machine", "accel")?)?;
    let cpu = values(arguments, "-cpu").next()?.to_owned();
    let host_cpu = (cpu == "host").then(muster_node::cpu_model);
    Some(Machine { accel, machine_type: MACHINE_ALIAS.to_owned(), cpu, host_cpu })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(nic: Value, line: &str) -> GuestSpec {
        let old = json!({
            "instance": Uuid::from_u128(7), "name": "web1", "memory_mib": 96, "vcpus": 2, "generation": 3,
            "accel": "kvm", "nic": nic, "ended": null,
        });
        let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let find_volume = |name| (VolumeRef::from(name), 16);
        reconstruct(&serde_json::from_value(old).unwrap(), &arguments, find_volume).unwrap()
    }

    #[test]
    fn devices_and_machine_come_from_the_command_line() {
        let (sda, sdb) = (Uuid::from_u128(2), Uuid::from_u128(3));
        let line = format!(
            r#"-machine q35,accel=kvm -cpu host
            -blockdev {{"driver":"file","filename":"/a,b/{sda}.raw","node-name":"disk0-file"}}
            -blockdev {{"driver":"raw","file":"disk0-file","node-name":"disk0"}}
            -blockdev {{"driver":"file","filename":"/a,b/{sdb}.raw","node-name":"disk1-file"}}
            -device virtio-net-pci,netdev=net0,id=nic0,mac=aa:00:00:00:00:01"#
        );
        let spec = check(json!({ "bridge": "br0" }), &line);
        assert_eq!(spec.slots().collect::<Vec<_>>(), [5, 6, 7].map(Slot::Bus));
        assert_eq!((spec.disks[0].volume.name, spec.disks[1].volume.name), (sda, sdb));
        assert_eq!(spec.disks[1].id, Uuid::new_v5(&spec.uuid, b"sdb"));
        assert_eq!(spec.hv, HvParams::default().without_new_devices());
        assert_eq!(spec.nics[0].params.short_form(), "bridge:br0");
        assert_eq!(spec.nics[0].mac.to_string(), "aa:00:00:00:00:01");
        let machine = spec.machine.unwrap();
        assert_eq!((machine.accel, machine.host_cpu), (Accel::Kvm, Some(muster_node::cpu_model())));
    }

    #[test]
    fn an_exited_guest_keeps_the_values_of_its_record() {
        let spec = check(json!("user"), "");
        assert_eq!((spec.be.memory_mib(), spec.be.vcpus.0, spec.generation), (96, 2, 3));
        assert_eq!((spec.slots().count(), spec.machine), (0, None));
    }
}
