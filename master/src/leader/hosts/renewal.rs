//! Renews the nodes' certificates when they are due.

use std::{sync::Arc, time::Duration};

use muster_core::{
    names::NodeName,
    ops::{CertificatesRenew, Op},
};
use muster_host::tasks;
use muster_proto::v1;

use crate::{
    driver::{Command, Request, SubmitRefusal},
    leader::state::LeaderState,
    pki::ca::may_have_data_certificate,
};

/// How often certificates are looked at.
const RENEW_PERIOD: Duration = Duration::from_secs(3600);
/// A leaf certificate lives for 365 days and is renewed at two thirds of that.
const RENEW_DAYS_LEFT: i64 = 122;

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    let mut ticks = tokio::time::interval(RENEW_PERIOD);
    loop {
        tasks::idle(ticks.tick()).await;
        renew_due(&term).await;
    }
}

/// Renews the nodes' certificates that are due, by a job like an operator's.
async fn renew_due(term: &LeaderState) {
    let Some(cluster) = term.handle.view.cluster() else { return };
    let due = |name: &&NodeName| {
        let is_due = term.handle.nodes.state(name).is_some_and(|(state, _)| is_due(name, &state));
        is_due && term.handle.nodes.not_reached(name).is_none()
    };
    let nodes: Vec<NodeName> = cluster.nodes.keys().filter(due).cloned().collect();
    if nodes.is_empty() || term.handle.why_no_jobs().is_some() {
        return;
    }
    let op = Op::CertificatesRenew(CertificatesRenew { nodes, new_ca: false });
    let reason = "certificates are due for renewal".to_owned();
    let request = Request { reason, ..Request::new(op, "muster-masterd") };
    let submitted = Box::new(|result: Result<u64, SubmitRefusal>| match result {
        Ok(job) => tracing::info!(job, "renewing certificates that are due"),
        Err(error) => tracing::error!(%error, "could not submit the renewal of certificates"),
    });
    if let Err(error) = term.handle.send(Command::Submit(Box::new(request), submitted)).await {
        tracing::warn!(%error, "could not submit the renewal of certificates");
    }
}

/// Whether a node's certificate is in the last third of its life, or its data certificate is. A node that has no certificate at all is not renewed but added.
fn is_due(name: &NodeName, state: &v1::NodeState) -> bool {
    let data_due = state.data_certificate_due && may_have_data_certificate(name);
    !state.certificate_fingerprint.is_empty() && (state.certificate_days < RENEW_DAYS_LEFT || data_due)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_renewed_in_the_last_third_of_their_life() {
        for (name, days, fingerprint, data_due, due) in [
            ("node2", 364, "ab", false, false),
            ("node2", 122, "ab", false, false),
            ("node2", 121, "ab", false, true),
            ("node2", -1, "ab", false, true),
            ("node2", 0, "", false, false),
            ("node2", 364, "ab", true, true),
            ("node2", 0, "", true, false),
            // It would be due for ever: its data certificate is never signed.
            ("muster-master", 364, "ab", true, false),
            ("muster-master", 121, "ab", true, true),
        ] {
            let state = v1::NodeState {
                certificate_days: days,
                certificate_fingerprint: fingerprint.to_owned(),
                data_certificate_due: data_due,
                ..v1::NodeState::default()
            };
            let found = is_due(&NodeName::parse(name).unwrap(), &state);
            assert_eq!(found, due, "{name}, {days} days, fingerprint {fingerprint:?}, data {data_due}");
        }
    }
}
