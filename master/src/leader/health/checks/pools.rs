//! The state and free space of storage pools.

use std::{cell::LazyCell, collections::BTreeSet};

use muster_core::{
    model::{Cluster, Instance},
    names::NodeName,
    storage::PoolName,
    text::size,
    verify::VerifyCode,
};
use muster_proto::v1;

use super::findings::Findings;
use crate::leader::{health::sharing::Sharing, hosts::host_facts::HostFactsStore, state::LeaderState};

/// A thinly provisioned pool with less free space is reported.
const FREE_PERCENT_MIN: u64 = 5;

/// Checks the results of the last poll. Nodes report on their built-in pools with their state.
pub(crate) fn polled_pools(
    facts: &HostFactsStore,
    cluster: &Cluster,
    away: &BTreeSet<NodeName>,
    findings: &mut Findings,
) {
    for pool in cluster.pools.iter().filter(|pool| !pool.name.is_built_in()) {
        let users = LazyCell::new(|| {
            let volumes = cluster.instances_in_pool(&pool.name).flat_map(|it| it.owned_volumes());
            BTreeSet::from_iter(volumes.filter(|(_, it)| it.pool == pool.name).map(|(node, _)| node))
        });
        for node in cluster.nodes_of(pool).filter(|node| !away.contains(*node)) {
            if let Some(report) = facts.report(node, &pool.name) {
                pool_health(&pool.name, &report, report.problem.is_some() && users.contains(node), findings);
            }
        }
    }
}

/// Reports the local pools that several nodes share.
pub(super) fn sharing_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for sharing in cluster.pools.iter().flat_map(|pool| Sharing::find(term, cluster, pool)) {
        findings.error("node", sharing.nodes[0], VerifyCode::NodeStorage, sharing.to_string());
    }
}

/// Checks one report. An unusable pool is an error only on a node that needs it for a disk.
pub(crate) fn pool_health(
    name: &PoolName,
    report: &v1::PoolReport,
    is_needed: bool,
    findings: &mut Findings,
) {
    if let Some(problem) = &report.problem {
        let add = if is_needed { Findings::error } else { Findings::warning };
        add(
            findings,
            "node",
            &report.node,
            VerifyCode::NodeStorage,
            format!("cannot use pool {name}: {problem}"),
        );
    }
    let space = report.space.as_ref().filter(|_| !name.is_built_in()).and_then(|space| {
        let is_low = space.thin && space.free_mib < space.total_mib / 100 * FREE_PERCENT_MIN;
        let full = space.full.as_ref().map(|why| format!("it takes no new volumes: {why}"));
        full.or_else(|| is_low.then(|| format!("less than {FREE_PERCENT_MIN} % of its space is free")))
    });
    for warning in report.warnings.iter().chain(&space) {
        findings.warning("node", &report.node, VerifyCode::NodeStorage, format!("pool {name}: {warning}"));
    }
}

/// Warns before the sparse disks in `storage_dir` fill its file system, which would pause their guests.
pub(super) fn file_space(
    node: &NodeName,
    instances: &[&Instance],
    state: &v1::NodeState,
    findings: &mut Findings,
) {
    let disks = instances.iter().flat_map(|it| it.disks.iter().map(move |disk| (it, disk)));
    let local = disks.filter(|(it, disk)| {
        disk.volumes(&it.primary).any(|(on, volume)| on == node && volume.pool == PoolName::FILE)
    });
    let free = state.disk_free_mib;
    if free < state.disk_total_mib.saturating_mul(FREE_PERCENT_MIN) / 100
        && free < local.map(|(_, disk)| disk.size_mib).sum()
    {
        let text = format!("pool file: less than {FREE_PERCENT_MIN} % of its space is free ({})", size(free));
        findings.warning("node", node, VerifyCode::NodeStorage, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_space_is_reported_if_the_disks_could_fill_it() {
        let cluster = muster_core::ops::examples::cluster();
        for (disk_total_mib, disk_free_mib, count) in
            [(10_000, 499, 1), (10_000, 500, 0), (1 << 21, 9_000, 0), (0, 0, 0)]
        {
            let (state, mut found) =
                (v1::NodeState { disk_total_mib, disk_free_mib, ..Default::default() }, Findings::default());
            file_space(&cluster.master, &Vec::from_iter(cluster.instances.values()), &state, &mut found);
            assert_eq!(found.all.len(), count, "{disk_free_mib} of {disk_total_mib}");
        }
    }
}
