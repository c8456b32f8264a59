//! The block nodes and devices of a guest's CD-ROM drives and cloud-init seed.
//!
//! The names of their nodes do not start with `disk`, so mirrors, snapshots and migrations do not take them for disks.

use std::path::Path;

use muster_core::{
    params::{CdromType, DiskType, HvParams},
    spec::GuestSpec,
};
use serde_json::{Value, json};

use super::{
    Line, Resources, boot, disks,
    pci::{self, MediaSlot},
    text,
};

/// The customary position of a CD-ROM drive: on `pc`, the master of the second channel.
pub(super) const IDE_POSITION_FIRST: usize = 2;

/// A CD-ROM drive.
#[derive(Debug, Clone, Copy)]
struct Drive {
    index: usize,
    model: CdromType,
}

fn drives(hv: &HvParams) -> impl Iterator<Item = Drive> {
    hv.cdrom_types().into_iter().enumerate().filter_map(|(index, model)| Some(Drive { index, model: model? }))
}

/// Returns the name of the block node in a drive.
pub(in super::super) fn cdrom_node(index: usize) -> String {
    format!("cdrom{index}")
}

pub(in super::super) fn cdrom_id(index: usize) -> String {
    format!("vd-cdrom{index}")
}

/// Returns the block node for a file that is only read. Its format is never probed, and it takes no lock.
pub(in super::super) fn read_only_node(name: &str, path: &str) -> Value {
    let file = json!({ "driver": "file", "filename": path, "locking": "off" });
    json!({ "driver": "raw", "node-name": name, "read-only": true, "file": file })
}

pub(super) fn ide_disks(guest: &GuestSpec) -> usize {
    match guest.hv.disk_type {
        DiskType::Ide => disks::attached(guest).count(),
        DiskType::Paravirtual | DiskType::ScsiHd => 0,
    }
}

pub(super) fn add(line: &mut Line, guest: &GuestSpec, resources: &Resources<'_>) {
    let hv = &guest.hv;
    let has = |model| drives(hv).any(|drive| drive.model == model);
    let has_others = guest.cloud_init.is_some() || super::memory::has_own_balloon(hv) || hv.passes_devices();
    if has(CdromType::ScsiCd) || has(CdromType::Paravirtual) || has_others {
        pci::add_media_bridge(line, hv);
    }
    if has(CdromType::ScsiCd) {
        // The disks' controller may be full, or one that OVMF has no driver for.
        let controller = json!({ "driver": "virtio-scsi-pci", "id": "cdrom-scsi" });
        pci::add_medium(line, controller, MediaSlot::Cdrom, hv);
    }
    for (position, drive) in (ide_disks(guest).max(IDE_POSITION_FIRST)..).zip(drives(hv)) {
        cdrom(line, hv, drive, resources.cdroms[drive.index].as_deref(), position);
    }
    if guest.cloud_init.is_some() {
        line.read_only_node("seed", &text(&resources.files.seed));
        let device =
            json!({ "driver": "virtio-blk-pci", "id": "vd-seed", "drive": "seed", "serial": "cloud-init" });
        pci::add_medium(line, device, MediaSlot::Seed, hv);
    }
}

fn cdrom(line: &mut Line, hv: &HvParams, drive: Drive, image: Option<&Path>, ide_position: usize) {
    let node = cdrom_node(drive.index);
    if let Some(image) = image {
        line.read_only_node(&node, &text(image));
    }
    let complete = |mut device: Value| {
        device["id"] = json!(cdrom_id(drive.index));
        if image.is_some() {
            device["drive"] = json!(node);
        }
        if let Some(bootindex) = boot::cdrom_index(hv).filter(|_| drive.index == 0) {
            device["bootindex"] = json!(bootindex);
        }
        device
    };
    match drive.model {
        CdromType::Ide => line.json("-device", &complete(disks::on_ide("ide-cd", ide_position, hv))),
        CdromType::ScsiCd => {
            let device =
                json!({ "driver": "scsi-cd", "bus": "cdrom-scsi.0", "scsi-id": drive.index, "lun": 0 });
            line.json("-device", &complete(device));
        }
        CdromType::Paravirtual => {
            let slot = if drive.index == 0 { MediaSlot::Cdrom } else { MediaSlot::Cdrom2 };
            pci::add_medium(line, complete(json!({ "driver": "virtio-blk-pci", "serial": node })), slot, hv);
        }
    }
}
