//! The reconciler that renews the nodes' certificates, by a job like an operator's.
//!
//! It reads the cached states every few seconds, so it follows jumps of the clock. A node that reports an invalid certificate
//! wakes it at once, because that node's mirrored guests wait for the renewal.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use muster_core::{
    names::NodeName,
    ops::{CertificatesRenew, Op},
};
use muster_host::{tasks, wall_clock_ms};
use tokio::time::sleep;

use crate::{
    driver::Request,
    leader::{
        cluster_handle::ClusterHandle,
        reconcile::{Backoff, RetryPolicy, Submitter, ask_again, routine, urgent},
    },
    nodes::certificates::{has_lapsed, is_renewal_due},
    pki::ca::may_have_data_certificate,
};

const PERIOD: Duration = Duration::from_secs(2);
/// The shortest time between two passes: nodes that connect together share one job.
const PASS_GAP: Duration = Duration::from_millis(200);
/// The pauses after a renewal that has failed or was denied.
const RETRIES: RetryPolicy = RetryPolicy { first: Duration::from_secs(15), max: Duration::from_secs(3600) };

/// Runs until it is dropped.
pub(crate) async fn run(handle: ClusterHandle) {
    let mut renewer = Renewer::default();
    loop {
        tasks::pass();
        renewer.pass(&handle).await;
        sleep(PASS_GAP).await;
        tokio::select! {
            () = sleep(PERIOD) => {}
            () = handle.nodes.certificate_lapsed() => {}
        }
    }
}

#[derive(Default)]
struct Renewer {
    /// The nodes that have not been seen with good certificates since their last renewal was submitted.
    attempts: BTreeMap<NodeName, Backoff>,
    submitter: Submitter,
}

impl Renewer {
    async fn pass(&mut self, handle: &ClusterHandle) {
        let mut nodes = self.due(handle);
        if nodes.is_empty() || self.is_held(handle, &nodes) {
            return;
        }
        // A cached state may predate a renewal.
        let silent = ask_again(&handle.nodes, &nodes).await;
        let confirmed = self.due(handle);
        nodes.retain(|node| confirmed.contains(node) && !silent.contains(node));
        if nodes.is_empty() || self.submitter.submit(handle, request(handle, &nodes)).await.is_none() {
            return;
        }
        for node in nodes {
            let before = self.attempts.get(&node).copied();
            self.attempts.insert(node, Backoff::after(RETRIES, before, Instant::now()));
        }
    }

    /// Returns the reachable nodes that are due and not in a pause, and forgets the attempts that have succeeded.
    fn due(&mut self, handle: &ClusterHandle) -> BTreeSet<NodeName> {
        let mut due = BTreeSet::new();
        let Some(cluster) = handle.view.cluster() else { return due };
        self.attempts.retain(|name, _| cluster.nodes.contains_key(name));
        for node in cluster.nodes.values().filter(|node| !node.offline) {
            let name = &node.name;
            let Some((state, _)) = handle.nodes.state(name) else { continue };
            if !is_renewal_due(&state, may_have_data_certificate(name), wall_clock_ms()) {
                self.attempts.remove(name);
                continue;
            }
            let is_paused = self.attempts.get(name).is_some_and(|it| !it.is_over(Instant::now()));
            if !is_paused && handle.nodes.not_reached(name).is_none() {
                due.insert(name.clone());
            }
        }
        due
    }

    /// Whether the queue would not run a renewal, or already has one. That may be an operator's or an earlier master's.
    fn is_held(&self, handle: &ClusterHandle, nodes: &BTreeSet<NodeName>) -> bool {
        let is_renewing = handle.view.jobs().iter().any(|view| {
            matches!(view.job.submission.op, Op::CertificatesRenew(_)) && view.job.phase.outcome().is_none()
        });
        is_renewing
            || self.submitter.refusal(Instant::now()).is_some()
            || handle.why_no_jobs().is_some()
            || handle.view.queue_rules().obstacle(request(handle, nodes)).is_some()
    }
}

fn request(handle: &ClusterHandle, nodes: &BTreeSet<NodeName>) -> Request {
    let op = CertificatesRenew { nodes: nodes.iter().cloned().collect(), new_ca: false };
    let reason = "certificates are due for renewal".to_owned();
    let mut states = nodes.iter().filter_map(|node| handle.nodes.state(node));
    if states.any(|(state, _)| has_lapsed(&state, wall_clock_ms())) {
        urgent(op, reason)
    } else {
        routine(op, reason)
    }
}
