//! The offer and the pull that each job has on this node. Each is a thread that outlives the master's call.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_host::{FileError, error_chain, lock};
use muster_proto::v1::pull_event::Event;
use tokio::{sync::watch, task::spawn_blocking, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use uuid::Uuid;

use super::checkpoints::Checkpoints;
use crate::{cancel::Cancel, node::Node, transfers::Transfer};

/// A thread notices a cancellation at once, but may be waiting for its disk.
const STOP_LIMIT: Duration = Duration::from_secs(120);
/// The end of a pull is kept for so long, for a master that has not heard it.
const RESULT_LIFETIME: Duration = Duration::from_secs(3600);

/// A handle of a session's thread.
#[derive(Debug, Clone, Default)]
pub(super) struct Session {
    stop: CancellationToken,
    ended: CancellationToken,
}

/// The latest attempt at a job's transfer to this node.
#[derive(Debug, Clone)]
pub(super) struct Attempt {
    pub(super) transfer: Uuid,
    pub(super) session: Session,
    pub(super) events: watch::Receiver<Option<Event>>,
}

#[derive(Debug)]
pub(crate) struct Sessions {
    pub(super) offers: Mutex<BTreeMap<u64, Session>>,
    pub(super) pulls: Mutex<BTreeMap<u64, Attempt>>,
    pub(super) checkpoints: Checkpoints,
}

impl Session {
    /// Runs `work` once the `earlier` session has ended. It is canceled with its job and when the daemon is `stopping`.
    /// Returns when it has ended.
    pub(super) async fn run(
        self,
        earlier: Option<Session>,
        job: Transfer,
        stopping: CancellationToken,
        work: impl FnOnce(&Cancel) + Send + 'static,
    ) {
        let (_ended, cancel) = (self.ended.clone().drop_guard(), Cancel::default());
        if let Some(earlier) = earlier {
            earlier.stop.cancel();
            // Without a limit, because two writers of one image would be worse. Its own successors have one.
            earlier.ended.cancelled().await;
        }
        let mut thread = spawn_blocking({
            let cancel = cancel.clone();
            move || work(&cancel)
        });
        tokio::select! {
            biased;
            _ = job.told_to_end() => {}
            () = self.stop.cancelled() => {}
            () = stopping.cancelled() => {}
            _ = &mut thread => return,
        }
        cancel.cancel();
        let _panics_are_logged = thread.await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }
}

impl Sessions {
    pub(crate) fn open(directory: PathBuf) -> Result<Self, FileError> {
        Ok(Sessions {
            offers: Mutex::default(),
            pulls: Mutex::default(),
            checkpoints: Checkpoints::open(directory)?,
        })
    }

    /// Ends a job's sessions, and discards what a later attempt could resume from. Every other call of the job does this first,
    /// because it shows that the master has given the transfer up.
    pub(crate) async fn end(node: &Arc<Node>, job: u64) -> Result<(), Status> {
        let sessions = &node.sessions;
        let pull = lock(&sessions.pulls).get(&job).map(|it| it.session.clone());
        let (has_leftovers, offer) =
            (pull.is_some() || sessions.checkpoints.has(job), lock(&sessions.offers).get(&job).cloned());
        for session in pull.into_iter().chain(offer) {
            session.stop.cancel();
            let late = |_| {
                Status::failed_precondition(format!(
                    "a transfer of the job has not ended within {} s",
                    STOP_LIMIT.as_secs()
                ))
            };
            timeout(STOP_LIMIT, session.ended.cancelled()).await.map_err(late)?;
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

    /// Forgets a pull that has ended, unless another attempt has followed it.
    pub(super) async fn expire(node: Arc<Node>, job: u64, events: watch::Receiver<Option<Event>>) {
        let weak = Arc::downgrade(&node);
        drop(node);
        tokio::time::sleep(RESULT_LIFETIME).await;
        let is_latest = |node: &Arc<Node>| {
            lock(&node.sessions.pulls).get(&job).is_some_and(|it| it.events.same_channel(&events))
        };
        if let Some(node) = weak.upgrade().filter(is_latest)
            && let Err(status) = Sessions::end(&node, job).await
        {
            tracing::warn!(job, error = status.message(), "cannot remove the leftovers of a transfer");
        }
    }
}

/// Removes the checkpoint of a job, and its partial copy of an uploaded image. Blocks.
pub(super) fn discard(node: &Node, job: u64) -> Result<(), FileError> {
    node.sessions.checkpoints.remove(job)?;
    node.oses.images.remove_partial(job)
}
