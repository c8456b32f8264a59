//! The end of a migration on its source: the guest is handed over, or the migration is canceled and it continues here.

use std::time::Duration;

use muster_host::error_chain;
use tokio::time::{Instant, sleep, timeout};

use super::{LOOK_PERIOD, Migrations, is_sent_paused, refused, sending::Sending};
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            guest::{Guest, ask, status},
            migration::{Migration, Stage},
            run_state::Reason,
            shutdown,
        },
    },
    qmp::{Qmp, command, reply::VmStatus},
};

/// How long the last of the state may take, beyond the pause that `migration_downtime` allows.
const FINISH_LIMIT: Duration = Duration::from_secs(60);
/// How long QEMU may take to give up sending; half of it is for doing so by itself.
const CANCEL_LIMIT: Duration = Duration::from_secs(10);

impl Migrations {
    pub(super) async fn finish_here(&self, guest: &Guest) -> Result<(), HypervisorError> {
        let known = Sending::read(&guest.files)?;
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
        self.remove_source(guest, sending).await;
        Ok(())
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
    let parameters = ask(guest, client, command::query_migrate_parameters()).await?;
    let limit = FINISH_LIMIT + Duration::from_millis(parameters.downtime_limit);
    let mut deadline = Instant::now() + limit;
    let (mut is_told, mut is_cut) = (false, false);
    loop {
        let (stage, words) = match Migration::look(guest, client).await {
            Ok(now) => (now.stage, now.words),
            // QEMU answers nothing while it sends the last of the state, and may yet complete the migration.
            Err(_) if !guest.has_ended() => (Stage::Leaving, String::new()),
            Err(error) => return Err(error),
        };
        match stage {
            Stage::Completed => return Ok(()),
            Stage::Ready if !is_told => {
                is_told = true;
                ask(guest, client, command::migrate_continue()).await?;
            }
            Stage::Ready | Stage::Leaving if Instant::now() < deadline => sleep(LOOK_PERIOD).await,
            Stage::Ready | Stage::Leaving if !is_cut => {
                // Cut off it fails, unless the receiver has said that it has everything.
                cut(client).await;
                is_cut = true;
                deadline = Instant::now() + CANCEL_LIMIT;
            }
            Stage::Ready | Stage::Leaving => {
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

/// A guest that was not sent in the end goes on here: mostly by itself, but not one that was stopped before.
async fn go_on(guest: &Guest, client: &Qmp, ran: bool) -> Result<(), HypervisorError> {
    // If the migration has sent no `stop`, someone else has.
    if ran && (is_sent_paused(guest) || status(guest, client).await? != VmStatus::Paused) {
        guest.run_state.release(client, Reason::Migration).await
    } else {
        guest.run_state.withdraw(&[Reason::Migration]).await
    }
}

/// Cuts a migration's connection, also one that hangs.
async fn cut(client: &Qmp) {
    if let Err(error) = client.run_out_of_band(command::yank_migration()).await {
        tracing::debug!(%error, "a migration has no connection to close");
    }
}

/// Gives up sending; the guest goes on here.
pub(super) async fn give_up(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let instance = guest.instance;
    let known = Sending::read(&guest.files)?;
    let over = async {
        loop {
            match Migration::look(guest, client).await?.stage {
                Stage::None | Stage::Over => return Ok(()),
                Stage::Completed => {
                    return Err(refused(guest, "it has already been migrated to the other node"));
                }
                Stage::Going | Stage::Ready | Stage::Leaving => sleep(LOOK_PERIOD).await,
            }
        }
    };
    tokio::pin!(over);
    if Migration::look(guest, client).await?.stage != Stage::None {
        ask(guest, client, command::migrate_cancel()).await?;
    }
    let given_up = match timeout(CANCEL_LIMIT / 2, &mut over).await {
        Ok(given_up) => given_up,
        Err(_) => {
            cut(client).await;
            let silent = |_| HypervisorError::Control {
                instance,
                words: "its migration cannot be canceled".to_owned(),
            };
            timeout(CANCEL_LIMIT / 2, over).await.map_err(silent)?
        }
    };
    given_up?;
    go_on(guest, client, known.is_some_and(|known| known.ran)).await?;
    Sending::forget(&guest.files)
}
