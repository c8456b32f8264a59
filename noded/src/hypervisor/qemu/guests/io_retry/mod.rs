//! Retries the failed requests of a guest that is paused by an I/O error, and waits for their outcome.

mod auto_resume;

use std::time::Duration;

use tokio::time::sleep;

use super::{
    guest::{Guest, status},
    migration_state::{Migration, Stage},
};
use crate::{
    hypervisor::{HypervisorError, IoError},
    qmp::{Qmp, QmpError, reply::VmStatus},
};

pub(crate) use self::auto_resume::auto_resume;

/// The least interval between the retries of [`stays_paused`].
const RETRY_AGAIN: Duration = Duration::from_millis(200);

/// Updates the cause from QEMU and returns it. If the guest runs, this waits for its requests in flight.
pub(crate) async fn refresh(guest: &Guest, client: &Qmp) -> Result<Option<IoError>, QmpError> {
    guest.io_errors.update(&mut *guest.io_errors.turn().await, &guest.files, guest.spec(), client).await
}

/// Runs `resume` and waits for the requests that it retries. Fails with the cause if the guest is paused by an I/O error
/// afterwards.
pub(crate) async fn confirm(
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
pub(crate) async fn retry(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    if guest.io_errors.cause().is_none() {
        return Ok(());
    }
    let resume = async {
        if is_paused_by_error(guest, client).await? {
            guest.run_state.retry_io(client).await?;
        }
        Ok(())
    };
    confirm(guest, client, resume).await
}

/// Whether QEMU's run state is that of an I/O error.
async fn is_paused_by_error(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    let status = status(guest, client).await?;
    // QEMU 7.2 does not restore the run state of a paused guest whose migration was canceled.
    Ok(status == VmStatus::IoError
        || (status == VmStatus::Postmigrate && Migration::look(guest, client).await?.stage == Stage::Over))
}

/// Retries at once whenever a guest is paused by an I/O error. Returns the error when a retry has failed.
pub(crate) async fn stays_paused(guest: &Guest) -> HypervisorError {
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
