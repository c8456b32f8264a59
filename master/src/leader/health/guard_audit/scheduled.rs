//! The scheduled audit, whose findings become problems.

use std::{sync::Arc, time::Duration};

use muster_core::{engine::MASTER_USER, rehearse::AuditTally, upkeep::GuardAudit};
use muster_host::{tasks, wall_clock_ms};
use tokio::time::sleep;
use tonic::Status;

use super::run::{Audit, AuditRequest};
use crate::leader::state::LeaderState;

const PERIOD: Duration = Duration::from_secs(3);
/// The pause after an audit that could not be done or stored.
const RETRY_PAUSE: Duration = Duration::from_secs(600);

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    loop {
        tasks::idle(sleep(PERIOD)).await;
        if let Err(status) = tasks::idle(pass(&term)).await {
            tracing::warn!(why = status.message(), "could not audit the instances");
            tasks::idle(sleep(RETRY_PAUSE)).await;
        }
    }
}

/// Returns the interval of the audit; `None` while it is off, or its record may not be stored.
fn interval_ms(term: &LeaderState) -> Option<u64> {
    let cluster = term.handle.view.cluster()?;
    if cluster.is_upgrading { None } else { cluster.defaults.upkeep().audit_guards_every.0 }
}

async fn pass(term: &LeaderState) -> Result<(), Status> {
    let Some(cluster) = term.handle.view.cluster() else { return Ok(()) };
    if cluster.is_upgrading || term.handle.why_no_jobs().is_some() {
        return Ok(());
    }
    let Some(every_ms) = interval_ms(term) else { return forget(term).await };
    if !term.upkeep.guard_audit.get().is_due(every_ms, wall_clock_ms()) || term.watcher.paused_for().is_some()
    {
        return Ok(());
    }
    let request = AuditRequest {
        user: MASTER_USER.to_owned(),
        instances: cluster.instances.keys().cloned().collect(),
        script: None,
        set: Vec::new(),
    };
    let mut audit = Audit::begin(term.handle.clone(), cluster, request).await;
    let mut denials = 0;
    while !audit.is_finished() {
        if interval_ms(term).is_none() {
            return Ok(());
        }
        denials += audit.next_chunk().await?.len();
    }
    tracing::info!(denials, doubts = audit.tally.doubts.len(), "audited the instances");
    record(term, &audit.tally).await
}

/// Stores the results of an audit of all instances by all installed scripts, if such audits are scheduled.
///
/// # Errors
/// When the record cannot be committed.
pub(crate) async fn record(term: &LeaderState, tally: &AuditTally) -> Result<(), Status> {
    if interval_ms(term).is_none() {
        return Ok(());
    }
    let stored = term.upkeep.guard_audit.update(&term.handle, |last| {
        last.record(tally, wall_clock_ms());
        Ok(())
    });
    stored.await
}

/// Empties the record, so that a schedule which is turned on again starts with a new audit.
async fn forget(term: &LeaderState) -> Result<(), Status> {
    if *term.upkeep.guard_audit.get() == GuardAudit::default() {
        return Ok(());
    }
    let stored = term.upkeep.guard_audit.update(&term.handle, |last| {
        *last = GuardAudit::default();
        Ok(())
    });
    stored.await
}
