//! The onboard devices of `machine_layout=ganeti`.
//!
//! Ganeti runs QEMU with its default devices, and gives addresses only to disks and NICs. QEMU fills the slots from 2 with
//! the others, in the order of the command line.

use muster_core::{
    params::{CdromType, DiskType, HvParams, Vga},
    spec::GuestSpec,
};
use serde_json::json;
use uuid::Uuid;

use super::{Line, disks, media, memory, pci};

/// The slots of the devices after the display adapter.
pub(super) struct Slots {
    pub(super) scsi: u32,
    balloon: u32,
    pub(super) agent: u32,
    pub(super) rng: u32,
}

impl Slots {
    pub(super) fn of(hv: &HvParams) -> Self {
        let scsi = 2 + u32::from(hv.display() != Vga::None);
        let balloon = scsi + u32::from(hv.disk_type == DiskType::ScsiHd);
        Slots { scsi, balloon, agent: balloon + 1, rng: balloon + 1 + u32::from(hv.use_guest_agent) }
    }
}

/// Returns Ganeti's ID of a disk, from which a SCSI disk gets its name in `/dev/disk/by-id`.
pub(super) fn disk_id(disk: Uuid) -> String {
    format!("disk-{:.18}", disk.to_string())
}

/// Adds the devices that only this layout has. A migration from Ganeti's QEMU needs each of them.
pub(super) fn add(line: &mut Line, guest: &GuestSpec) {
    let hv = &guest.hv;
    if !hv.machine_layout.is_ganeti() {
        return;
    }
    line.flag("-usb");
    line.option("-parallel", "null");
    line.json("-device", &json!({ "driver": "floppy", "unit": 0 }));
    line.json("-device", &pci::on_root_bus(memory::balloon(hv), Slots::of(hv).balloon));
    let is_taken = media::ide_disks(guest) > media::IDE_POSITION_FIRST
        || hv.cdrom_types().contains(&Some(CdromType::Ide));
    // QEMU omits its empty drive if there is a SCSI disk.
    if !is_taken && hv.disk_type != DiskType::ScsiHd {
        line.json("-device", &disks::on_ide("ide-cd", media::IDE_POSITION_FIRST, hv));
    }
}
