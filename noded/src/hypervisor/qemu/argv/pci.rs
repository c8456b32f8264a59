//! The PCI addresses of a guest's devices.
//!
//! | root bus slot | q35 | pc |
//! |---|---|---|
//! | 1 | root port 0 | chipset |
//! | 2 to 4 | root ports 1 to 3 | display adapter, agent's serial controller, bridge to the [`MediaSlot`]s |
//! | 5 to 9 | [`Slot::Bus`] devices, then the random number generator | the same |
//! | 10 | USB controller | the same |
//! | 11 | SCSI controller | the same |
//! | 12, 13 | display adapter, agent's serial controller | |
//! | 16 to 19 | root ports 4 to 31, eight functions each | |
//! | 20 to 23 | root ports of the [`MediaSlot`]s | |
//! | 24 | root ports of passed devices, which on `pc` follow the media | |
//! | from `kvm_pci_reservations` (12 or more) | | [`Slot::Port`] devices |
//!
//! Linux enumerates the root bus first, and then the buses behind it in the order of their bridges. Media are behind the
//! last bridges, so they change neither the names of disks nor the bus numbers from which NICs get their names.

use std::collections::BTreeSet;

use muster_core::{
    devices::{PORTS_MAX, Slot},
    params::{Chipset, Firmware, HvParams, MachineLayout, NicType},
    spec::{GuestSpec, Layout},
};
use serde_json::{Value, json};

use super::{Line, ganeti::Slots};

/// The root ports that have a slot each, as in releases before 0.2.0.
const SINGLE_PORTS: u8 = 4;
const MULTIFUNCTION_SLOT_FIRST: u8 = 16;
const FUNCTIONS_PER_SLOT: u8 = 8;
const MEDIA_PORT_SLOT_FIRST: u8 = 20;
const MEDIA_BRIDGE_SLOT: u32 = 4;
/// On `pc`, the first slot behind the media bridge that passed devices get.
const PASSED_SLOT: u8 = 24;
/// In Ganeti's layout, which has its own slots up to 6: see `ganeti.rs`.
const GANETI_MEDIA_BRIDGE_SLOT: u32 = 10;
/// The I/O windows that root ports get with OVMF: enough for the most NICs of an instance.
const UEFI_IO_PORTS_MAX: usize = 8;

/// A device with a slot of its own on the root bus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Onboard {
    Display,
    AgentSerial,
    Usb,
    Scsi,
}

/// The address of a medium or another optional device, in the order of enumeration.
#[derive(Debug, Clone, Copy)]
pub(super) enum MediaSlot {
    /// The first CD-ROM drive, or the SCSI controller of both.
    Cdrom,
    Cdrom2,
    Seed,
    Balloon,
}

/// Describes the root ports for a guest's disks and NICs.
pub(super) fn root_ports(guest: &GuestSpec, layout: &Layout) -> Vec<Value> {
    match guest.hv.machine_version.chipset() {
        Chipset::Q35 => (0..guest.ports).map(|number| root_port(layout, number)).collect(),
        Chipset::Pc => Vec::new(),
    }
}

fn root_port(layout: &Layout, number: u8) -> Value {
    let mut port = json!({ "driver": "pcie-root-port", "id": format!("rp{number}"), "chassis": number + 1 });
    if !layout.io_ports.contains(&number) {
        port["io-reserve"] = json!(0);
    }
    let Some(rest) = number.checked_sub(SINGLE_PORTS) else {
        return on_root_bus(port, u32::from(number) + 1);
    };
    let (slot, function) = (MULTIFUNCTION_SLOT_FIRST + rest / FUNCTIONS_PER_SLOT, rest % FUNCTIONS_PER_SLOT);
    port["addr"] = json!(format!("{slot:02x}.{function}"));
    if function == 0 {
        port["multifunction"] = json!(true);
    }
    port
}

/// Chooses the root ports that may get I/O space. That holds the windows of only 15 bridges, or 9 with OVMF, which also gives
/// them to empty ports. Virtio devices behind a root port need none.
pub(super) fn io_ports(guest: &GuestSpec) -> BTreeSet<u8> {
    let nics_need_io = match guest.hv.nic_type {
        NicType::Paravirtual => false,
        NicType::E1000 | NicType::Rtl8139 | NicType::E1000e | NicType::Vmxnet3 => true,
    };
    match guest.hv.firmware {
        Firmware::Bios => (0..guest.ports).filter(|number| nics_need_io || *number < SINGLE_PORTS).collect(),
        Firmware::Uefi if nics_need_io => {
            let spare = guest.slots().filter_map(Slot::port).max().map_or(0, |last| last + 1)..guest.ports;
            guest.nics.iter().filter_map(|nic| nic.slot.port()).chain(spare).take(UEFI_IO_PORTS_MAX).collect()
        }
        Firmware::Uefi => BTreeSet::new(),
    }
}

/// Returns the slot of the random number generator, if the guest has one.
pub(super) fn rng_slot(guest: &GuestSpec) -> Option<u32> {
    match guest.hv.machine_layout {
        MachineLayout::Muster => Some(guest.rng_slot().into()),
        MachineLayout::Ganeti => None,
        MachineLayout::GanetiRng => Some(Slots::of(&guest.hv).rng),
    }
}

/// Places an onboard device.
pub(super) fn onboard(device: Value, kind: Onboard, hv: &HvParams) -> Value {
    let slots = Slots::of(hv);
    let (q35, pc, ganetis) = match kind {
        Onboard::Display => (12, 2, 2),
        Onboard::AgentSerial => (13, 3, slots.agent),
        Onboard::Usb => (10, 10, 10),
        Onboard::Scsi => (11, 11, slots.scsi),
    };
    match hv.machine_version.chipset() {
        Chipset::Q35 => on_root_bus(device, q35),
        Chipset::Pc if hv.machine_layout.is_ganeti() => on_root_bus(device, ganetis),
        Chipset::Pc => on_root_bus(device, pc),
    }
}

/// Adds the bridge that [`add_medium`] needs on `pc`, where disks and NICs may fill the root bus.
pub(super) fn add_media_bridge(line: &mut Line, hv: &HvParams) {
    match hv.machine_version.chipset() {
        Chipset::Q35 => {}
        Chipset::Pc => {
            let bridge = json!({ "driver": "pci-bridge", "id": "media", "chassis_nr": 1, "shpc": false });
            let slot =
                if hv.machine_layout.is_ganeti() { GANETI_MEDIA_BRIDGE_SLOT } else { MEDIA_BRIDGE_SLOT };
            line.json("-device", &on_root_bus(bridge, slot));
        }
    }
}

/// Adds a device in a media slot, with its root port on q35.
pub(super) fn add_medium(line: &mut Line, mut device: Value, slot: MediaSlot, hv: &HvParams) {
    let number: u8 = match slot {
        MediaSlot::Cdrom => 0,
        MediaSlot::Cdrom2 => 1,
        MediaSlot::Seed => 2,
        MediaSlot::Balloon => 3,
    };
    match hv.machine_version.chipset() {
        Chipset::Q35 => {
            let (id, chassis) = (format!("media{number}"), PORTS_MAX + 1 + number);
            let port = json!({ "driver": "pcie-root-port", "id": id, "chassis": chassis, "io-reserve": 0 });
            line.json("-device", &on_root_bus(port, (MEDIA_PORT_SLOT_FIRST + number).into()));
            device["bus"] = json!(id);
        }
        Chipset::Pc => {
            device["bus"] = json!("media");
            device["addr"] = json!(format!("{:02x}.0", number + 1));
        }
    }
    line.json("-device", &device);
}

/// Adds the host's devices, each with all its functions in one slot.
pub(super) fn add_passed(line: &mut Line, devices: &[Vec<String>], hv: &HvParams) {
    for (functions, number) in devices.iter().zip(0..FUNCTIONS_PER_SLOT) {
        let (bus, slot) = match hv.machine_version.chipset() {
            Chipset::Pc => ("media".to_owned(), PASSED_SLOT + number),
            Chipset::Q35 => {
                let (id, addr) = (format!("passed{number}"), format!("{PASSED_SLOT:02x}.{number}"));
                let chassis = 2 * PORTS_MAX + number;
                let port = json!({ "driver": "pcie-root-port", "id": id, "chassis": chassis, "addr": addr, "multifunction": true });
                line.json("-device", &port);
                (id, 0)
            }
        };
        for (function, host) in functions.iter().enumerate() {
            let (addr, several) = (format!("{slot:02x}.{function}"), functions.len() > 1);
            line.json("-device", &json!({ "driver": "vfio-pci", "host": host, "bus": bus, "addr": addr, "multifunction": several }));
        }
    }
}

/// Places a device in a slot of the root bus.
pub(super) fn on_root_bus(mut device: Value, slot: u32) -> Value {
    device["addr"] = json!(format!("{slot:02x}.0"));
    device
}

/// Places a disk or a NIC at its address.
pub(super) fn at(mut device: Value, slot: Slot, hv: &HvParams) -> Value {
    match (slot, hv.machine_version.chipset()) {
        (Slot::Bus(number), Chipset::Q35 | Chipset::Pc) => on_root_bus(device, number.into()),
        // These have no PCI address.
        (Slot::Firmware | Slot::Tpm, Chipset::Q35 | Chipset::Pc) => device,
        (Slot::Port(number), Chipset::Pc) => {
            on_root_bus(device, hv.kvm_pci_reservations.0 + u32::from(number))
        }
        (Slot::Port(number), Chipset::Q35) => {
            device["bus"] = json!(format!("rp{number}"));
            device
        }
    }
}
