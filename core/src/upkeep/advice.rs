//! The advice of `gnt-cluster verify` on upkeep.

use std::collections::BTreeSet;

use super::removed_generations;
use crate::{
    model::Cluster,
    params::UpkeepParams,
    text::{counted, size},
};

/// Suggests the settings that nobody has decided on. An explicit `never` is a decision.
pub fn advice(cluster: &Cluster) -> Vec<String> {
    let is_unset = |name: &str| cluster.defaults.upkeep.get(name).is_none();
    let unset = UpkeepParams::ADVISED.iter().filter(|(name, _)| is_unset(name));
    let list = Vec::from_iter(unset.map(|(name, value)| format!("{name}={value}")));
    let mut advice = Vec::new();
    if !list.is_empty() {
        advice.push(format!(
            "this cluster lacks the job retention or the scheduled checks of a new one; to set them, which deletes older \
             jobs: gnt-cluster modify --upkeep {}",
            list.join(",")
        ));
    }
    let removed = removed_generations(cluster);
    if !removed.is_empty() && is_unset("delete_removed_backups_after") {
        let owners = BTreeSet::from_iter(removed.iter().map(|it| it.owner));
        let bytes: u64 =
            removed.iter().filter_map(|it| it.generation.as_ref()).map(|it| it.stored_bytes).sum();
        advice.push(format!(
            "the backups of {} take {} on nodes, and are never pruned: see gnt-backup list --removed; to give them a \
             retention: gnt-cluster modify --upkeep delete_removed_backups_after=90d",
            counted(owners.len(), "removed instance"),
            size(bytes.div_ceil(1 << 20))
        ));
    }
    advice
}
