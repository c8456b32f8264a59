//! The block nodes and devices of a guest's disks.

use muster_core::{
    devices::Slot,
    params::{Chipset, DiskCache, DiskType, HvParams, ScsiController},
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
        line.json("-blockdev", &block_node(&guest.hv, disk, address));
    }
    let attached = guest.disks.iter().filter_map(|disk| Some((disk, disk.slot?)));
    for (position, (disk, slot)) in attached.enumerate() {
        line.json("-device", &device(guest, disk, slot, position));
    }
}

/// Describes a disk's block node, with the node of its file inside, so that one command adds or deletes both.
pub(in super::super) fn block_node(hv: &HvParams, disk: &DiskSpec, address: &DiskAddress) -> Value {
    let key = DiskKey::of(disk.volume.name);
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

/// Describes a disk's device. `position` counts the disks that have one.
fn device(guest: &GuestSpec, disk: &DiskSpec, slot: Slot, position: usize) -> Value {
    let hv = &guest.hv;
    let mut device = match hv.disk_type {
        DiskType::Paravirtual => pci::at(json!({ "driver": "virtio-blk-pci" }), slot, hv),
        DiskType::Ide => {
            let (bus, unit) = match hv.machine_version.chipset() {
                Chipset::Q35 => (position, 0),
                Chipset::Pc => (position / 2, position % 2),
            };
            json!({ "driver": "ide-hd", "bus": format!("ide.{bus}"), "unit": unit })
        }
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
