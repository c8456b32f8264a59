//! Names the settings that a rollback takes back. Some, such as `on_failure`, would otherwise go unnoticed until a host dies.

use std::collections::BTreeSet;

use crate::{
    devices::Device,
    model::{Cluster, Instance},
    params::Params,
};

fn changes<T: Params>(before: &T, after: &T) -> Vec<String> {
    let changed = before.entries().zip(after.entries()).filter(|((_, old), (_, new))| old != new);
    changed.map(|((def, old), (_, new))| format!("{0}={old} becomes {0}={new}", def.name)).collect()
}

/// Describes what changes besides the data. The values of OS parameters and user data may be secret, and are left out.
pub(crate) fn warnings(cluster: &Cluster, before: &Instance, after: &Instance, source: &str) -> Vec<String> {
    let mut reset = changes(&cluster.be_of(before), &cluster.be_of(after));
    reset.extend(changes(&cluster.hv_of(before), &cluster.hv_of(after)));
    reset.extend((before.os != after.os).then(|| format!("OS {} becomes {}", before.os, after.os)));
    let [old, new] =
        [before, after].map(|it| BTreeSet::from_iter(it.params.os.iter().chain(it.params.os_private.iter())));
    reset.extend(BTreeSet::from_iter(
        old.symmetric_difference(&new).map(|(name, _)| format!("OS parameter {name}")),
    ));
    reset.extend((before.cloud_init != after.cloud_init).then(|| "the cloud-init settings".to_owned()));
    for (index, disk) in before.disks.iter().enumerate() {
        if after
            .disks
            .iter()
            .any(|it| it.id == disk.id && (it.size_mib, &it.params) != (disk.size_mib, &disk.params))
        {
            reset.push(format!("the size or parameters of disk {}", disk.label(index)));
        }
    }
    let mut warnings = Vec::new();
    for (index, nic) in before.nics.iter().enumerate() {
        match after.nics.iter().find(|it| it.id == nic.id) {
            Some(restored) => reset.extend((restored != nic).then(|| format!("NIC {}", nic.label(index)))),
            None => warnings.push(format!("NIC {} is not in {source}, and is removed", nic.label(index))),
        }
    }
    if !reset.is_empty() {
        warnings.push(format!("these settings return to their values in {source}: {}", reset.join("; ")));
    }
    warnings
}
