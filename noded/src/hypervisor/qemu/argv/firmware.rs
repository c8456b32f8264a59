//! The firmware of a guest: its flash chips, and its messages on the serial port.

use muster_core::{
    params::{DiskType, Firmware, ScsiController},
    spec::GuestSpec,
};
use serde_json::json;

use super::{Line, Resources, disks, text};
use crate::hypervisor::qemu::disk_key::DiskKey;

pub(in super::super) const OVMF_CODE: &str = "/usr/share/OVMF/OVMF_CODE_4M.fd";
const CODE_NODE: &str = "ovmf-code";
const TEMPORARY_STORE_NODE: &str = "ovmf-vars";

/// Refuses disks that the firmware cannot see. An installer would succeed on them, and its system would not boot.
pub(super) fn check_boot_disks(guest: &GuestSpec) -> Result<(), String> {
    let hv = &guest.hv;
    let ovmf_has_driver =
        hv.disk_type != DiskType::ScsiHd || hv.scsi_controller_type == ScsiController::Virtio;
    if hv.firmware == Firmware::Bios || ovmf_has_driver || disks::attached(guest).next().is_none() {
        return Ok(());
    }
    Err(format!(
        "firmware=uefi cannot boot from disks on scsi_controller_type={}; set scsi_controller_type=virtio-scsi-pci",
        hv.scsi_controller_type.as_str()
    ))
}

/// Returns the firmware's properties of `-machine`, each after a comma.
pub(super) fn machine_properties(guest: &GuestSpec, resources: &Resources<'_>) -> String {
    match guest.hv.firmware {
        // SeaBIOS then copies the screen to the serial port. It also takes the port's input and resets the terminal,
        // which is not worth it when QEMU loads a kernel, because SeaBIOS has no boot device to report on.
        Firmware::Bios if guest.hv.serial_console && resources.kernel.is_none() => ",graphics=off".to_owned(),
        Firmware::Bios => String::new(),
        // OVMF always uses the serial port.
        Firmware::Uefi => {
            let store =
                guest.firmware_store().map_or(TEMPORARY_STORE_NODE.to_owned(), |_| DiskKey::flash().node());
            format!(",pflash0={CODE_NODE},pflash1={store}")
        }
    }
}

/// Adds the block nodes of the flash chips, except that of a store's volume, which is among the disks.
pub(super) fn add(line: &mut Line, guest: &GuestSpec, resources: &Resources<'_>) {
    match guest.hv.firmware {
        Firmware::Bios => {}
        Firmware::Uefi => {
            line.read_only_node(CODE_NODE, OVMF_CODE);
            if guest.firmware_store().is_none() {
                let file = json!({ "driver": "file", "filename": text(&resources.files.efivars) });
                line.json(
                    "-blockdev",
                    &json!({ "driver": "raw", "node-name": TEMPORARY_STORE_NODE, "file": file }),
                );
            }
        }
    }
}
