//! Resumes a guest that is paused by an I/O error: when its full storage has room again, and at growing intervals.
//!
//! The intervals apply to a lack of space too, because quotas and thin provisioning don't show in the free space.

use std::{future::pending, sync::Arc, time::Duration};

use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::retry;
use crate::{
    hypervisor::{IoError, qemu::guests::guest::Guest},
    storage::DiskStores,
};

/// The C library's text for ESHUTDOWN, Ceph's error for a blocklisted client. No retry of that process can succeed.
const BLOCKLISTED: &str = "transport endpoint shutdown";
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The intervals start anew for a guest that has run for this long.
const STABLE_AFTER: Duration = Duration::from_secs(60);
const SPACE_PERIOD: Duration = Duration::from_secs(1);

/// Retries the failed requests of a guest until it ends.
pub(crate) async fn auto_resume(guest: Arc<Guest>, disks: DiskStores) {
    tokio::select! {
        () = guest.ended() => {}
        () = retry_until_resumed(&guest, SpaceWatch { disks, had_room: false, query: None }) => {}
    }
}

async fn retry_until_resumed(guest: &Guest, mut space: SpaceWatch) {
    let mut interval = INTERVAL_MIN;
    loop {
        let running_since = Instant::now();
        let Some(cause) = guest.io_errors.wait_until(Option::is_some).await else { return };
        if cause.reason.contains(BLOCKLISTED) {
            tracing::warn!(guest = %guest.instance, "killing a guest that its storage has blocklisted");
            if crate::system::process::kill(&guest.files.pid).is_ok() {
                return;
            }
        }
        if running_since.elapsed() >= STABLE_AFTER {
            interval = INTERVAL_MIN;
        }
        tokio::select! {
            () = sleep(interval) => interval = INTERVAL_MAX.min(interval * 2),
            () = space.freed(&cause) => {}
            _resumed_by_a_call = guest.io_errors.wait_until(Option::is_none) => continue,
        }
        let Some(client) = guest.qmp().await else { return };
        if let Err(error) = retry(guest, &client).await {
            tracing::debug!(guest = %guest.instance, %error, "cannot resume a guest yet");
        }
    }
}

/// An observer of the free space for a guest's volumes.
struct SpaceWatch {
    disks: DiskStores,
    had_room: bool,
    /// Kept until it ends, so that a share that hangs blocks only one thread.
    query: Option<JoinHandle<bool>>,
}

impl SpaceWatch {
    /// Waits until the storage that caused an error goes from full to having room.
    async fn freed(&mut self, cause: &IoError) {
        if !cause.no_space {
            return pending().await;
        }
        loop {
            sleep(SPACE_PERIOD).await;
            let (disks, volume) = (self.disks.clone(), cause.volume);
            let query = self.query.get_or_insert_with(|| spawn_blocking(move || has_room(&disks, volume)));
            let has_room = query.await.unwrap_or(false);
            self.query = None;
            if !std::mem::replace(&mut self.had_room, has_room) && has_room {
                return;
            }
        }
    }
}

fn has_room(disks: &DiskStores, volume: Option<Uuid>) -> bool {
    let volume = volume.and_then(|volume| disks.of(volume).ok());
    // Asking another kind of pool each second would cost too much.
    let Some(files) = volume.as_ref().map_or(Some(disks.own()), |volume| volume.directory()) else {
        return false;
    };
    files.space().is_ok_and(|space| space.free >= space.reserve())
}
