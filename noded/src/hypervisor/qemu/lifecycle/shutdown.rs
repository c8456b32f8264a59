//! Stops a guest. A clean shutdown is requested through its agent if one answers, and with the ACPI power button. A guest
//! that does not follow in time, or stays paused by an I/O error, is forced off unless the call forbids that.

use std::{convert::Infallible, sync::atomic::Ordering, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{
    hypervisor::{
        GuestEnd, HypervisorError, IoError,
        qemu::{
            guests::{
                Guests,
                guest::{Guest, State, status},
                guest_agents::check_port,
                io_retry,
            },
            mirror::carry_over,
            state::record::Ended,
        },
    },
    qmp::{command, reply::VmStatus},
    system::process,
};

/// How long the mirrors of a guest that is stopped by force may take to end: long enough for a peer that hangs to be cut off.
pub(crate) const MIRRORS_LIMIT: Duration = Duration::from_secs(10);
/// The interval between requests: a guest that is still booting misses them.
const REQUEST_AGAIN: Duration = Duration::from_secs(5);
/// The agent's head start over the power button, which does no harm to a shutdown in progress.
const AGENT_LIMIT: Duration = Duration::from_secs(5);
/// How long QEMU may take to end once it was told to; then it is killed.
const QUIT_LIMIT: Duration = Duration::from_secs(5);
/// How long after a request that has timed out a shutdown still counts as its result. A later one is the guest's own.
const LATE_SHUTDOWN_LIMIT: Duration = Duration::from_secs(15 * 60);
/// Between two looks whether a killed process is gone.
const GONE_AGAIN: Duration = Duration::from_millis(20);

/// Requests a shutdown until the future is dropped. `limit` is the time that the caller allows the guest. The agent gets
/// at most a quarter of it, so that a broken agent leaves time for the power button.
pub(crate) async fn request(guest: &Guest, limit: Duration) -> Infallible {
    let mut is_sent = false;
    loop {
        is_sent = is_sent || request_by_agent(guest, AGENT_LIMIT.min(limit / 4)).await;
        if let Some(client) = guest.qmp().await {
            let _refused_where_it_is_down = client.run(command::system_powerdown()).await;
        }
        sleep(REQUEST_AGAIN).await;
    }
}

/// Returns whether the guest's agent has accepted the request.
async fn request_by_agent(guest: &Guest, limit: Duration) -> bool {
    let Some(Ok(())) = check_port(guest, limit).await else { return false };
    let sent = guest.agent.shut_down(limit).await;
    sent.inspect_err(
        |error| tracing::debug!(guest = %guest.instance, %error, "no shutdown by the guest agent"),
    )
    .is_ok()
}

/// Requests a shutdown until the guest has exited. The caller enforces `limit`.
pub(crate) async fn shut_down(guest: &Guest, limit: Duration) {
    try_to_shut_down(guest, limit).await;
    if !guest.has_ended() {
        tokio::select! {
            () = guest.ended() => {}
            never = request(guest, limit) => match never {},
        }
    }
}

/// Requests a shutdown until the guest has exited, or cannot follow because it stays paused by an I/O error.
async fn try_to_shut_down(guest: &Guest, limit: Duration) {
    tokio::select! {
        () = guest.ended() => {}
        _cause = io_retry::stays_paused(guest) => {}
        never = request(guest, limit) => match never {},
    }
}

/// Shuts a guest down within the limit, or else fails and leaves it running.
pub(crate) async fn without_force(guest: &Guest, limit: Duration) -> Result<(), HypervisorError> {
    guest.end_reboot();
    tokio::select! {
        () = guest.ended() => return Ok(()),
        error = io_retry::stays_paused(guest) => return Err(error),
        never = request(guest, limit) => match never {},
        () = sleep(limit) => {}
    }
    // The request cannot be taken back, and nothing else restarts a guest that has shut down. With
    // `reboot_behavior=exit`, the reset would only shut it down again.
    if !guest.exits_on_reboot() {
        guest.reboot_within(LATE_SHUTDOWN_LIMIT);
    }
    // It has just shut down, and QEMU is about to quit.
    if guest.has_halted.load(Ordering::SeqCst)
        && timeout(MIRRORS_LIMIT + QUIT_LIMIT, guest.ended()).await.is_ok()
    {
        return Ok(());
    }
    Err(HypervisorError::NotShutDown { seconds: limit.as_secs() })
}

/// Shuts a guest down within the limit, or else forces it off. Also returns the I/O error for which it was paused then.
pub(crate) async fn power_off(
    guest: &Guest,
    limit: Duration,
) -> Result<(GuestEnd, Option<IoError>), HypervisorError> {
    guest.end_reboot();
    let mut forced = GuestEnd::Forced;
    if !limit.is_zero() {
        match async { status(guest, &*guest.control().await?).await }.await {
            // It has not begun or is gone to another host, so it cannot hear a request.
            Ok(VmStatus::Prelaunch | VmStatus::Inmigrate | VmStatus::Postmigrate) => {
                forced = GuestEnd::Absent
            }
            Ok(_) => drop(timeout(limit, try_to_shut_down(guest, limit)).await),
            Err(_unresponsive) => {}
        }
    }
    let ended = match guest.state() {
        State::Ended(Ended::ShutDown) => (GuestEnd::ShutDown, None),
        State::Ended(Ended::Crashed) => (GuestEnd::Crashed, None),
        State::Unknown | State::Running | State::Paused => {
            tracing::info!(guest = %guest.instance, "a guest did not shut down; forcing it off");
            let _not_clean_where_late = timeout(MIRRORS_LIMIT, end_mirrors_in_order(guest)).await;
            (forced, guest.io_errors.cause())
        }
    };
    force(guest).await.map(|()| ended)
}

/// Pauses a guest that is about to be forced off and ends its mirrors, so that its replicas count as identical, and
/// the dirty bitmaps of those that are behind are saved.
///
/// A write that failed may have changed a part of the disk, and none of the replica. The mirrors of such a guest are
/// left as in a crash: the replicas have every acknowledged write, but are not identical.
pub(crate) async fn end_mirrors_in_order(guest: &Guest) {
    guest.run_state.announce_power_off().await;
    guest.io_errors.await_retry().await;
    if guest.mirrors.is_idle(guest) && !has_bitmaps(guest).await {
        return;
    }
    if let Some(client) = guest.qmp().await
        && guest.run_state.halt(&client).await.is_ok()
        && matches!(io_retry::refresh(guest, &client).await, Ok(None))
    {
        guest.has_halted.store(true, Ordering::SeqCst);
        guest.mirrors.end_in_order(guest, &client).await;
    }
}

async fn has_bitmaps(guest: &Guest) -> bool {
    let Some(client) = guest.qmp().await else { return false };
    carry_over::pairs(guest, &client).await.is_ok_and(|pairs| !pairs.is_empty())
}

/// Ends QEMU, whatever the guest does.
pub(crate) async fn force(guest: &Guest) -> Result<(), HypervisorError> {
    let quit = async {
        if let Some(client) = guest.qmp().await {
            let _ends_before_it_answers = client.run(command::quit()).await;
        }
        guest.ended().await;
    };
    let instance = guest.instance;
    if timeout(QUIT_LIMIT, quit).await.is_err() {
        tracing::warn!(guest = %instance, "QEMU did not quit on request; killing it");
    }
    killed(guest).await
}

/// Returns the time that a killed QEMU may take to exit. The kernel frees its memory first, at about 6 GiB a second.
fn kill_limit(memory_mib: u64) -> Duration {
    QUIT_LIMIT + Duration::from_secs(memory_mib / 2048)
}

/// Ends QEMU without asking it.
pub(crate) async fn killed(guest: &Guest) -> Result<(), HypervisorError> {
    let instance = guest.instance;
    let killing = async {
        // Also one that was not known to run: it was being started when an earlier daemon died.
        while process::find(&guest.files.pid).is_some() {
            if let Err(error) = process::kill(&guest.files.pid) {
                tracing::warn!(guest = %instance, %error, "cannot kill QEMU");
            }
            sleep(GONE_AGAIN).await;
        }
        guest.ended().await;
    };
    let limit = kill_limit(guest.spec().map_or(0, |spec| spec.be.memory_mib()));
    let seconds = limit.as_secs();
    timeout(limit, killing).await.map_err(|_| HypervisorError::SurvivedKill { instance, seconds })
}

/// Forces a guest off and forgets it.
pub(crate) async fn remove(guests: &Guests, guest: &Guest) -> Result<(), HypervisorError> {
    force(guest).await?;
    guests.forget(guest.instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_guest_has_time_to_free_its_memory() {
        assert_eq!([128, 512 << 10].map(|mib| kill_limit(mib).as_secs()), [5, 261]);
    }
}
