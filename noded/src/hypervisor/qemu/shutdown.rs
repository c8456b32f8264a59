//! Requests a clean shutdown of a guest: through its agent if one answers, and with the ACPI power button.

use std::{convert::Infallible, time::Duration};

use serde_json::Value;
use tokio::time::sleep;

use super::{guest::Guest, guest_agents::check_port};

/// The interval between requests: a guest that is still booting misses them.
const REQUEST_AGAIN: Duration = Duration::from_secs(5);
/// The agent's head start over the power button, which does no harm to a shutdown in progress.
const AGENT_LIMIT: Duration = Duration::from_secs(5);

/// Requests a shutdown until the future is dropped. `limit` is the time that the caller allows the guest. The agent gets
/// at most a quarter of it, so that a broken agent leaves time for the power button.
pub(super) async fn request(guest: &Guest, limit: Duration) -> Infallible {
    let mut is_sent = false;
    loop {
        is_sent = is_sent || request_by_agent(guest, AGENT_LIMIT.min(limit / 4)).await;
        if let Some(client) = guest.qmp().await {
            let _refused_where_it_is_down = client.execute("system_powerdown", Value::Null).await;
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
pub(super) async fn shut_down(guest: &Guest, limit: Duration) {
    tokio::select! {
        () = guest.ended() => {}
        never = request(guest, limit) => match never {},
    }
}
