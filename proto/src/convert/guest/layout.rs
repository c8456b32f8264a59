//! Converts the numbers of a running guest's devices between protobuf and core types.

use muster_core::{
    devices::PORTS_MAX,
    spec::{DIMM_SLOTS, Layout, Placement},
};

use crate::{
    convert::{WireError, fields, message::Field},
    v1,
};

/// Several times the devices of a guest, which leaves room for those that were unplugged.
const PLACEMENTS_MAX: usize = 128;

pub(super) fn write(Layout { devices, io_ports, dimms, media, taps: _ }: Layout) -> v1::GuestLayout {
    let placement = |(uuid, Placement { boot_rank, unit, vhost, mtu }): (uuid::Uuid, _)| v1::GuestPlacement {
        uuid: uuid.to_string(),
        boot_rank: boot_rank.into(),
        unit: unit.into(),
        vhost,
        mtu: mtu.map(Into::into),
    };
    v1::GuestLayout {
        devices: devices.into_iter().map(placement).collect(),
        io_ports: io_ports.into_iter().map(Into::into).collect(),
        dimms_mib: dimms,
        media: media.write(),
    }
}

fn number<T: TryFrom<u32>>(field: &'static str, value: u32) -> Result<T, WireError> {
    T::try_from(value).map_err(|_| WireError::wrong(field, &value.to_string(), "expected a smaller number"))
}

pub(super) fn read(
    v1::GuestLayout { devices, io_ports, dimms_mib, media }: v1::GuestLayout,
) -> Result<Layout, WireError> {
    fields::count("guest.layout.devices", devices.len(), PLACEMENTS_MAX, "expected at most 128")?;
    fields::count("guest.layout.io_ports", io_ports.len(), PORTS_MAX.into(), "expected at most 32")?;
    fields::count("guest.layout.dimms_mib", dimms_mib.len(), DIMM_SLOTS, "expected at most 16")?;
    let mut layout =
        Layout { dimms: dimms_mib, media: Field::read("guest.layout.media", media)?, ..Layout::default() };
    for v1::GuestPlacement { uuid, boot_rank, unit, vhost, mtu } in devices {
        let boot_rank = number("guest.layout.devices.boot_rank", boot_rank)?;
        let unit = number("guest.layout.devices.unit", unit)?;
        let uuid = fields::uuid("guest.layout.devices.uuid", &uuid)?;
        let mtu = mtu.map(|mtu| number("guest.layout.devices.mtu", mtu)).transpose()?;
        layout.devices.insert(uuid, Placement { boot_rank, unit, vhost, mtu });
    }
    for port in io_ports {
        layout.io_ports.insert(number("guest.layout.io_ports", port)?);
    }
    Ok(layout)
}
