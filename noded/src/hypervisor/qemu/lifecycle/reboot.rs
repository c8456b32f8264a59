//! Reboots a guest within its QEMU process.
//!
//! With `reboot_behavior=exit`, QEMU turns every reset into a shutdown, including one that the daemon requests. That
//! action is therefore suspended for the duration of a reboot.
//!
//! A guest that stays paused by an I/O error is not reset: it would lose its unwritten data, and pause again.

use std::time::Duration;

use muster_core::params::RebootBehavior;
use tokio::{
    sync::broadcast::Receiver,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::shutdown;
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError,
        qemu::{
            argv::machine::reboot_action,
            guests::{
                guest::{Guest, ask, status},
                io_retry, migration_state,
            },
            state::files::file_error,
        },
    },
    qmp::{
        Event, Qmp, QmpError,
        command::{self, Command},
    },
};

/// SeaBIOS answers a reset with a varying number of its own, some tenths of a second apart on a busy node. It is taken to
/// be done after this long without one.
const FIRMWARE_QUIET: Duration = Duration::from_secs(5);
/// Bounds that wait for a guest that keeps resetting.
const FIRMWARE_LIMIT: Duration = Duration::from_secs(20);

fn set_action(behavior: RebootBehavior) -> Command {
    command::set_reboot_action(reboot_action(behavior))
}

/// Restores the action of `reboot_behavior=exit`, which a reboot may have left suspended.
pub(crate) async fn restore_action(guest: &Guest, client: &Qmp) -> Result<(), QmpError> {
    if guest.exits_on_reboot() {
        client.run(set_action(RebootBehavior::Exit)).await?;
    }
    Ok(())
}

/// Reboots a guest: after a clean shutdown if that completes within the limit, else by a reset. Returns whether it was clean.
pub(crate) async fn reboot(guest: &Guest, limit: Duration, cancel: &Cancel) -> Result<bool, HypervisorError> {
    let instance = guest.instance;
    let client = tokio::select! {
        client = guest.control() => client?,
        () = cancel.told() => return Err(HypervisorError::Cancelled(instance)),
    };
    let rebooting = async {
        if !guest.exits_on_reboot() {
            return restart(guest, &client, limit).await;
        }
        ask(guest, &client, set_action(RebootBehavior::Reboot)).await?;
        let was_clean = restart(guest, &client, limit).await?;
        let _keeps_resetting = timeout(FIRMWARE_LIMIT, firmware_resets(client.events())).await;
        Ok(was_clean)
    };
    let rebooted = tokio::select! {
        rebooted = rebooting => rebooted,
        () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
    };
    guest.end_reboot();
    let restored = restore_action(guest, &client).await;
    let was_clean = rebooted?;
    restored.map_err(|error| HypervisorError::Control { instance, words: error.to_string() })?;
    Ok(was_clean)
}

async fn restart(guest: &Guest, client: &Qmp, limit: Duration) -> Result<bool, HypervisorError> {
    // After a reset, QEMU would no longer tell that the guest has left.
    migration_state::leave(guest, client, status(guest, client).await?).await?;
    io_retry::retry(guest, client).await?;
    if !limit.is_zero() {
        guest.begin_reboot().map_err(|source| file_error("write", &guest.files.rebooting, source))?;
        let mut restarts = guest.restarts();
        tokio::select! {
            _ = restarts.changed() => return Ok(true),
            () = guest.ended() => return Err(HypervisorError::NotRunning(guest.instance)),
            never = shutdown::request(guest, limit) => match never {},
            error = io_retry::stays_paused(guest) => return Err(error),
            () = sleep(limit) => {}
        }
    }
    if guest.spec().is_some_and(|spec| spec.hv.tpm) {
        // A reset blocks QEMU until the TPM has answered, and the answer to a running guest waits for QEMU.
        guest.run_state.halt(client).await?;
    }
    ask(guest, client, command::system_reset()).await?;
    // Also resumes a guest that was paused.
    guest.run_state.resume(client).await?;
    Ok(false)
}

/// Waits until the firmware has stopped resetting the machine.
async fn firmware_resets(mut events: Receiver<Event>) {
    let mut deadline = Instant::now() + FIRMWARE_QUIET;
    while let Ok(Ok(event)) = timeout_at(deadline, events.recv()).await {
        if event.name == "RESET" {
            deadline = Instant::now() + FIRMWARE_QUIET;
        }
    }
}
