//! The end of a migration on its source: the guest is handed over, or it continues here if that fails.

use std::time::Duration;

use muster_host::{error_chain, wall_clock_ms};
use tokio::time::{Instant, timeout_at};

use super::Migrations;
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            guests::{
                guest::{Guest, ask},
                migration_state::{Migration, Stage, next_look},
                sending::{CANCEL_LIMIT, Sending, cut, go_on, refused},
            },
            lifecycle::{abandoned::MASTER_LIMIT, shutdown},
        },
    },
    qmp::{Qmp, QmpError, command},
};

/// How long the last of the state may take, beyond the pause that `migration_downtime` allows.
const FINISH_LIMIT: Duration = Duration::from_secs(60);

impl Migrations {
    /// Returns the length of the pause until the target had the guest.
    pub(super) async fn finish_here(&self, guest: &Guest) -> Result<Option<u64>, HypervisorError> {
        let _turn = guest.migration_turn.lock().await;
        let known = Sending::read(&guest.files)?;
        if known.is_none() && !guest.has_ended() {
            let seconds = MASTER_LIMIT.as_secs();
            let why = format!(
                "it continues to run on this node: its state was not sent, or the master did not continue the \
                 migration within {seconds} s"
            );
            return Err(refused(guest, why));
        }
        let is_gone = known.as_ref().is_some_and(|known| known.gone);
        let Some(sending) = known.filter(|known| known.ended.is_some() && (known.gone || !guest.has_ended()))
        else {
            return Err(refused(
                guest,
                "its state was not sent, or its QEMU exited before the transfer was complete",
            ));
        };
        if !is_gone {
            let client = guest.control().await?;
            complete(guest, &client, sending.ran).await?;
        }
        let paused_ms = guest.paused_at_ms().and_then(|since| wall_clock_ms().checked_sub(since));
        self.remove_source(guest, sending).await;
        Ok(paused_ms)
    }

    /// Ends the QEMU of a guest that has left, and records the replicas that are identical to its disks. It only logs its
    /// errors: the master would undo a failed call by stopping the receiver, which now has the only state of the guest.
    async fn remove_source(&self, guest: &Guest, sending: Sending) {
        let log = |result: Result<(), HypervisorError>| {
            if let Err(error) = result {
                let error = error_chain(&error);
                tracing::error!(guest = %guest.instance, error, "cannot clean up after a completed migration");
            }
        };
        log(Sending { gone: true, ..sending.clone() }.write(&guest.files));
        // Unlisted first, because the exit of a listed guest's QEMU is reported as a crash.
        self.guests.unlist(guest.instance);
        let ended = shutdown::force(guest).await;
        if ended.is_ok() {
            // Without this record the replicas are resynced.
            log(guest.mirrors.records.trust(guest.instance, &sending.ended.unwrap_or_default(), &[]));
        }
        log(ended.and_then(|()| self.guests.forget(guest.instance)));
    }
}

/// Has the last of a guest sent, and waits until the receiver has it; where it never does, the guest goes on here if it ran.
async fn complete(guest: &Guest, client: &Qmp, ran: bool) -> Result<(), HypervisorError> {
    let mut events = client.events();
    let parameters = ask(guest, client, command::query_migrate_parameters()).await?;
    let limit = FINISH_LIMIT + Duration::from_millis(parameters.downtime_limit);
    let mut deadline = Instant::now() + limit;
    let (mut is_told, mut is_cut) = (false, false);
    loop {
        let (stage, words) = match timeout_at(deadline, Migration::look(guest, client)).await {
            Ok(Ok(now)) => (now.stage, now.words),
            Ok(Err(error)) if guest.has_ended() => return Err(error),
            // QEMU answers nothing while it sends the last of the state, and may yet complete the migration.
            Ok(Err(_)) | Err(_) => (Stage::Leaving, String::new()),
        };
        match stage {
            Stage::Completed => return Ok(()),
            Stage::Ready if !is_told => {
                is_told = true;
                // Without an answer it may have continued all the same.
                if let Err(error @ QmpError::Refused { .. }) = client.run(command::migrate_continue()).await {
                    return Err(guest.control_error(&error));
                }
            }
            Stage::Ready | Stage::Leaving | Stage::Ending if Instant::now() < deadline => {
                next_look(&mut events).await;
            }
            Stage::Ready | Stage::Leaving | Stage::Ending if !is_cut => {
                // Cut off it fails, unless the receiver has said that it has everything.
                cut(client).await;
                is_cut = true;
                deadline = Instant::now() + CANCEL_LIMIT;
            }
            Stage::Ready | Stage::Leaving | Stage::Ending => {
                let seconds = (limit + CANCEL_LIMIT).as_secs();
                let why = format!("the migration has not completed after {seconds} s and cannot be canceled");
                return Err(refused(guest, why));
            }
            Stage::Over => {
                go_on(guest, client, ran).await?;
                return Err(refused(
                    guest,
                    format!("it continues to run on this node because the migration failed: {words}"),
                ));
            }
            Stage::None | Stage::Going => return Err(refused(guest, "its state was not sent")),
        }
    }
}
