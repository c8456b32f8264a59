//! Ends the sessions of a job, and removes what they leave behind.

use std::{sync::Arc, time::Duration};

use muster_host::{FileError, error_chain, lock};
use muster_proto::v1::pull_event::Event;
use tokio::{sync::watch, task::spawn_blocking, time::timeout};
use tonic::Status;

use crate::{jobs::transfers::Transfer, node::Node};

/// A thread notices a cancellation at once, but may be waiting for its disk.
const STOP_LIMIT: Duration = Duration::from_secs(120);
/// The end of a pull is kept for so long, for a master that has not heard it.
const RESULT_LIFETIME: Duration = Duration::from_secs(3600);

/// Ends a job's sessions, and discards what a later attempt could resume from. Every other call of the job does this first,
/// because it shows that the master has given the transfer up.
pub(crate) async fn end_sessions(node: &Arc<Node>, job: u64) -> Result<(), Status> {
    let sessions = &node.sessions;
    let pull = lock(&sessions.pulls).get(&job).map(|it| it.session.clone());
    let (has_leftovers, offer) =
        (pull.is_some() || sessions.checkpoints.has(job), lock(&sessions.offers).get(&job).cloned());
    for session in pull.into_iter().chain(offer) {
        let late = |_| {
            Status::failed_precondition(format!(
                "a transfer of the job has not ended within {} s",
                STOP_LIMIT.as_secs()
            ))
        };
        timeout(STOP_LIMIT, session.end()).await.map_err(late)?;
    }
    if !has_leftovers {
        return Ok(());
    }
    lock(&sessions.pulls).remove(&job);
    let node = Arc::clone(node);
    let discarded = spawn_blocking(move || discard(&node, job))
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    discarded.map_err(|error| Status::internal(error_chain(&error)))
}

/// Forgets a pull that has ended, unless another attempt has followed it. One that is `unfinished` goes with its job.
pub(super) async fn expire(
    node: Arc<Node>,
    job: u64,
    events: watch::Receiver<Option<Event>>,
    unfinished: Option<Transfer>,
) {
    let weak = Arc::downgrade(&node);
    drop(node);
    match &unfinished {
        Some(transfer) => drop(timeout(RESULT_LIFETIME, transfer.told_to_end()).await),
        None => tokio::time::sleep(RESULT_LIFETIME).await,
    }
    let is_latest = |node: &Arc<Node>| {
        lock(&node.sessions.pulls).get(&job).is_some_and(|it| it.events.same_channel(&events))
    };
    if let Some(node) = weak.upgrade().filter(is_latest)
        && let Err(status) = end_sessions(&node, job).await
    {
        tracing::warn!(job, error = status.message(), "cannot remove the leftovers of a transfer");
    }
}

/// Removes the checkpoint of a job, and its partial copy of an uploaded image. Blocks.
pub(super) fn discard(node: &Node, job: u64) -> Result<(), FileError> {
    node.sessions.checkpoints.remove(job)?;
    node.oses.images.remove_partial(job)
}
