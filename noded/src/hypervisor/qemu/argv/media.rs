//! The block nodes and devices of a guest's CD-ROM drives and cloud-init seed.
//!
//! The names of their nodes do not start with `disk`, so mirrors, snapshots and migrations do not take them for disks.

use std::path::Path;

use muster_core::{
    params::{CdromImage, CdromType, DiskType, HvParams},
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
pub(in super::super) struct Drive<'a> {
    pub(in super::super) index: usize,
    pub(in super::super) parameter: &'static str,
    pub(in super::super) image: &'a CdromImage,
    model: CdromType,
}

/// Lists the drives that have an image.
pub(in super::super) fn drives(hv: &HvParams) -> impl Iterator<Item = Drive<'_>> {
    let images = HvParams::CDROMS.into_iter().zip([&hv.cdrom_image_path, &hv.cdrom2_image_path]);
    images.enumerate().filter_map(|(index, (parameter, image))| {
        let model = hv.cdrom_types()[index]?;
        Some(Drive { index, parameter, image: image.as_ref()?, model })
    })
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
        if let Some(image) = &resources.cdroms[drive.index] {
            cdrom(line, hv, drive, image, position);
        }
    }
    if guest.cloud_init.is_some() {
        line.read_only_node("seed", &text(&resources.files.seed));
        let device =
            json!({ "driver": "virtio-blk-pci", "id": "vd-seed", "drive": "seed", "serial": "cloud-init" });
        pci::add_medium(line, device, MediaSlot::Seed, hv);
    }
}

fn cdrom(line: &mut Line, hv: &HvParams, drive: Drive<'_>, image: &Path, ide_position: usize) {
    let node = format!("cdrom{}", drive.index);
    line.read_only_node(&node, &text(image));
    let complete = |mut device: Value| {
        device["id"] = json!(format!("vd-{node}"));
        device["drive"] = json!(node);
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
