//! Shuts a guest down because its host is going down.
//!
//! The guest's `host_shutdown` file is made durable before the guest is asked. However the guest then ends, and whichever
//! daemon finds it, it is not taken for one that its user has shut down. The next start removes the file.

use std::time::Duration;

use muster_host::{MODE_PRIVATE, error_chain, write_atomic};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::shutdown::{self, MIRRORS_LIMIT};
use crate::hypervisor::{
    HypervisorError,
    qemu::{
        guests::guest::{Guest, State},
        state::record::Ended,
    },
};

/// A guest that is paused for this long is forced off. One whose migration was just canceled resumes sooner.
const PAUSE_LIMIT: Duration = Duration::from_secs(2);
const PAUSE_POLL: Duration = Duration::from_millis(100);

/// Returns whether the guest has shut down, rather than being forced off.
pub(crate) async fn shut_down(guest: &Guest, limit: Duration) -> Result<bool, HypervisorError> {
    let deadline = Instant::now() + limit;
    mark(guest);
    guest.end_reboot();
    tokio::select! {
        _timed_out = timeout_at(deadline, shutdown::shut_down(guest, limit)) => {}
        () = stays_paused(guest) => {}
    }
    if !guest.has_ended() {
        let _stale_if_late = timeout(MIRRORS_LIMIT, shutdown::end_mirrors_in_order(guest)).await;
    }
    shutdown::force(guest).await?;
    Ok(guest.state() == State::Ended(Ended::ShutDown))
}

/// A full disk must not keep a guest from being shut down.
pub(crate) fn mark(guest: &Guest) {
    if !was_cause(guest)
        && let Err(error) = write_atomic(&guest.files.host_shutdown, b"", MODE_PRIVATE)
    {
        let error = error_chain(&error);
        tracing::warn!(guest = %guest.instance, error, "the guest may have to be started by hand after the boot");
    }
}

async fn stays_paused(guest: &Guest) {
    let mut ran = Instant::now();
    while ran.elapsed() < PAUSE_LIMIT {
        sleep(PAUSE_POLL).await;
        // After an I/O error, it runs for a moment at each retry.
        if guest.state() != State::Paused && guest.io_errors.cause().is_none() {
            ran = Instant::now();
        }
    }
}

/// Whether a guest that has ended was shut down for its host.
pub(crate) fn was_cause(guest: &Guest) -> bool {
    guest.files.host_shutdown.exists()
}
