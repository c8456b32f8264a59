//! The scheduled verification, whose findings become problems, and the manual one, which can close them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{
    problems::{Finding, Key},
    upkeep::is_due,
};
use muster_host::{tasks, wall_clock_ms};
use muster_proto::v1;
use tokio::{task::block_in_place, time::sleep};
use tonic::Status;

use super::run::{Examined, examine};
use crate::leader::{
    guests::running_guests::RunningGuests,
    health::{checks::Busy, monitor::cached_findings},
    state::LeaderState,
    upkeep_records::Verification,
};

const PERIOD: Duration = Duration::from_secs(3);
/// While the last verification has findings, it is repeated this often, so that their problems close.
const REPEAT_MS: u64 = 3_600_000;
/// The pause after a verification that could not be done.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The most findings that are stored, the errors first.
const FINDINGS_MAX: usize = 1_000;

/// Carries out `gnt-cluster verify`, and forgets the stored findings that it disproves.
///
/// # Errors
/// When there is no cluster here, or it is destroyed meanwhile.
pub(crate) async fn verify(term: &LeaderState) -> Result<v1::VerifyResponse, Status> {
    let Examined { response, deep } = examine(term).await?;
    let (found, away) = (BTreeSet::from_iter(deep.iter().map(Finding::key)), away(term));
    let stands = |finding: &Finding| found.contains(&finding.key()) || is_of(finding, &away);
    if !term.upkeep.verification.get().findings.iter().all(stands) {
        let updated = term.upkeep.verification.update(&term.handle, |last| {
            last.findings.retain(stands);
            Ok(())
        });
        if let Err(status) = updated.await {
            tracing::debug!(why = status.message(), "could not record the verification");
        }
    }
    Ok(response)
}

/// Returns the nodes that cannot be asked now. What was found on them stands.
fn away(term: &LeaderState) -> BTreeSet<String> {
    let Some(cluster) = term.handle.view.cluster() else { return BTreeSet::new() };
    let away =
        cluster.nodes.values().filter(|it| !it.offline && term.handle.nodes.not_reached(&it.name).is_some());
    away.map(|it| it.name.to_string()).collect()
}

fn is_of(finding: &Finding, nodes: &BTreeSet<String>) -> bool {
    matches!(finding.key(), Key::Node(_, node) if nodes.contains(&node))
}

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    loop {
        tasks::idle(sleep(PERIOD)).await;
        if let Err(status) = tasks::idle(pass(&term)).await {
            tracing::warn!(why = status.message(), "could not verify the cluster");
            tasks::idle(sleep(RETRY_PAUSE)).await;
        }
    }
}

async fn pass(term: &LeaderState) -> Result<(), Status> {
    let (Some(cluster), None) = (term.handle.view.cluster(), term.handle.why_no_jobs()) else {
        return Ok(());
    };
    let last = term.upkeep.verification.get();
    let Some(every_ms) = cluster.defaults.upkeep().verify_every.0 else {
        return if last.findings.is_empty() { Ok(()) } else { store(term, Verification::default()).await };
    };
    let Some(last_ms) = last.at_ms.or(term.upkeep.calendar.get().began_ms()) else { return Ok(()) };
    let (pause_ms, now_ms) = (if last.findings.is_empty() { every_ms } else { REPEAT_MS }, wall_clock_ms());
    if !is_due(last_ms, pause_ms, now_ms) || term.watcher.paused_for().is_some() {
        return Ok(());
    }
    let mut findings = examine(term).await?.deep;
    // The monitor closes the problems that it can see as soon as they are solved.
    let cluster = term.handle.cluster()?;
    let (running, busy) = (RunningGuests::new(&term.handle, &cluster), Busy::begin(&term.handle.view));
    let (cached, _) = block_in_place(|| cached_findings(term, &cluster, &running, &busy));
    let (known, away) = (BTreeSet::from_iter(cached.all.iter().map(Finding::key)), away(term));
    findings.retain(|it| !it.is_planned && !known.contains(&it.key()) && !is_of(it, &away));
    findings.extend(last.findings.iter().filter(|it| is_of(it, &away)).cloned());
    findings.sort_by_key(|it| !it.error);
    findings.truncate(FINDINGS_MAX);
    tracing::info!(findings = findings.len(), "verified the cluster");
    store(term, Verification { at_ms: Some(now_ms), findings }).await
}

async fn store(term: &LeaderState, verification: Verification) -> Result<(), Status> {
    let stored = term.upkeep.verification.update(&term.handle, |last| {
        *last = verification;
        Ok(())
    });
    stored.await
}
