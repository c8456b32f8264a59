//! The firmware of a guest: its flash chips, and its messages on the serial port.

use muster_core::{
    params::{DiskType, Firmware, HvParams, ScsiController},
    spec::GuestSpec,
};
use serde_json::json;

use super::{Line, Resources, disks, text};
use crate::hypervisor::qemu::disk_key::DiskKey;

const CODE_NODE: &str = "ovmf-code";
const TEMPORARY_STORE_NODE: &str = "ovmf-vars";

/// Returns the file with OVMF's code. The build for Secure Boot writes its variables in System Management Mode.
pub(in super::super) fn code(hv: &HvParams) -> &'static str {
    if hv.secure_boot { "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd" } else { "/usr/share/OVMF/OVMF_CODE_4M.fd" }
}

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
            let smm = if guest.hv.secure_boot { ",smm=on" } else { "" };
            format!(",pflash0={CODE_NODE},pflash1={store}{smm}")
        }
    }
}

/// Adds the block nodes of the flash chips, except that of a store's volume, which is among the disks.
pub(super) fn add(line: &mut Line, guest: &GuestSpec, resources: &Resources<'_>) {
    match guest.hv.firmware {
        Firmware::Bios => {}
        Firmware::Uefi => {
            line.read_only_node(CODE_NODE, code(&guest.hv));
            if guest.hv.secure_boot {
                // Keeps the guest's kernel from writing to the flash.
                line.option("-global", "driver=cfi.pflash01,property=secure,value=on");
                // Not every build with SMM can resume from RAM, and one that cannot refuses to boot.
                line.option("-global", "ICH9-LPC.disable_s3=1");
            }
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
