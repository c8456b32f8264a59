//! The space of thick and thin pools.

use muster_proto::v1;

use super::report::LogicalVolume;
use crate::storage::{MIB, Space};

/// A thin pool takes no new volumes above this use, so that the existing ones can still grow.
const THIN_PERCENT_MAX: u32 = 80;

/// Describes a volume group of which the cluster's thick volumes take `own` bytes.
pub(super) fn thick([total, free]: [u64; 2], own: u64) -> v1::PoolSpace {
    v1::PoolSpace {
        total_mib: total / MIB,
        free_mib: free / MIB,
        capacity_mib: (free + own) / MIB,
        ..v1::PoolSpace::default()
    }
}

pub(super) fn thin(vg: &str, pool: &LogicalVolume) -> v1::PoolSpace {
    let (name, [data, metadata]) = (&pool.name, pool.usage.unwrap_or_default());
    let full = if pool.zeroes() {
        (data.max(metadata) > THIN_PERCENT_MAX * 100).then(|| format!(
            "thin pool {vg}/{name} has used {} % of its data and {} % of its metadata space, and the limit is {THIN_PERCENT_MAX} %", data / 100, metadata / 100))
    } else {
        Some(format!(
            "thin pool {vg}/{name} would show old data in new volumes: run lvchange --zero y {vg}/{name}"
        ))
    };
    let space = Space { total: pool.bytes, free: pool.bytes - pool.bytes / 10_000 * u64::from(data) };
    v1::PoolSpace { full, metadata_percent: pool.usage.map(|_| metadata / 100), ..space.thin() }
}
