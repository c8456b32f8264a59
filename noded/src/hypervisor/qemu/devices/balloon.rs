//! Sets and reads the memory that a guest's balloon leaves it.

use std::time::Duration;

use muster_host::lock;
use tokio::time::{Instant, sleep};

use crate::{
    cancel::Cancel,
    hypervisor::{
        HotplugError, HypervisorError,
        qemu::guests::guest::{Guest, ask},
    },
    qmp::{Qmp, command},
    storage::MIB,
};

/// The limits of the wait for a guest: without progress, and in all.
const STALL_LIMIT: Duration = Duration::from_secs(10);
const TOTAL_LIMIT: Duration = Duration::from_secs(600);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// Returns the guest's memory in MiB, and keeps that for the node's report.
pub(crate) async fn read(guest: &Guest, client: &Qmp) -> Result<u64, HypervisorError> {
    let mib = ask(guest, client, command::query_balloon()).await?.actual / MIB;
    *lock(&guest.sample.balloon_mib) = Some(mib);
    Ok(mib)
}

/// Asks the guest to keep so many MiB, and waits until it does. A request that fails is withdrawn, because the guest
/// might otherwise follow it much later.
pub(crate) async fn set(
    guest: &Guest,
    client: &Qmp,
    wanted: u64,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let (before, begun) = (read(guest, client).await?, Instant::now());
    ask(guest, client, command::balloon(wanted * MIB)).await?;
    let (mut reached, mut advanced) = (before, begun);
    let error = loop {
        let now = read(guest, client).await?;
        if now == wanted {
            return Ok(());
        } else if now.abs_diff(wanted) < reached.abs_diff(wanted) {
            (reached, advanced) = (now, Instant::now());
        }
        if advanced.elapsed() > STALL_LIMIT || begun.elapsed() > TOTAL_LIMIT {
            break HotplugError::NotBallooned { reached, wanted, before }.into();
        }
        tokio::select! {
            () = sleep(POLL_PERIOD) => {}
            () = cancel.told() => break HypervisorError::Cancelled(guest.instance),
        }
    };
    ask(guest, client, command::balloon(before * MIB)).await.and(Err(error))
}
