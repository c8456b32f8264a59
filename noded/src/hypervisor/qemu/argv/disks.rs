//! The devices of a guest's disks.

use muster_core::{
    devices::Slot,
    params::{Chipset, DiskCache, DiskType, Firmware, HvParams, ScsiController},
    spec::{DiskSpec, GuestSpec, Layout, Placement},
};
use serde_json::{Value, json};

use super::{Line, block, boot, layout, pci};
use crate::hypervisor::qemu::{disk_key::DiskKey, host::disk_io::Volume};

pub(super) fn add(line: &mut Line, guest: &GuestSpec, layout: &Layout, volumes: &[Volume]) {
    if guest.hv.disk_type == DiskType::ScsiHd {
        line.json("-device", &scsi_controller(&guest.hv));
    }
    for (disk, volume) in guest.disks.iter().zip(volumes) {
        let is_flash = disk.is_firmware_store() && guest.hv.firmware == Firmware::Uefi;
        let key = if is_flash { DiskKey::flash() } else { DiskKey::of(disk.volume.name) };
        line.json("-blockdev", &block::node(&guest.hv, &key, volume));
    }
    for (disk, slot) in attached(guest) {
        line.json("-device", &device(guest, disk, slot, layout::placement(layout, disk.id)));
    }
}

/// Iterates over the disks that have a disk device.
pub(in super::super) fn attached(guest: &GuestSpec) -> impl Iterator<Item = (&DiskSpec, Slot)> {
    guest.data_disks().filter_map(|disk| Some((disk, disk.slot?)))
}

fn scsi_controller(hv: &HvParams) -> Value {
    let driver = match hv.scsi_controller_type {
        ScsiController::Lsi => "lsi53c895a",
        ScsiController::Megasas => "megasas",
        ScsiController::Virtio => "virtio-scsi-pci",
        ScsiController::Pvscsi => "pvscsi",
    };
    pci::onboard(json!({ "driver": driver, "id": "scsi" }), pci::Onboard::Scsi, hv)
}

/// Describes a device at a position of the chipset's IDE or AHCI controller.
pub(super) fn on_ide(driver: &str, position: usize, hv: &HvParams) -> Value {
    let (bus, unit) = match hv.machine_version.chipset() {
        Chipset::Q35 => (position, 0),
        Chipset::Pc => (position / 2, position % 2),
    };
    json!({ "driver": driver, "bus": format!("ide.{bus}"), "unit": unit })
}

/// Describes a disk's device.
pub(in super::super) fn device(
    guest: &GuestSpec,
    disk: &DiskSpec,
    slot: Slot,
    placement: Placement,
) -> Value {
    let (hv, unit) = (&guest.hv, usize::from(placement.unit));
    let mut device = match hv.disk_type {
        DiskType::Paravirtual => pci::at(json!({ "driver": "virtio-blk-pci" }), slot, hv),
        DiskType::Ide => on_ide("ide-hd", unit, hv),
        DiskType::ScsiHd => json!({ "driver": "scsi-hd", "bus": "scsi.0", "scsi-id": unit, "lun": 0 }),
    };
    let key = DiskKey::of(disk.volume.name);
    device["id"] = json!(key.device());
    device["drive"] = json!(key.node());
    device["bootindex"] = json!(boot::disk_index(hv, placement.boot_rank));
    // A guest that sees a write error remounts its file system read-only, whereas a paused one can retry the request. Read
    // errors are reported, or one bad sector would stop the guest for good.
    device["werror"] = json!("stop");
    if hv.machine_layout.is_ganeti() {
        if hv.disk_type == DiskType::ScsiHd {
            device["device_id"] = json!(super::ganeti::disk_id(disk.id));
        }
    } else if !disk.serial.is_empty() {
        device["serial"] = json!(disk.serial);
    }
    match hv.disk_cache {
        DiskCache::Writethrough => device["write-cache"] = json!("off"),
        DiskCache::Auto | DiskCache::Writeback | DiskCache::None => {}
    }
    device
}
