//! Distinguishes a hung replica server from one that merely accepts no new connections.
//!
//! A handshake is the cheapest liveness check. If it fails, the mirror's own connection decides, which idle clients
//! cannot affect: either the mirror makes progress, or a read through it is answered.

use std::{net::SocketAddr, pin::pin, time::Duration};

use tokio::time::timeout;
use uuid::Uuid;

use super::job::{self, Job, Names};
use crate::{hypervisor::qemu::guests::guest::Guest, nbd::handshake::greeting, qmp::Qmp};

/// How long the greeting alone is awaited.
const GREETING_WAIT: Duration = Duration::from_millis(500);
/// How long the mirror's progress is observed after that.
const PROGRESS_WAIT: Duration = Duration::from_secs(1);
/// A server without any sign of life for so long hangs. With the time between two checks a guest waits for 5 s at most.
pub(super) const SILENCE_LIMIT: Duration = Duration::from_millis(3500);
/// A read may wait long behind so many outstanding bytes. The watch of the mirror's progress has a limit that allows for them.
const LARGE_REQUEST_BYTES: u64 = 64 * 1024 * 1024;

/// Tells whether the server of a copy is alive. If it is not, the caller must cut the mirror's connection: QEMU may be blocked
/// in a read from it.
pub(super) async fn is_alive(guest: &Guest, copy: Uuid, at: SocketAddr) -> bool {
    let check = async {
        let mut greeting = pin!(greeting(at));
        if let Ok(greeted) = timeout(GREETING_WAIT, &mut greeting).await {
            return greeted;
        }
        let Some(client) = guest.qmp().await else { return greeting.await };
        let before = progress(guest, &client, copy).await;
        if let Ok(greeted) = timeout(PROGRESS_WAIT, &mut greeting).await {
            return greeted;
        }
        match (before, progress(guest, &client, copy).await) {
            (Some((before, _)), Some((done, outstanding))) => {
                done != before || outstanding >= LARGE_REQUEST_BYTES || job::answers_read(&client, copy).await
            }
            (None, _) | (_, None) => greeting.await,
        }
    };
    timeout(SILENCE_LIMIT, check).await.unwrap_or(false)
}

/// Returns the bytes that a running mirror has written, and the outstanding bytes of the guest's requests if it is in sync.
async fn progress(guest: &Guest, client: &Qmp, copy: Uuid) -> Option<(u64, u64)> {
    match job::look(guest, client, &[&Names::of(copy)]).await.ok()?.pop()? {
        Job::Copying { done, .. } => Some((done, 0)),
        Job::Ready { done, total } => Some((done, total.saturating_sub(done))),
        Job::None | Job::Over(_) => None,
    }
}
