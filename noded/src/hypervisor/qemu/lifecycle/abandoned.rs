//! Resumes a guest that is paused for a migration which no master continues.
//!
//! That is safe until QEMU has been instructed to send the last of the state: the target has no complete guest, and only
//! a successful `Finish` lets the master resume one there. A late `Finish` finds no record, and is refused.

use std::{sync::Arc, time::Duration};

use muster_host::tasks::{self, Task};
use tokio::time::{Instant, sleep};

use crate::hypervisor::{
    HypervisorError,
    qemu::guests::{
        guest::{Guest, State},
        migration_state::{Migration, Stage},
        sending::give_up,
    },
};

/// How long a paused guest waits for the master. An election is over sooner.
pub(crate) const MASTER_LIMIT: Duration = Duration::from_secs(15);
const PERIOD: Duration = Duration::from_millis(250);

/// Watches a guest for as long as it is being sent. Must be called within a runtime.
pub(crate) fn watch(guest: &Arc<Guest>) {
    if guest.files.sending.exists() {
        Task::optional("guest-switchover").spawn(tasks::idle(follow(Arc::clone(guest))));
    }
}

async fn follow(guest: Arc<Guest>) {
    let mut since = Instant::now();
    while guest.files.sending.exists() && !guest.has_ended() {
        if let Ok(_turn) = guest.migration_turn.try_lock()
            && guest.state() == State::Paused
        {
            if since.elapsed() >= MASTER_LIMIT {
                if let Err(error) = resume(&guest).await {
                    tracing::warn!(guest = %guest.instance, %error, "cannot resume a guest whose migration was abandoned");
                }
                since = Instant::now();
            }
        } else {
            since = Instant::now();
        }
        sleep(PERIOD).await;
    }
}

async fn resume(guest: &Guest) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    match Migration::look(guest, &client).await?.stage {
        // The target has it, or soon will.
        Stage::Leaving | Stage::Completed => Ok(()),
        Stage::None | Stage::Going | Stage::Ready | Stage::Ending | Stage::Over => {
            tracing::warn!(guest = %guest.instance, "no master has continued a migration; canceling it");
            give_up(guest, &client).await
        }
    }
}
