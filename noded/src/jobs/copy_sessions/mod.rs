//! The offer and the pull that each job has on this node. Each is a thread that outlives the master's call.

mod checkpoints;

use std::{collections::BTreeMap, path::PathBuf, sync::Mutex};

use muster_host::{FileError, lock};
use muster_proto::v1::pull_event::Event;
use tokio::{sync::watch, task::spawn_blocking};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::checkpoints::Checkpoints;
pub(crate) use self::checkpoints::{Checkpoint, Flushed};
use crate::{cancel::Cancel, jobs::transfers::Transfer};

/// A handle of a session's thread.
#[derive(Debug, Clone, Default)]
pub(crate) struct Session {
    stop: CancellationToken,
    ended: CancellationToken,
}

/// The latest attempt at a job's transfer to this node.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub(crate) transfer: Uuid,
    pub(crate) session: Session,
    pub(crate) events: watch::Receiver<Option<Event>>,
}

#[derive(Debug)]
pub(crate) struct Sessions {
    pub(crate) offers: Mutex<BTreeMap<u64, Session>>,
    pub(crate) pulls: Mutex<BTreeMap<u64, Attempt>>,
    pub(crate) checkpoints: Checkpoints,
}

impl Session {
    /// Runs `work` once the `earlier` session has ended. It is canceled with its job and when the daemon is `stopping`.
    /// Returns when it has ended.
    pub(crate) async fn run(
        self,
        earlier: Option<Session>,
        job: &Transfer,
        stopping: &CancellationToken,
        work: impl FnOnce(&Cancel) + Send + 'static,
    ) {
        let (_ended, cancel) = (self.ended.clone().drop_guard(), Cancel::default());
        if let Some(earlier) = earlier {
            // Without a limit, because two writers of one image would be worse. Its own successors have one.
            earlier.end().await;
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

    /// Stops it, and waits until its thread has ended.
    pub(crate) async fn end(&self) {
        self.stop.cancel();
        self.ended.cancelled().await;
    }

    pub(crate) fn has_ended(&self) -> bool {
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

    /// Returns the events of the latest attempt at a transfer.
    pub(crate) fn follow(&self, job: u64, transfer: Uuid) -> Option<watch::Receiver<Option<Event>>> {
        lock(&self.pulls).get(&job).filter(|it| it.transfer == transfer).map(|it| it.events.clone())
    }

    /// Returns the data that earlier attempts have flushed. Blocks.
    pub(crate) fn kept_bytes(&self, job: u64, transfer: Uuid) -> u64 {
        self.checkpoints.get(job, transfer).map_or(0, |it| it.done)
    }
}
