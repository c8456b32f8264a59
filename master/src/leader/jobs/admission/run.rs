//! The order of the checks.

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures::{FutureExt, future::try_join_all};
use muster_core::{
    engine::{Admitted, Input},
    ops::{AdmissionFacts, Op, Refusal},
};
use muster_proto::transport::{refusal_of, refusal_status};
use tonic::Status;

use super::{
    Patience, hosts, inquiry, level, os, placement, restarts, storage, stray_guest, subject::Subject,
};
use crate::leader::state::LeaderState;

/// The children of a job that are checked at once. Each may call every node.
const CHILDREN_AT_ONCE: usize = 20;

/// Completes an operation with what it must know from the nodes, and refuses it if one lacks something.
pub(crate) async fn admit(
    term: &LeaderState,
    op: &mut Op,
    patience: Patience,
) -> Result<AdmissionFacts, Status> {
    let handle = &term.handle;
    let Some(cluster) = handle.view.cluster() else { return Ok(AdmissionFacts::default()) };
    inquiry::complete(term, &cluster, op).await?;
    let (cluster, known) = (handle.cluster()?, term.hosts());
    let subject = Subject::new(term, &cluster, &known, op, patience);
    level::check(term, &subject)?;
    // Each child is admitted again in its turn. A parent that does not wait for their results is refused
    // here, so that it does not begin what cannot be completed.
    let children =
        subject.plan().into_iter().filter(|plan| !plan.awaits_follow_ups).flat_map(|plan| &plan.follow_ups);
    let children =
        Vec::from_iter(children.map(|child| Subject::new(term, &cluster, &known, &child.op, patience)));
    // Placement avoids the nodes that would fail these checks.
    let named = Some(&subject).filter(|it| !it.is_open());
    let plans = Vec::from_iter(named.into_iter().chain(&children).filter_map(Subject::plan));
    hosts::check_reachable(handle, &cluster, &plans, patience).await?;
    stray_guest::check(handle, &subject).await?;
    hosts::check_shared_dir(handle, &cluster, &plans, patience).await?;
    hosts::check_firewalls(handle, &cluster, &plans, patience).await?;
    restarts::check(handle, &subject).await?;
    let mut findings = gather(term, &subject).await?;
    for some in children.chunks(CHILDREN_AT_ONCE) {
        let found =
            try_join_all(Vec::from_iter(some.iter().map(|child| gather_for_child(term, child)))).await?;
        findings.adopted_mib.extend(found.into_iter().flat_map(|it| it.adopted_mib));
    }
    hosts::check_programs(term, &cluster, &plans, patience).await?;
    if subject.op.placement().is_some() || !children.is_empty() || subject.preview.is_err() {
        // The job must decide by reports that are no older than these.
        handle.answer(Input::Hosts(term.hosts())).await;
    }
    Ok(findings)
}

async fn gather(term: &LeaderState, subject: &Subject<'_>) -> Result<AdmissionFacts, Status> {
    os::check(&term.handle, subject).await?;
    storage::check_new_pool(term, subject).await?;
    storage::refresh_pools(term, subject).await;
    storage::check_local_pools(term, subject).await?;
    Ok(AdmissionFacts {
        adopted_mib: storage::adopted_sizes(term, subject).await?,
        unfit_nodes: placement::unfit_nodes(term, subject).await?,
        pending: term.pending(subject.op),
        node_facts: term.facts_for(subject.op),
    })
}

async fn gather_for_child(term: &LeaderState, child: &Subject<'_>) -> Result<AdmissionFacts, Status> {
    let found = gather(term, child).await;
    found.map_err(|why| {
        let text = format!("{}: {}", child.op.target(), why.message());
        refusal_status(why.code(), refusal_of(&why).reworded(text))
    })
}

/// Performs [`muster_core::engine::Effect::Admit`].
pub(crate) async fn admit_queued(term: Arc<LeaderState>, job: u64, mut op: Op, is_urgent: bool) {
    let patience = if is_urgent { Patience::URGENT } else { Patience::NORMAL };
    let found = conclude(admit(&term, &mut op, patience)).await;
    let answer = found.map(|findings| Box::new(Admitted { op, findings }));
    term.handle.answer(Input::Admitted(job, answer)).await;
}

/// Returns an answer whatever becomes of the checks, because the job and its siblings wait for one.
async fn conclude(
    checks: impl Future<Output = Result<AdmissionFacts, Status>>,
) -> Result<AdmissionFacts, Refusal> {
    match AssertUnwindSafe(checks).catch_unwind().await {
        Ok(found) => found.map_err(|status| refusal_of(&status)),
        // Ending the daemon would not help: the next master would check the same job.
        Err(_) => Err(Refusal::other("its checks panicked, which is a bug; see the master's log".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_refuses_the_job_instead_of_leaving_it_waiting() {
        let refusal = conclude(async { panic!("a bug") }).await.unwrap_err();
        assert!(refusal.message.contains("panicked"), "{refusal:?}");
    }
}
