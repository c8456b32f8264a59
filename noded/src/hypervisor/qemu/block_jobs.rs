//! Lists, pauses and ends block jobs.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{ask, graph::items, guest::Guest};
use crate::{hypervisor::HypervisorError, qmp::Qmp};

/// Between two looks at jobs.
pub(super) const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// Between two looks at a job that is about to pause.
const PAUSE_PERIOD: Duration = Duration::from_millis(10);
/// The time for one request to a busy disk, for which a job waits before it ends.
pub(super) const REQUEST_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn list(guest: &Guest, client: &Qmp, prefix: &str) -> Result<Vec<Value>, HypervisorError> {
    let jobs = ask(guest, client, "query-block-jobs", Value::Null).await?;
    Ok(items(&jobs)
        .filter(|job| job["device"].as_str().is_some_and(|id| id.starts_with(prefix)))
        .cloned()
        .collect())
}

/// Returns the error with which a listed job has ended or paused.
pub(super) fn error(job: &Value) -> Option<&str> {
    job["error"].as_str().or(match job["io-status"].as_str() {
        None | Some("ok") => None,
        Some("nospace") => Some("No space left on device"),
        Some(_) => Some("Input/output error"),
    })
}

/// Pauses a job. Returns false if it has ended instead.
pub(super) async fn pause(guest: &Guest, client: &Qmp, id: &str) -> Result<bool, HypervisorError> {
    let _refused_if_paused_or_ended = client.execute("job-pause", json!({ "id": id })).await;
    let deadline = Instant::now() + REQUEST_LIMIT;
    loop {
        match list(guest, client, id).await?.first().and_then(|job| job["status"].as_str()) {
            Some("paused" | "standby") => return Ok(true),
            Some("concluded") | None => return Ok(false),
            Some(_) if Instant::now() > deadline => return Err(does_not_stop(guest)),
            Some(_) => sleep(PAUSE_PERIOD).await,
        }
    }
}

fn does_not_stop(guest: &Guest) -> HypervisorError {
    let words = format!("the copy did not stop within {} s", REQUEST_LIMIT.as_secs());
    HypervisorError::Control { instance: guest.instance, words }
}

/// Cancels and dismisses the jobs whose IDs have a prefix. Mirrors among them must have been detached.
pub(super) async fn end(guest: &Guest, client: &Qmp, prefix: &str) -> Result<(), HypervisorError> {
    let deadline = Instant::now() + REQUEST_LIMIT;
    loop {
        let jobs = list(guest, client, prefix).await?;
        if jobs.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(does_not_stop(guest));
        }
        let mut is_ending = false;
        for job in jobs {
            let is_over = job["status"] == "concluded";
            let command = if is_over { "job-dismiss" } else { "job-cancel" };
            // One that ends at this moment is seen in the next round.
            is_ending |= client.execute(command, json!({ "id": job["device"] })).await.is_err() || !is_over;
        }
        if is_ending {
            sleep(LOOK_PERIOD).await;
        }
    }
}
