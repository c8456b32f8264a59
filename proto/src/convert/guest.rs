//! Converts the specification of a guest between protobuf and core types.

mod layout;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use muster_core::{
    devices::{DeviceName, NICS_MAX, PORTS_MAX, Slot, VOLUMES_MAX},
    params::{Accel, NicMode, Overrides, ParamSet, ParamValue, Params},
    spec::{DiskSpec, GuestSpec, Machine, NetworkSpec, NicSpec, StartParams},
};
use prost::Message;

use super::{WireError, fields, message::Field};
use crate::v1;

/// Longest text that becomes part of a QEMU argument here, in bytes: a CPU model with its flags.
const WORD_BYTES_MAX: usize = 2048;
/// Longest serial number that virtio shows.
const SERIAL_BYTES_MAX: usize = 20;

/// Encodes a specification for `GuestState.spec`: without the content of its seed, and without the fields that
/// only calls have.
pub fn encode_spec(spec: &GuestSpec) -> Vec<u8> {
    write(spec.public()).encode_to_vec()
}

/// Decodes `GuestState.spec`; `None` if it is empty or invalid.
pub fn decode_spec(bytes: &[u8]) -> Option<GuestSpec> {
    v1::Guest::decode(bytes).ok()?.try_into().ok()
}

/// Reads the guest of a call.
pub(super) fn required(wire: Option<v1::Guest>) -> Result<Box<GuestSpec>, WireError> {
    wire.ok_or(WireError::Missing { field: "guest" })?.try_into().map(Box::new)
}

/// A node of 0.4.0 hashes six fields into its call journal, and would refuse a repeated call that lacks them. No node reads
/// them otherwise, and version 2 of the [repeat key](super::repeat_key) leaves them out.
impl From<GuestSpec> for v1::Guest {
    fn from(spec: GuestSpec) -> Self {
        let nic = spec.nics.first();
        v1::Guest {
            memory_mib: spec.be.memory_mib(),
            vcpus: spec.be.vcpus.0,
            ip: nic.and_then(|nic| nic.ip).map(|ip| ip.to_string()),
            mac: nic.map(|nic| nic.mac.to_string()).unwrap_or_default(),
            accel: spec.hv.accelerator().show(),
            nic: nic.map_or_else(|| NicMode::None.show(), |nic| nic.params.short_form()),
            ..write(spec)
        }
    }
}

fn write(spec: GuestSpec) -> v1::Guest {
    let GuestSpec {
        uuid,
        name,
        generation,
        hypervisor,
        os,
        os_is_image,
        cloud_init,
        os_params,
        be,
        hv,
        once: StartParams { hv: start_hv, be: start_be },
        ports,
        disks,
        nics,
        tags,
        path_roots,
        cdrom_images: [cdrom_image, cdrom2_image],
        vm_generation_id,
        machine,
        layout,
    } = spec;
    v1::Guest {
        instance_uuid: uuid.to_string(),
        name: name.into(),
        generation,
        hypervisor: hypervisor.as_str().to_owned(),
        os: os.into(),
        os_is_image,
        cloud_init: cloud_init.write(),
        os_params: os_params.to_map(),
        be_params: be.to_map(),
        hv_params: hv.to_map(),
        start_hv_params: start_hv.to_map(),
        start_be_params: start_be.to_map(),
        ports: ports.into(),
        disks: disks.into_iter().map(Into::into).collect(),
        nics: nics.into_iter().map(Into::into).collect(),
        tags: tags.write(),
        path_roots: fields::all_texts(path_roots),
        cdrom_image: cdrom_image.write(),
        cdrom2_image: cdrom2_image.write(),
        vm_generation_id: vm_generation_id.write(),
        machine: machine.map(Into::into),
        layout: layout.map(|it| layout::write(*it)),
        ..v1::Guest::default()
    }
}

fn values<T: Params>(field: &'static str, wire: &BTreeMap<String, String>) -> Result<T, WireError> {
    fields::params(field, T::from_map(wire))
}

fn overrides<T: ParamSet>(
    field: &'static str,
    wire: &BTreeMap<String, String>,
) -> Result<Overrides<T>, WireError> {
    fields::params(field, Overrides::from_pairs(wire))
}

impl TryFrom<v1::Guest> for GuestSpec {
    type Error = WireError;

    fn try_from(wire: v1::Guest) -> Result<Self, WireError> {
        let v1::Guest {
            instance_uuid,
            name,
            generation,
            hypervisor,
            os,
            os_is_image,
            cloud_init,
            os_params,
            be_params,
            hv_params,
            start_hv_params,
            start_be_params,
            ports,
            disks,
            nics,
            tags,
            path_roots,
            cdrom_image,
            cdrom2_image,
            vm_generation_id,
            machine,
            layout,
            memory_mib: _,
            vcpus: _,
            ip: _,
            mac: _,
            accel: _,
            nic: _,
        } = wire;
        let too_many = || WireError::wrong("guest.ports", &ports.to_string(), "expected at most 32");
        fields::count(
            "guest.disks",
            disks.len(),
            VOLUMES_MAX,
            "expected at most 16, a UEFI variable store and a TPM's state",
        )?;
        fields::count("guest.nics", nics.len(), NICS_MAX, "expected at most 8")?;
        let image = |uuid| Option::read("guest.cdrom_image", uuid);
        Ok(GuestSpec {
            uuid: fields::uuid("guest.instance_uuid", &instance_uuid)?,
            name: fields::instance("guest.name", &name)?,
            generation,
            hypervisor: fields::hypervisor("guest.hypervisor", &hypervisor)?,
            os: fields::os("guest.os", &os)?,
            os_is_image,
            cloud_init: Field::read("guest.cloud_init", cloud_init)?,
            os_params: overrides("guest.os_params", &os_params)?,
            be: values("guest.be_params", &be_params)?,
            hv: values("guest.hv_params", &hv_params)?,
            once: StartParams {
                hv: overrides("guest.start_hv_params", &start_hv_params)?,
                be: overrides("guest.start_be_params", &start_be_params)?,
            },
            ports: u8::try_from(ports).ok().filter(|ports| *ports <= PORTS_MAX).ok_or_else(too_many)?,
            disks: disks.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            nics: nics.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            tags: Field::read("guest.tags", tags)?,
            path_roots: fields::all_parsed("guest.path_roots", &path_roots)?,
            cdrom_images: [image(cdrom_image)?, image(cdrom2_image)?],
            vm_generation_id: Field::read("guest.vm_generation_id", vm_generation_id)?,
            machine: machine.map(TryInto::try_into).transpose()?,
            layout: layout.map(layout::read).transpose()?.map(Box::new),
        })
    }
}

fn slot(field: &'static str, text: &str) -> Result<Slot, WireError> {
    text.parse().map_err(|_| WireError::wrong(field, text, "expected port:0 to port:31, or bus:5 to bus:8"))
}

fn device_name(field: &'static str, text: Option<String>) -> Result<Option<DeviceName>, WireError> {
    let parse = |text: String| {
        DeviceName::parse(&text).ok_or_else(|| WireError::wrong(field, &text, "expected a device name"))
    };
    text.map(parse).transpose()
}

/// Checks a text for QEMU's command line, where a comma would start another option. `extra` are the allowed signs.
fn word(field: &'static str, text: String, bytes_max: usize, extra: &[u8]) -> Result<String, WireError> {
    let is_word =
        text.len() <= bytes_max && text.bytes().all(|b| b.is_ascii_alphanumeric() || extra.contains(&b));
    if is_word {
        Ok(text)
    } else {
        Err(WireError::wrong(field, &text, "expected a short name without spaces"))
    }
}

impl From<DiskSpec> for v1::GuestDisk {
    fn from(DiskSpec { id, name, slot, serial, volume, size_mib, params }: DiskSpec) -> Self {
        v1::GuestDisk {
            id: id.to_string(),
            name: name.map(|name| name.to_string()).unwrap_or_default(),
            slot: slot.map(|slot| slot.to_string()),
            serial,
            pool: volume.pool.to_string(),
            details: volume.info.write(),
            disk_uuid: volume.name.to_string(),
            size_mib,
            params: params.to_map(),
        }
    }
}

impl TryFrom<v1::GuestDisk> for DiskSpec {
    type Error = WireError;

    fn try_from(wire: v1::GuestDisk) -> Result<Self, WireError> {
        let v1::GuestDisk { id, name, slot: address, serial, pool, disk_uuid, size_mib, params, details } =
            wire;
        Ok(DiskSpec {
            id: fields::uuid("guest.disks.id", &id)?,
            name: device_name("guest.disks.name", Some(name).filter(|name| !name.is_empty()))?,
            slot: address.map(|text| slot("guest.disks.slot", &text)).transpose()?,
            serial: word("guest.disks.serial", serial, SERIAL_BYTES_MAX, b"-_")?,
            volume: v1::Volume { pool, uuid: disk_uuid, details }.try_into()?,
            size_mib,
            params: values("guest.disks.params", &params)?,
        })
    }
}

impl From<NicSpec> for v1::GuestNic {
    fn from(NicSpec { id, name, slot, mac, ip, network, network_info, params }: NicSpec) -> Self {
        v1::GuestNic {
            uuid: id.to_string(),
            name: name.map(|name| name.to_string()),
            slot: slot.to_string(),
            mac: mac.to_string(),
            ip: ip.write(),
            network_uuid: network.map(|uuid| uuid.to_string()),
            network: network_info.write(),
            params: params.to_map(),
        }
    }
}

impl TryFrom<v1::GuestNic> for NicSpec {
    type Error = WireError;

    fn try_from(wire: v1::GuestNic) -> Result<Self, WireError> {
        let v1::GuestNic { uuid, name, slot: address, mac, ip, network_uuid, network, params } = wire;
        Ok(NicSpec {
            id: fields::uuid("guest.nics.uuid", &uuid)?,
            name: device_name("guest.nics.name", name)?,
            slot: slot("guest.nics.slot", &address)?,
            mac: fields::mac("guest.nics.mac", &mac)?,
            ip: Field::read("guest.nics.ip", ip)?,
            network: network_uuid.map(|text| fields::uuid("guest.nics.network_uuid", &text)).transpose()?,
            network_info: Field::read("guest.nics.network", network)?,
            params: values("guest.nics.params", &params)?,
        })
    }
}

impl Field for Box<NetworkSpec> {
    type Wire = v1::GuestNetwork;
    fn read(field: &'static str, wire: v1::GuestNetwork) -> Result<Self, WireError> {
        Ok(Box::new(NetworkSpec {
            name: Field::read(field, wire.name)?,
            subnet: Field::read(field, wire.subnet)?,
            gateway: Field::read(field, wire.gateway)?,
            subnet6: Field::read(field, wire.subnet6)?,
            gateway6: Field::read(field, wire.gateway6)?,
            mac_prefix: Field::read(field, wire.mac_prefix)?,
            dns: Field::read(field, wire.dns)?,
            tags: Field::read(field, wire.tags)?,
        }))
    }
    fn write(self) -> v1::GuestNetwork {
        let NetworkSpec { name, subnet, gateway, subnet6, gateway6, mac_prefix, dns, tags } = *self;
        v1::GuestNetwork {
            name: name.write(),
            subnet: subnet.write(),
            gateway: gateway.write(),
            subnet6: subnet6.write(),
            gateway6: gateway6.write(),
            mac_prefix: mac_prefix.write(),
            dns: dns.write(),
            tags: tags.write(),
        }
    }
}

impl From<Machine> for v1::GuestMachine {
    fn from(Machine { accel, machine_type, cpu, host_cpu }: Machine) -> Self {
        v1::GuestMachine { accel: accel.show(), machine_type, cpu, host_cpu }
    }
}

impl TryFrom<v1::GuestMachine> for Machine {
    type Error = WireError;

    fn try_from(
        v1::GuestMachine { accel, machine_type, cpu, host_cpu }: v1::GuestMachine,
    ) -> Result<Self, WireError> {
        let unknown = || WireError::wrong("guest.machine.accel", &accel, "expected kvm or tcg");
        let model =
            |text| fields::text("guest.machine.host_cpu", text, WORD_BYTES_MAX, "expected a CPU model name");
        Ok(Machine {
            accel: Accel::parse(&accel).ok_or_else(unknown)?,
            machine_type: word("guest.machine.machine_type", machine_type, WORD_BYTES_MAX, b".-")?,
            cpu: word("guest.machine.cpu", cpu, WORD_BYTES_MAX, b"_.-+=,")?,
            host_cpu: host_cpu.map(model).transpose()?,
        })
    }
}
