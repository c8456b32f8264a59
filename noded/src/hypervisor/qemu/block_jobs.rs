//! Lists and ends the block jobs whose IDs have a common prefix.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{ask, graph::items, guest::Guest};
use crate::{hypervisor::HypervisorError, qmp::Qmp};

/// Between two looks at jobs.
pub(super) const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// The time for one request to a busy disk, for which a job waits before it ends.
pub(super) const REQUEST_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn list(guest: &Guest, client: &Qmp, prefix: &str) -> Result<Vec<Value>, HypervisorError> {
    let jobs = ask(guest, client, "query-jobs", Value::Null).await?;
    Ok(items(&jobs)
        .filter(|job| job["id"].as_str().is_some_and(|id| id.starts_with(prefix)))
        .cloned()
        .collect())
}

/// Cancels and dismisses the jobs.
pub(super) async fn end(guest: &Guest, client: &Qmp, prefix: &str) -> Result<(), HypervisorError> {
    let deadline = Instant::now() + REQUEST_LIMIT;
    loop {
        let jobs = list(guest, client, prefix).await?;
        if jobs.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            let words = format!("the copy did not stop within {} s", REQUEST_LIMIT.as_secs());
            return Err(HypervisorError::Control { instance: guest.instance, words });
        }
        let mut is_ending = false;
        for job in jobs {
            let is_over = job["status"] == "concluded";
            let command = if is_over { "job-dismiss" } else { "job-cancel" };
            // One that ends at this moment is seen in the next round.
            is_ending |= client.execute(command, json!({ "id": job["id"] })).await.is_err() || !is_over;
        }
        if is_ending {
            sleep(LOOK_PERIOD).await;
        }
    }
}
