//! Submits a job of the upkeep, if it would start at once.

use std::time::Instant;

use muster_core::{model::Cluster, names::NodeName, ops::Op};

use crate::leader::{
    reconcile::{BusyInstances, Submitter, routine},
    state::LeaderState,
};

/// Whether the master should start no upkeep at all now.
pub(super) fn is_held(term: &LeaderState, cluster: &Cluster) -> bool {
    // A restored configuration may lack instances, which would then look removed.
    !cluster.unconfirmed.is_empty()
        || term.watcher.paused_for().is_some()
        || term.handle.why_no_jobs().is_some()
        || term.handle.view.queue_rules().pause().is_some()
}

pub(super) fn is_reachable(term: &LeaderState, cluster: &Cluster, node: &NodeName) -> bool {
    let nodes = &term.handle.nodes;
    cluster.nodes.get(node).is_some_and(|it| !it.offline)
        && nodes.state(node).is_some()
        && nodes.not_reached(node).is_none()
}

/// Returns whether the job was submitted. It is not if any unfinished job needs its locks, or the configuration has changed:
/// a restore that ran first could pass the backups that it is to delete on to a new instance.
pub(super) async fn submit(
    term: &LeaderState,
    cluster: &Cluster,
    submitter: &mut Submitter,
    op: Op,
    parameter: &str,
) -> bool {
    let view = &term.handle.view;
    let request = || routine(op.clone(), format!("upkeep: {parameter}"));
    submitter.refusal(Instant::now()).is_none()
        && view.queue_rules().obstacle(request()).is_none()
        && BusyInstances::observe(view, |job| !job.is_unlocked()).conflict(&op.locks()).is_none()
        && view.cluster().is_some_and(|now| now.serial == cluster.serial)
        && submitter.submit(&term.handle, request()).await.is_some()
}
