//! Lists the pools regularly, and reports the volumes that they lack.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{model::Cluster, names::NodeName, problems::Key, storage::Pool, verify::VerifyCode};
use muster_host::tasks;
use tokio::time::sleep;

use super::reports::PoolReports;
use crate::leader::{
    guests::lost_volumes::Defect,
    health::checks::{Busy, Findings},
    reconcile::fresh_states,
    state::LeaderState,
};

/// A new master first needs the nodes' states.
const FIRST_DELAY: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(60);
/// A pool that cannot list its volumes has to open each one, so it is asked only in one of so many passes.
const PASSES_PER_INSPECTION: u32 = 15;

pub(crate) fn findings(
    term: &LeaderState,
    cluster: &Cluster,
    busy: &Busy,
    away: &BTreeSet<NodeName>,
    findings: &mut Findings,
) {
    let Some(defects) = term.lost_volumes.defects(cluster) else {
        // A problem of the previous master must not count as resolved.
        findings
            .unchecked
            .extend(cluster.nodes.keys().map(|node| Key::Node(VerifyCode::NodeDisk, node.to_string())));
        return;
    };
    for (volume, Defect { node, text }) in defects {
        if !busy.has_file(&volume.to_string()) && away.iter().all(|it| it.as_str() != node) {
            findings.error("node", &node, VerifyCode::NodeDisk, text);
        }
    }
}

/// Lists the pools that have volumes. Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    sleep(FIRST_DELAY).await;
    for pass in (0..PASSES_PER_INSPECTION).cycle() {
        tasks::pass();
        if let Some(cluster) = term.handle.view.cluster() {
            let reached = fresh_states(&term.handle.nodes, &cluster).into_keys().collect();
            let is_due = |pool: &Pool| {
                (pool.kind.lists || pass == 0) && cluster.instances_in_pool(&pool.name).next().is_some()
            };
            let busy_before = Busy::begin(&term.handle.view);
            let reports = PoolReports::collect(&term, &cluster, &reached, is_due).await;
            let busy_after = Busy::begin(&term.handle.view);
            let now = term.handle.view.cluster();
            let is_busy = |volume: &str| busy_before.has_file(volume) || busy_after.has_file(volume);
            term.lost_volumes.update(reports.verdicts(is_busy), now.as_deref().unwrap_or(&cluster));
        }
        sleep(PERIOD).await;
    }
}
