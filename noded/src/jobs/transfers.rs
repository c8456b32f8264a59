//! Tracks image transfers to and from this node by job, so that they are canceled when their job ends.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures::future::BoxFuture;
use muster_core::calls::AliveJobs;
use muster_host::lock;
use muster_node::{CallError, CallId, Ended, JobCalls};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::cancel::ENDED;

/// How long the end of transfers is awaited: a piece of 1 MiB, and the disk's cache at the end of a whole image.
const ENDED_WAIT_MAX: Duration = Duration::from_secs(10);
/// The job of a transfer whose master does not name one.
const NO_JOB: u64 = 0;

/// All active transfers.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    going: Mutex<TransferTable>,
    ended: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct TransferTable {
    next: u64,
    transfers: BTreeMap<u64, (u64, CancellationToken)>,
}

/// A transfer that is active until dropped.
#[derive(Debug)]
pub(crate) struct Transfer {
    transfers: Arc<Transfers>,
    number: u64,
    cancel: CancellationToken,
}

impl Transfers {
    /// A job begins a transfer.
    pub(crate) fn begin(self: &Arc<Self>, job: u64) -> Transfer {
        let cancel = CancellationToken::new();
        let mut going = self.lock();
        let number = going.next;
        going.next += 1;
        going.transfers.insert(number, (job, cancel.clone()));
        Transfer { transfers: Arc::clone(self), number, cancel }
    }

    /// Ends transfers and waits for it.
    async fn end(&self, is_meant: impl Fn(u64) -> bool) -> Ended {
        let mut ended = self.ended.subscribe();
        let told = {
            let going = self.lock();
            let meant = going.transfers.values().filter(|(job, _)| is_meant(*job));
            meant.inspect(|(_, cancel)| cancel.cancel()).count()
        };
        let left = || self.lock().transfers.values().filter(|(job, _)| is_meant(*job)).count();
        let none_left = async {
            while left() > 0 {
                ended.changed().await.expect("the sender is held here");
            }
        };
        if timeout(ENDED_WAIT_MAX, none_left).await.is_err() {
            tracing::error!("some transfers are still active {ENDED_WAIT_MAX:?} after being canceled");
        }
        Ended { told, left: left() }
    }

    fn lock(&self) -> MutexGuard<'_, TransferTable> {
        lock(&self.going)
    }
}

impl Transfer {
    /// Waits until the transfer is told to end; gives its answer then. (ABORTED: the master would take CANCELLED for
    /// silence.)
    pub(crate) async fn told_to_end(&self) -> Status {
        self.cancel.cancelled().await;
        Status::aborted(ENDED)
    }

    /// # Errors
    /// When the transfer was told to end.
    pub(crate) fn ensure_wanted(&self) -> Result<(), Status> {
        if self.cancel.is_cancelled() { Err(Status::aborted(ENDED)) } else { Ok(()) }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.transfers.lock().transfers.remove(&self.number);
        self.transfers.ended.send_replace(());
    }
}

impl JobCalls for Transfers {
    fn end_job<'a>(&'a self, job: u64, _calls: &'a [CallId]) -> BoxFuture<'a, Ended> {
        Box::pin(self.end(move |of| of == job))
    }

    fn withdraw<'a>(&'a self, _calls: &'a [CallId]) -> BoxFuture<'a, Result<(), CallError>> {
        // A transfer has no id: one that comes late finds no staged file to write to.
        Box::pin(async { Ok(()) })
    }

    fn end_others(&self, alive: AliveJobs) -> BoxFuture<'_, usize> {
        Box::pin(async move { self.end(|of| of != NO_JOB && !alive.spares(of, false)).await.told })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(async { Ok(()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_copies_of_a_job_end_and_others_go_on() {
        let transfers = Arc::new(Transfers::default());
        let (mine, other, unnamed) = (transfers.begin(1), transfers.begin(2), transfers.begin(NO_JOB));
        let moving = tokio::spawn(async move { mine.told_to_end().await });
        assert_eq!(transfers.end_job(1, &[]).await, Ended { told: 1, left: 0 });
        assert_eq!(moving.await.unwrap().code(), tonic::Code::Aborted);
        assert_eq!(transfers.end_job(1, &[]).await, Ended::default());
        let ending = transfers.end_others(AliveJobs { all: [3].into(), ..AliveJobs::default() });
        tokio::pin!(ending);
        assert!(futures::poll!(&mut ending).is_pending(), "it waits for the transfer's end");
        assert!(other.ensure_wanted().is_err());
        drop(other);
        assert_eq!(ending.await, 1);
        assert!(unnamed.ensure_wanted().is_ok());
    }
}
