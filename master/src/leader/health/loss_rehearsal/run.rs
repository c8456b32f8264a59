//! Rehearses the loss of nodes, for `gnt-hooks rehearse --lose` and `gnt-cluster verify`.

use std::{collections::BTreeSet, time::Duration};

use muster_core::{
    engine::MASTER_USER,
    model::{Cluster, Instance},
    names::NodeName,
    recovery,
};
use muster_host::wall_clock_ms;
use muster_proto::v1;
use tokio::time::timeout;
use tonic::Status;

use super::{loss::Loss, sandbox::Sandboxes};
use crate::leader::{
    guests::recovery::{Readiness, in_order},
    state::LeaderState,
};

const REHEARSAL_LIMIT: Duration = Duration::from_secs(600);
/// `verify` rehearses the first instance of at most this many nodes, within this time.
const SAMPLES_MAX: usize = 16;
const SAMPLES_LIMIT: Duration = Duration::from_secs(20);

/// Runs several losses side by side to their ends, so that they share each node's sandbox.
async fn play(losses: &mut [Loss], sandboxes: &mut Sandboxes<'_>) {
    loop {
        let mut questions = Vec::new();
        for (index, loss) in losses.iter_mut().enumerate() {
            questions.extend(loss.questions().into_iter().map(|call| (index, call)));
        }
        if questions.is_empty() {
            return;
        }
        let reports = sandboxes.answer(&Vec::from_iter(questions.iter().map(|(_, call)| call))).await;
        for ((index, call), report) in questions.into_iter().zip(reports) {
            losses[index].answer(call.id, report);
        }
    }
}

fn stays(instance: &Instance, wanted: bool, reason: String) -> v1::RehearsedRecovery {
    v1::RehearsedRecovery { instance: instance.name.to_string(), wanted, reason, ..Default::default() }
}

/// Splits a node's running instances into those whose recovery would be tried, in its order, and the others.
fn triage(
    readiness: &Readiness<'_>,
    cluster: &Cluster,
    node: &NodeName,
) -> (Vec<Instance>, Vec<v1::RehearsedRecovery>) {
    let (mut tried, mut others) = (Vec::new(), Vec::new());
    let uncovered = cluster.primaries_on(node).filter(|it| it.up && !recovery::is_covered(cluster, it));
    for instance in in_order(cluster, node).into_iter().chain(uncovered) {
        match readiness.info(instance).map(|info| info.obstacle) {
            Some(None) => tried.push(instance.clone()),
            Some(Some(obstacle)) => others.push(stays(instance, true, obstacle)),
            None => others.push(stays(instance, false, "it does not have on_failure=recover".to_owned())),
        }
    }
    (tried, others)
}

/// Predicts what becomes of each running instance of a node if that node is lost now.
pub(crate) async fn rehearse_loss(
    term: &LeaderState,
    cluster: &Cluster,
    node: &NodeName,
    user: String,
) -> Result<v1::RehearseLossResponse, Status> {
    // A node that has just died must not count as a target.
    let online = Vec::from_iter(cluster.nodes.values().filter(|it| !it.offline).map(|it| it.name.clone()));
    term.handle.nodes.refresh_live(&online).await;
    let (tried, others) =
        triage(&Readiness::new(&term.recovery, &term.watcher, &term.handle, cluster), cluster, node);
    let mut sandboxes = Sandboxes { handle: &term.handle, user, doubts: BTreeSet::new() };
    let mut losses = Vec::new();
    if !tried.is_empty() {
        losses.push(Loss::begin(cluster, &term.hosts(), node, tried, wall_clock_ms()));
    }
    timeout(REHEARSAL_LIMIT, play(&mut losses, &mut sandboxes)).await.map_err(|_| {
        Status::failed_precondition(format!(
            "the rehearsal has not ended within {} s",
            REHEARSAL_LIMIT.as_secs()
        ))
    })?;
    let mut instances = Vec::new();
    for (name, result) in losses.iter().flat_map(Loss::results) {
        let known = v1::RehearsedRecovery { instance: name.to_string(), wanted: true, ..Default::default() };
        instances.push(match result {
            Ok(node) => v1::RehearsedRecovery { node: node.to_string(), ..known },
            Err(obstacle) => {
                v1::RehearsedRecovery { reason: obstacle.text, denied: obstacle.is_denial, ..known }
            }
        });
    }
    instances.extend(others);
    Ok(v1::RehearseLossResponse {
        node: node.to_string(),
        instances,
        doubts: sandboxes.doubts.into_iter().collect(),
    })
}

/// Rehearses a sample of recoveries, and returns the nodes whose loss a script would keep from being recovered, with the reason.
pub(crate) async fn blocking_guards(
    term: &LeaderState,
    cluster: &Cluster,
) -> Result<Vec<(NodeName, String)>, String> {
    let (mut nodes, mut losses) = (Vec::new(), Vec::new());
    {
        let (readiness, hosts) =
            (Readiness::new(&term.recovery, &term.watcher, &term.handle, cluster), term.hosts());
        let covered = cluster.instances.values().filter(|it| recovery::is_covered(cluster, it));
        for node in BTreeSet::from_iter(covered.map(|it| &it.primary)).into_iter().take(SAMPLES_MAX) {
            if let Some(first) = triage(&readiness, cluster, node).0.into_iter().next() {
                nodes.push(node.clone());
                losses.push(Loss::begin(cluster, &hosts, node, vec![first], wall_clock_ms()));
            }
        }
    }
    let mut sandboxes =
        Sandboxes { handle: &term.handle, user: MASTER_USER.to_owned(), doubts: BTreeSet::new() };
    let played = timeout(SAMPLES_LIMIT, play(&mut losses, &mut sandboxes)).await;
    played.map_err(|_| format!("the scripts took more than {} s", SAMPLES_LIMIT.as_secs()))?;
    let mut found = Vec::new();
    for (node, loss) in nodes.into_iter().zip(&losses) {
        let denial = loss.results().find_map(|(_, result)| result.err().filter(|it| it.is_denial));
        found.extend(denial.map(|obstacle| (node, obstacle.text)));
    }
    match sandboxes.doubts.pop_first() {
        Some(doubt) if found.is_empty() => Err(doubt),
        Some(_) | None => Ok(found),
    }
}
