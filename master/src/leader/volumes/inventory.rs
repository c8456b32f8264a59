//! Remembers the volumes that the last listing of their pool has found missing, so that they are problems.
//!
//! Only a listing that has succeeded changes what is known of a volume.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{model::Cluster, names::NodeName, problems::Key, storage::Pool, verify::VerifyCode};
use muster_host::{lock, tasks};
use tokio::time::sleep;
use uuid::Uuid;

use super::reports::{Defect, PoolReports};
use crate::leader::{
    checks::{Busy, Findings},
    reconcile::fresh_states,
    state::LeaderState,
};

/// A new master first needs the nodes' states.
const FIRST_DELAY: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(60);
/// A pool that cannot list its volumes has to open each one, so it is asked only in one of so many passes.
const PASSES_PER_INSPECTION: u32 = 15;

/// The defects by volume; `None` before the first listing.
#[derive(Debug, Default)]
pub(crate) struct Inventory(Mutex<Option<BTreeMap<Uuid, Defect>>>);

impl Inventory {
    /// Takes in new reports, except for the volumes on which jobs have worked meanwhile.
    pub(crate) fn update(
        &self,
        reports: &PoolReports<'_>,
        cluster: &Cluster,
        is_busy: impl Fn(&str) -> bool,
    ) {
        let mut known = lock(&self.0);
        let defects = known.get_or_insert_default();
        for (volume, defect) in reports.verdicts().filter(|(volume, _)| !is_busy(&volume.to_string())) {
            match defect {
                Some(defect) => drop(defects.insert(volume, defect)),
                None => drop(defects.remove(&volume)),
            }
        }
        if !defects.is_empty() {
            let listed = listed_volumes(cluster);
            defects.retain(|volume, _| listed.contains(volume));
        }
    }

    pub(crate) fn findings(
        &self,
        cluster: &Cluster,
        busy: &Busy,
        away: &BTreeSet<NodeName>,
        findings: &mut Findings,
    ) {
        let known = lock(&self.0);
        let Some(defects) = &*known else {
            // A problem of the previous master must not count as resolved.
            findings
                .unchecked
                .extend(cluster.nodes.keys().map(|node| Key::Node(VerifyCode::NodeDisk, node.to_string())));
            return;
        };
        if defects.is_empty() {
            return;
        }
        let listed = listed_volumes(cluster);
        for (volume, Defect { node, text }) in defects {
            if listed.contains(volume)
                && !busy.has_file(&volume.to_string())
                && away.iter().all(|it| it.as_str() != node)
            {
                findings.error("node", node, VerifyCode::NodeDisk, text.clone());
            }
        }
    }
}

fn listed_volumes(cluster: &Cluster) -> BTreeSet<Uuid> {
    cluster.instances.values().flat_map(|it| it.owned_volumes()).map(|(_, volume)| volume.name).collect()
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
            term.volumes.update(&reports, now.as_deref().unwrap_or(&cluster), is_busy);
        }
        sleep(PERIOD).await;
    }
}
