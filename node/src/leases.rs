//! Leases on work that may run only while the requesting master is the master. The work stops when that master becomes
//! unresponsive, and before another master's handshake is answered. A new master therefore knows that nothing runs on
//! behalf of its predecessor.

use std::sync::Mutex;

use futures::{Stream, StreamExt};
use muster_host::{boot_clock, lock};
use muster_proto::transport::LEASE_LIMIT;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::MasterContext;

/// The reason why a lease ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LeaseEnd {
    /// No word came for too long.
    #[error("the master has been unresponsive for {} s", LEASE_LIMIT.as_secs())]
    Silence,
    /// The master has ended the call, or the connection was lost.
    #[error("the master is no longer waiting for it")]
    GivenUp,
    /// A greeting, or the end of the job.
    #[error("another host has become the master, or the job has finished")]
    Withdrawn,
    #[error("the node daemon is stopping")]
    Stopping,
}

/// Work that runs for a master.
#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) context: MasterContext,
    pub(crate) job: u64,
    /// Told to end.
    end: CancellationToken,
    /// Has ended.
    ended: CancellationToken,
}

/// A guard to hold for as long as the leased work runs.
#[derive(Debug)]
pub(crate) struct HeldLease {
    end: CancellationToken,
    _ended: DropGuard,
}

/// All active leases.
#[derive(Debug, Default)]
pub(crate) struct Leases(Mutex<Vec<Lease>>);

impl Leases {
    /// Begins something for a master. To be called while the call's admission is held.
    pub(crate) fn begin(&self, context: MasterContext, job: u64) -> HeldLease {
        let lease = Lease { context, job, end: CancellationToken::new(), ended: CancellationToken::new() };
        let held = HeldLease { end: lease.end.clone(), _ended: lease.ended.clone().drop_guard() };
        let mut leases = lock(&self.0);
        leases.retain(|lease| !lease.ended.is_cancelled());
        leases.push(lease);
        held
    }

    /// Ends what is chosen and waits for it; how much that was.
    pub(crate) async fn end(&self, is_chosen: impl Fn(&Lease) -> bool) -> usize {
        let mut chosen = lock(&self.0).clone();
        chosen.retain(|lease| !lease.ended.is_cancelled() && is_chosen(lease));
        chosen.iter().for_each(|lease| lease.end.cancel());
        for lease in &chosen {
            lease.ended.cancelled().await;
        }
        chosen.len()
    }
}

impl HeldLease {
    /// Waits until the work must end.
    pub(crate) async fn over<T, E>(
        &self,
        renewals: impl Stream<Item = Result<T, E>> + Unpin,
        stopping: &CancellationToken,
    ) -> LeaseEnd {
        tokio::select! {
            biased;
            () = self.end.cancelled() => LeaseEnd::Withdrawn,
            () = stopping.cancelled() => LeaseEnd::Stopping,
            end = until_silence(renewals) => end,
        }
    }
}

async fn until_silence<T, E>(mut renewals: impl Stream<Item = Result<T, E>> + Unpin) -> LeaseEnd {
    loop {
        let since = boot_clock();
        let next = timeout(LEASE_LIMIT, renewals.next()).await;
        match next {
            // A renewal that lay there while this host stood still says nothing of the present.
            Ok(Some(Ok(_))) if boot_clock().saturating_sub(since) <= LEASE_LIMIT => {}
            Ok(Some(Ok(_))) | Err(_) => return LeaseEnd::Silence,
            Ok(Some(Err(_)) | None) => return LeaseEnd::GivenUp,
        }
    }
}
