//! The block nodes and devices of a guest's disks.

use muster_core::{
    devices::Slot,
    params::{Chipset, DiskCache, DiskType, Firmware, HvParams, ScsiController},
    spec::{DiskSpec, GuestSpec},
};
use serde_json::{Value, json};

use super::{super::graph::DiskKey, Line, boot, pci};
use crate::{qmp::objects, storage::DiskAddress};

pub(super) fn add(line: &mut Line, guest: &GuestSpec, addresses: &[DiskAddress]) {
    if guest.hv.disk_type == DiskType::ScsiHd {
        line.json("-device", &scsi_controller(guest.hv.scsi_controller_type));
    }
    for (disk, address) in guest.disks.iter().zip(addresses) {
        let is_flash = disk.is_firmware_store() && guest.hv.firmware == Firmware::Uefi;
        let key = if is_flash { DiskKey::flash() } else { DiskKey::of(disk.volume.name) };
        line.json("-blockdev", &block_node(&guest.hv, &key, address));
    }
    for (position, (disk, slot)) in attached(guest).enumerate() {
        line.json("-device", &device(guest, disk, slot, position));
    }
}

/// Iterates over the disks that have a disk device.
pub(super) fn attached(guest: &GuestSpec) -> impl Iterator<Item = (&DiskSpec, Slot)> {
    guest.data_disks().filter_map(|disk| Some((disk, disk.slot?)))
}

/// Describes a disk's block node, with the node of its file inside, so that one command adds or deletes both.
pub(in super::super) fn block_node(hv: &HvParams, key: &DiskKey, address: &DiskAddress) -> Value {
    let mut file = objects::disk(&key.file_node(), address);
    file["aio"] = json!(hv.disk_aio.as_str());
    file["discard"] = json!(hv.disk_discard.as_str());
    let mut node = json!({ "driver": "raw", "node-name": key.node(), "file": file, "discard": hv.disk_discard.as_str() });
    match hv.disk_cache {
        // The file node inherits it.
        DiskCache::None => node["cache"] = json!({ "direct": true }),
        DiskCache::Writeback | DiskCache::Writethrough => {}
    }
    node
}

fn scsi_controller(model: ScsiController) -> Value {
    let driver = match model {
        ScsiController::Lsi => "lsi53c895a",
        ScsiController::Megasas => "megasas",
        ScsiController::Virtio => "virtio-scsi-pci",
    };
    pci::on_root_bus(json!({ "driver": driver, "id": "scsi" }), pci::SCSI_CONTROLLER_SLOT)
}

/// Describes a device at a position of the chipset's IDE or AHCI controller.
pub(super) fn on_ide(driver: &str, position: usize, hv: &HvParams) -> Value {
    let (bus, unit) = match hv.machine_version.chipset() {
        Chipset::Q35 => (position, 0),
        Chipset::Pc => (position / 2, position % 2),
    };
    json!({ "driver": driver, "bus": format!("ide.{bus}"), "unit": unit })
}

/// Describes a disk's device. `position` counts the disks that have one.
fn device(guest: &GuestSpec, disk: &DiskSpec, slot: Slot, position: usize) -> Value {
    let hv = &guest.hv;
    let mut device = match hv.disk_type {
        DiskType::Paravirtual => pci::at(json!({ "driver": "virtio-blk-pci" }), slot, hv),
        DiskType::Ide => on_ide("ide-hd", position, hv),
        DiskType::ScsiHd => json!({ "driver": "scsi-hd", "bus": "scsi.0", "scsi-id": position, "lun": 0 }),
    };
    let key = DiskKey::of(disk.volume.name);
    device["id"] = json!(key.device());
    device["drive"] = json!(key.node());
    device["bootindex"] = json!(boot::disk_index(guest, position));
    if !disk.serial.is_empty() {
        device["serial"] = json!(disk.serial);
    }
    match hv.disk_cache {
        DiskCache::Writethrough => device["write-cache"] = json!("off"),
        DiskCache::Writeback | DiskCache::None => {}
    }
    device
}
