//! Guests in protocol 2, which knows the disks `sda` and `sdb`, one NIC, memory, vCPUs and the accelerator, and no addresses.

use muster_core::{
    devices::{BUS_SLOT_FIRST, PoolName, Slot},
    params::{NicMode, NicParams, Overrides, ParamValue, Params, resolve},
    spec::{GuestSpec, SPARE_PORTS},
};
use uuid::Uuid;

use crate::{
    convert::{WireError, fields},
    v1,
};

/// Returns a message with only those fields of protocol 2 that protocol 3 has replaced.
pub(super) fn short_forms(spec: &GuestSpec) -> v1::Guest {
    let nic = spec.nics.first();
    v1::Guest {
        memory_mib: spec.be.memory_mib(),
        vcpus: spec.be.vcpus.0,
        ip: nic.and_then(|nic| nic.ip).map(|ip| ip.to_string()),
        mac: nic.map(|nic| nic.mac.to_string()).unwrap_or_default(),
        accel: spec.hv.accelerator().show(),
        nic: nic.map_or_else(|| NicMode::None.show(), |nic| nic.params.short_form()),
        ..v1::Guest::default()
    }
}

/// Describes a running guest to a master of protocol 2.
pub(in crate::convert) fn machine(spec: &GuestSpec) -> v1::Machine {
    let v1::Guest { memory_mib, vcpus, nic, .. } = short_forms(spec);
    let accel = spec.machine.as_ref().map(|machine| machine.accel.show()).unwrap_or_default();
    v1::Machine { memory_mib, vcpus, accel, nic }
}

/// Returns the part of a message that a node of protocol 2 reads.
pub(in crate::convert) fn downgrade(wire: v1::Guest) -> v1::Guest {
    let v1::Guest {
        instance_uuid,
        name,
        memory_mib,
        vcpus,
        disks,
        ip,
        mac,
        os,
        hypervisor,
        accel,
        nic,
        generation,
        ..
    } = wire;
    let disk = |v1::GuestDisk { name, disk_uuid, size_mib, .. }| v1::GuestDisk {
        name,
        disk_uuid,
        size_mib,
        ..v1::GuestDisk::default()
    };
    let disks = disks.into_iter().map(disk).collect();
    v1::Guest {
        instance_uuid,
        name,
        memory_mib,
        vcpus,
        disks,
        ip,
        mac,
        os,
        hypervisor,
        accel,
        nic,
        generation,
        ..v1::Guest::default()
    }
}

/// Adds the fields of protocol 3, with the identifiers that an upgrade gives the devices and the addresses that QEMU chose.
pub(super) fn upgrade(wire: v1::Guest) -> Result<v1::Guest, WireError> {
    let mut wire = downgrade(wire);
    let instance = fields::uuid("guest.instance_uuid", &wire.instance_uuid)?;
    let id = |name: &str| Uuid::new_v5(&instance, name.as_bytes()).to_string();
    fields::count("guest.disks", wire.disks.len(), 2, "expected sda and sdb at most")?;
    let mut slots = (BUS_SLOT_FIRST..).map(|number| Slot::Bus(number).to_string());
    for disk in &mut wire.disks {
        if !["sda", "sdb"].contains(&disk.name.as_str()) {
            return Err(WireError::wrong("guest.disks.name", &disk.name, "expected sda or sdb"));
        }
        // The pool is not known; the node searches all of them.
        (disk.id, disk.slot, disk.pool) = (id(&disk.name), slots.next(), PoolName::FILE.to_string());
    }
    let nic =
        fields::params("guest.nic", Overrides::default().changed(&fields::nic("guest.nic", &wire.nic)?))?;
    let nic: NicParams = resolve(&[&nic]);
    if nic.mode != NicMode::None {
        wire.nics.push(v1::GuestNic {
            uuid: id("nic0"),
            slot: slots.next().unwrap_or_default(),
            mac: wire.mac.clone(),
            ip: wire.ip.clone(),
            params: nic.to_map(),
            ..v1::GuestNic::default()
        });
    }
    let be = [("maxmem", wire.memory_mib.to_string()), ("vcpus", wire.vcpus.to_string())];
    wire.be_params = be.map(|(name, value)| (name.to_owned(), value)).into();
    wire.hv_params = [("accel".to_owned(), wire.accel.clone())].into();
    wire.ports = SPARE_PORTS.into();
    Ok(wire)
}

/// Names something that a node of protocol 2 would get wrong about this guest; `None` if it builds the same machine.
pub(in crate::convert) fn unsupported(spec: &GuestSpec) -> Option<String> {
    const DEVICES: &str = "disks and NICs";
    if let Some(variant) = spec.os.variant() {
        return Some(format!("OS variant {variant}"));
    }
    if spec.os_is_image {
        return Some(format!("uploaded image {}", spec.os));
    }
    if spec.cloud_init.is_some() {
        return Some("cloud-init seed".to_owned());
    }
    let seen = GuestSpec::try_from(downgrade(spec.clone().into()));
    let Some(seen) = seen.ok().filter(|seen| seen.slots().eq(spec.slots()) && seen.ports == spec.ports)
    else {
        return Some(DEVICES.to_owned());
    };
    let first = seen.pending(spec).into_iter().next()?;
    let is_device = first.running == "absent" || first.configured == "absent";
    Some(if is_device {
        DEVICES.to_owned()
    } else {
        format!("parameter {}={}", first.field, first.configured)
    })
}
