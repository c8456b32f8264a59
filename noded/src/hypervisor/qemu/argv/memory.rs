//! The memory of a guest: its size, the modules that were added, and its balloon.

use muster_core::{
    params::HvParams,
    spec::{DIMM_SLOTS, GuestSpec},
};
use serde_json::{Value, json};

use super::{Line, pci};
use crate::storage::MIB;

pub(super) fn add(line: &mut Line, guest: &GuestSpec) {
    let (mib, ceiling) = (guest.boot_memory_mib(), guest.be.memory_mib_max());
    let room = if ceiling > mib { format!(",slots={DIMM_SLOTS},maxmem={ceiling}M") } else { String::new() };
    line.option("-m", format!("size={mib}M{room}"));
    if guest.hv.hugepages.is_some() {
        // The name of the default memory, which Ganeti's `mem_path` keeps too.
        line.json("-object", &backend(&guest.hv, "pc.ram", mib));
        line.option("-machine", "memory-backend=pc.ram");
    }
    for (slot, mib) in guest.dimms().iter().enumerate() {
        line.json("-object", &backend(&guest.hv, &backend_id(slot), *mib));
        line.json("-device", &dimm(slot));
    }
}

pub(in super::super) fn backend_id(slot: usize) -> String {
    format!("memory{slot}")
}

pub(in super::super) fn dimm_id(slot: usize) -> String {
    format!("dimm{slot}")
}

/// Describes host memory.
pub(in super::super) fn backend(hv: &HvParams, id: &str, mib: u64) -> Value {
    let size = mib.saturating_mul(MIB);
    match hv.hugepages {
        None => json!({ "qom-type": "memory-backend-ram", "id": id, "size": size }),
        // The kernel reserves the pages when they are mapped, so a start need not wait until they are cleared.
        Some(pages) => json!({
            "qom-type": "memory-backend-memfd", "id": id, "size": size, "hugetlb": true, "hugetlbsize": pages.mib() * MIB,
        }),
    }
}

/// Describes a module. QEMU assigns addresses in order, so a migration's target arrives at the same ones.
pub(in super::super) fn dimm(slot: usize) -> Value {
    json!({ "driver": "pc-dimm", "id": dimm_id(slot), "slot": slot, "memdev": backend_id(slot) })
}

/// Describes the balloon, without an address.
pub(super) fn balloon(hv: &HvParams) -> Value {
    let mut device = json!({ "driver": "virtio-balloon-pci" });
    if hv.balloon {
        device["free-page-reporting"] = json!(true);
    }
    device
}

/// Whether the guest has a balloon that is not a part of its layout.
pub(super) fn has_own_balloon(hv: &HvParams) -> bool {
    hv.balloon && !hv.machine_layout.is_ganeti()
}

pub(super) fn add_balloon(line: &mut Line, hv: &HvParams) {
    if has_own_balloon(hv) {
        pci::add_medium(line, balloon(hv), pci::MediaSlot::Balloon, hv);
    }
}
