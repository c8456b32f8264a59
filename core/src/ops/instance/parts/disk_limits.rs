//! Keeps the I/O limits of an instance when its disks are replaced, so that a project's member cannot shed them.

use crate::{
    model::{Cluster, Instance},
    params::{DiskParams, Overrides, resolve},
};

/// Returns the lowest of each limit that the instance's disks set themselves, if it is below the cluster's default.
fn strictest(cluster: &Cluster, instance: &Instance) -> Overrides<DiskParams> {
    let defaults = DiskParams::LIMITS.into_iter().zip(resolve(&[&cluster.defaults.disk]).limits());
    let lowest = |(name, default)| {
        let values = instance.disks.iter().filter_map(|disk| disk.params.get(name)?.parse::<u32>().ok());
        Some((
            name,
            values.filter(|limit| *limit > 0 && (default == 0 || *limit < default)).min()?.to_string(),
        ))
    };
    Overrides::from_pairs(defaults.filter_map(lowest)).expect("the values were stored")
}

/// Gives each disk the limits that it had `before`. One that is new gets the strictest of the others'.
pub(in crate::ops) fn keep(cluster: &Cluster, before: &Instance, after: &mut Instance) {
    let (is_limit, count) = (|name: &str| DiskParams::LIMITS.contains(&name), after.data_disks().len());
    for disk in &mut after.disks[..count] {
        let old = before.disks.iter().find(|old| old.id == disk.id);
        let limits =
            old.map_or_else(|| strictest(cluster, before), |old| old.params.without(|name| !is_limit(name)));
        disk.params = disk.params.without(is_limit).under(&limits);
    }
}
