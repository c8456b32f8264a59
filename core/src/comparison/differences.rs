//! Describes how the instance that the nodes have differs from the configured one.

use super::current::Case;
use crate::{
    devices::Device,
    model::{Disk, Instance},
};

/// Lists the differences, except those in the states of replicas, which are recorded without an admin.
pub(super) fn differences(case: &Case<'_>, after: &Instance) -> Vec<String> {
    let (before, primary) = (case.instance, &after.primary);
    let mut lines = Vec::new();
    if *primary != before.primary {
        let verb = if case.found.is_up_on(primary) { "runs" } else { "is" };
        lines.push(format!("it {verb} on {primary}, not on {}", before.primary));
    } else if after.generation != before.generation {
        lines.push(format!(
            "its generation is {}, not {}: it has changed nodes",
            after.generation, before.generation
        ));
    }
    match (before.up, after.up) {
        (false, true) => lines.push("it is marked down, but its guest runs".to_owned()),
        (true, false) => lines.push("it is marked up, but has been shut down".to_owned()),
        (true, true) | (false, false) => {}
    }
    for (index, (old, new)) in before.disks.iter().zip(&after.disks).enumerate() {
        let found = of_disk(case, old, new).into_iter();
        lines.extend(found.map(|line| format!("disk {}: {line}", old.label(index))));
    }
    lines
}

fn of_disk(case: &Case<'_>, old: &Disk, new: &Disk) -> Vec<String> {
    let Some(current) = case.copies(old).into_iter().find(|it| it.volume.name == new.volume.name) else {
        return vec!["no node has a copy".to_owned()];
    };
    let mut lines = Vec::new();
    if new.volume.name != old.volume.name {
        lines.push(format!("its newest copy is {}/{} on {}", new.volume.pool, new.volume.id(), current.node));
    }
    if new.size_mib != old.size_mib {
        lines.push(format!("it has {} MiB, not {} MiB", new.size_mib, old.size_mib));
    }
    for replica in new.mirrors.iter().filter(|it| !old.has_volume(it.volume.name)) {
        lines.push(format!("it has a new replica on {}", replica.node));
    }
    lines
}
