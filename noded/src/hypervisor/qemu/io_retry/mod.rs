//! Retries the failed requests of a guest that is paused by an I/O error, and waits for their outcome.

mod auto_resume;

use std::time::Duration;

use tokio::time::sleep;

use super::{
    guest::{Guest, ask, status},
    migration::{Migration, Stage},
    record::{Moving, read_record},
    run_state,
};
use crate::{
    hypervisor::{HypervisorError, IoError},
    qmp::{Qmp, QmpError, reply::VmStatus},
};

pub(super) use self::auto_resume::auto_resume;

/// The least interval between the retries of [`stays_paused`].
const RETRY_AGAIN: Duration = Duration::from_millis(200);

/// Updates the cause from QEMU and returns it. If the guest runs, this waits for its requests in flight.
pub(super) async fn refresh(guest: &Guest, client: &Qmp) -> Result<Option<IoError>, QmpError> {
    guest.io_errors.update(&mut *guest.io_errors.turn().await, &guest.files, guest.spec(), client).await
}

/// Runs `resume` and waits for the requests that it retries. Fails with the cause if the guest is paused by an I/O error
/// afterwards.
pub(super) async fn confirm(
    guest: &Guest,
    client: &Qmp,
    resume: impl Future<Output = Result<(), HypervisorError>>,
) -> Result<(), HypervisorError> {
    let instance = guest.instance;
    let mut turn = guest.io_errors.turn().await;
    resume.await?;
    match guest.io_errors.update(&mut turn, &guest.files, guest.spec(), client).await {
        Ok(None) => Ok(()),
        Ok(Some(cause)) => Err(HypervisorError::PausedByIoError { instance, cause }),
        Err(error) => {
            let words = format!("its retried disk requests have not completed: {error}");
            Err(HypervisorError::Control { instance, words })
        }
    }
}

/// Resumes a guest that is paused by an I/O error and for no other reason. Fails with the cause if it stays paused, and
/// does nothing if there is no such error.
pub(super) async fn retry(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    if guest.io_errors.cause().is_none() {
        return Ok(());
    }
    let resume = async {
        let is_held = read_record::<Moving>(&guest.files.moving)?.is_some_and(|it| it.paused);
        if !is_held && is_only_reason(guest, client).await? {
            ask(guest, client, run_state::cont()).await?;
        }
        Ok(())
    };
    confirm(guest, client, resume).await
}

/// Whether an I/O error is all that keeps a guest paused.
async fn is_only_reason(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    let status = status(guest, client).await?;
    // QEMU 7.2 does not restore the run state of a paused guest whose migration was canceled.
    let is_paused_by_error = status == VmStatus::IoError
        || (status == VmStatus::Postmigrate && Migration::look(guest, client).await?.stage == Stage::Over);
    // `stop` does not change the run state of a guest that is paused already, so these reasons don't show in it.
    let is_migrating = guest.files.incoming.exists() || guest.files.sending.exists();
    Ok(is_paused_by_error && !is_migrating && !guest.io_errors.is_suspended())
}

/// Retries at once whenever a guest is paused by an I/O error. Returns the error when a retry has failed.
pub(super) async fn stays_paused(guest: &Guest) -> HypervisorError {
    loop {
        guest.io_errors.wait_until(Option::is_some).await;
        if let Some(client) = guest.qmp().await
            && let Err(error @ HypervisorError::PausedByIoError { .. }) = retry(guest, &client).await
        {
            return error;
        }
        sleep(RETRY_AGAIN).await;
    }
}
