//! Resumes a paused guest on request, whatever paused it, unless it is migrating to another host.

use std::time::Duration;

use muster_host::error_chain;
use tokio::time::{Instant, sleep};

use super::{
    guests::{
        guest::{Guest, ask, status},
        io_retry, migration_state,
    },
    migration,
};
use crate::{
    cancel::Cancel,
    hypervisor::HypervisorError,
    network::add_deferred_routes,
    qmp::{Qmp, command, reply::VmStatus},
};

/// QEMU wakes a guest in the next round of its main loop.
const WAKE_LIMIT: Duration = Duration::from_secs(10);
const WAKE_AGAIN: Duration = Duration::from_millis(20);

/// Resumes a guest, and waits for the requests that it retries.
pub(super) async fn resume(guest: &Guest, cancel: &Cancel) -> Result<(), HypervisorError> {
    let has_arrived = guest.files.incoming.exists();
    let resumed = tokio::select! {
        resumed = resume_and_confirm(guest) => resumed,
        () = cancel.told() => Err(HypervisorError::Cancelled(guest.instance)),
    };
    // After a success, the caller adds them. This guest resumes later by itself.
    if has_arrived && matches!(resumed, Err(HypervisorError::PausedByIoError { .. })) {
        add_routes(guest).await;
    }
    resumed
}

/// Resumes a guest that a start finds up. That completes a migration whose last step has failed.
pub(super) async fn for_start(guest: &Guest, cancel: &Cancel) -> Result<(), HypervisorError> {
    let has_arrived = guest.files.incoming.exists();
    resume(guest, cancel).await?;
    if has_arrived {
        add_routes(guest).await;
    }
    Ok(())
}

async fn resume_and_confirm(guest: &Guest) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    let before = status(guest, &client).await?;
    let resume = async {
        if before == VmStatus::Suspended {
            wake(guest, &client).await?;
        } else if !matches!(before, VmStatus::Running | VmStatus::Inmigrate) {
            migration_state::leave(guest, &client, before).await?;
            if before == VmStatus::Postmigrate {
                guest.run_state.resume(&client).await?;
            }
        }
        migration::resume(guest).await
    };
    // A migration hides the run state that the guest had before.
    if matches!(before, VmStatus::IoError | VmStatus::Inmigrate | VmStatus::Postmigrate)
        || guest.io_errors.cause().is_some()
    {
        io_retry::confirm(guest, &client, resume).await
    } else {
        resume.await
    }
}

/// Wakes a guest that has suspended itself to RAM. QEMU accepts `cont` for such a guest and ignores it.
async fn wake(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    ask(guest, client, command::system_wakeup()).await?;
    let deadline = Instant::now() + WAKE_LIMIT;
    while status(guest, client).await? == VmStatus::Suspended {
        if Instant::now() > deadline {
            let words = format!("it is suspended and did not wake up within {} s", WAKE_LIMIT.as_secs());
            return Err(HypervisorError::Control { instance: guest.instance, words });
        }
        sleep(WAKE_AGAIN).await;
    }
    Ok(())
}

async fn add_routes(guest: &Guest) {
    let Some(spec) = guest.spec() else { return };
    for error in add_deferred_routes(&spec).await {
        tracing::warn!(guest = %guest.instance, error = error_chain(&error), "cannot route a guest's address");
    }
}
