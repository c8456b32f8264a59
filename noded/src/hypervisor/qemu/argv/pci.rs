//! The PCI addresses of a guest's devices.
//!
//! | root bus slot | q35 | pc |
//! |---|---|---|
//! | 1 to 4 | root ports 0 to 3 | chipset (1) |
//! | 5 to 9 | [`Slot::Bus`] devices, then the random number generator | the same |
//! | 11 | SCSI controller | the same |
//! | 16 to 19 | root ports 4 to 31, eight functions each | |
//! | from `kvm_pci_reservations` (12 or more) | | [`Slot::Port`] devices |

use muster_core::{
    devices::Slot,
    params::{Chipset, HvParams, NicType},
    spec::GuestSpec,
};
use serde_json::{Value, json};

pub(super) const SCSI_CONTROLLER_SLOT: u32 = 11;
/// The root ports that have a slot each, as in releases before 0.2.0.
const SINGLE_PORTS: u8 = 4;
const MULTIFUNCTION_SLOT_FIRST: u8 = 16;
const FUNCTIONS_PER_SLOT: u8 = 8;

/// Describes the root ports of a guest.
pub(super) fn root_ports(guest: &GuestSpec) -> Vec<Value> {
    match guest.hv.machine_version.chipset() {
        Chipset::Q35 => (0..guest.ports).map(|number| root_port(number, guest.hv.nic_type)).collect(),
        Chipset::Pc => Vec::new(),
    }
}

fn root_port(number: u8, nic_type: NicType) -> Value {
    let mut port = json!({ "driver": "pcie-root-port", "id": format!("rp{number}"), "chassis": number + 1 });
    let Some(rest) = number.checked_sub(SINGLE_PORTS) else {
        return on_root_bus(port, u32::from(number) + 1);
    };
    let (slot, function) = (MULTIFUNCTION_SLOT_FIRST + rest / FUNCTIONS_PER_SLOT, rest % FUNCTIONS_PER_SLOT);
    port["addr"] = json!(format!("{slot:02x}.{function}"));
    if function == 0 {
        port["multifunction"] = json!(true);
    }
    match nic_type {
        // The I/O space holds the windows of only 15 bridges, and virtio devices behind a root port need none.
        NicType::Paravirtual => port["io-reserve"] = json!(0),
        NicType::E1000 | NicType::Rtl8139 => {}
    }
    port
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
        (Slot::Firmware, _) => device, // PLACEHOLDER
        (Slot::Port(number), Chipset::Pc) => {
            on_root_bus(device, hv.kvm_pci_reservations.0 + u32::from(number))
        }
        (Slot::Port(number), Chipset::Q35) => {
            device["bus"] = json!(format!("rp{number}"));
            device
        }
    }
}
