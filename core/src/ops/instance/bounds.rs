//! Bounds on the resources of an instance. They are far above what hosts have, and serve to prevent overflow in sums
//! and to catch typos.

use crate::ops::Refusal;

/// Most memory of an instance: 16 TiB.
pub const MEMORY_MIB_MAX: u64 = 16 * 1024 * 1024;
/// Most virtual processors of an instance: as many as any hypervisor offers.
pub const VCPUS_MAX: u32 = 1024;
/// The largest disk: 1 PiB.
pub const DISK_MIB_MAX: u64 = 1024 * 1024 * 1024;

/// A size as it is typed: `512M`, `10G`, `2T`.
fn size(mib: u64) -> String {
    match mib {
        0 => "0".to_owned(),
        _ if mib.is_multiple_of(1 << 20) => format!("{}T", mib >> 20),
        _ if mib.is_multiple_of(1 << 10) => format!("{}G", mib >> 10),
        _ => format!("{mib}M"),
    }
}

/// Refuses a memory size out of bounds.
pub(crate) fn memory(mib: u64) -> Result<(), Refusal> {
    if !(1..=MEMORY_MIB_MAX).contains(&mib) {
        return Err(Refusal(format!("memory must be from 1M to 16T, not {}", size(mib))));
    }
    Ok(())
}

/// Refuses a number of processors out of bounds.
pub(crate) fn vcpus(count: u32) -> Result<(), Refusal> {
    if !(1..=VCPUS_MAX).contains(&count) {
        return Err(Refusal(format!("an instance must have from 1 to {VCPUS_MAX} vCPUs, not {count}")));
    }
    Ok(())
}

/// Refuses a disk size out of bounds; `disk` names it in the refusal.
pub(crate) fn disk(disk: &str, mib: u64) -> Result<(), Refusal> {
    if !(1..=DISK_MIB_MAX).contains(&mib) {
        return Err(Refusal(format!("the size of disk {disk} must be from 1M to 1024T, not {}", size(mib))));
    }
    Ok(())
}
