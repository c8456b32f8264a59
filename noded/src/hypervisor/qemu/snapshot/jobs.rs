//! Starts, follows and ends the block jobs that copy a snapshot.

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    super::{
        super::HypervisorError,
        ask,
        graph::{DiskNode, items},
        guest::Guest,
    },
    failed,
    nodes::{self, name},
};
use crate::{
    hypervisor::qemu::block_jobs::{self, LOOK_PERIOD, REQUEST_LIMIT},
    qmp::Qmp,
};

const JOB: &str = "snap-job";
/// QEMU fails the reads from a snapshot that it has given up with EACCES, whatever the original error was.
const BROKEN: &str = "Permission denied";

/// Starts to copy each disk's snapshot to its target.
pub(super) async fn start(guest: &Guest, client: &Qmp, disks: &[&DiskNode]) -> Result<(), HypervisorError> {
    for disk in disks {
        ask(guest, client, "blockdev-mirror", arguments(disk, nodes::VIEW, nodes::TARGET)).await?;
    }
    Ok(())
}

fn arguments(disk: &DiskNode, source: &str, target: &str) -> Value {
    json!({
        "job-id": name(JOB, disk), "device": name(source, disk), "target": name(target, disk), "sync": "full",
        "on-source-error": "report", "on-target-error": "report", "auto-dismiss": false,
    })
}

/// Waits until all jobs have copied everything. `on_progress` gets the bytes that are done and their total, and may abort.
pub(super) async fn wait(
    guest: &Guest,
    client: &Qmp,
    mut on_progress: impl FnMut(u64, u64) -> Result<(), HypervisorError>,
) -> Result<(), HypervisorError> {
    loop {
        let jobs = ask(guest, client, "query-jobs", Value::Null).await?;
        let now = CopyProgress::parse(&jobs).map_err(|why| failed(guest, why))?;
        on_progress(now.done, now.total)?;
        if now.is_done {
            return Ok(());
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// Ends the copies, and fails if QEMU has given up a snapshot. A read that was in flight at that moment succeeds although
/// it may return newer data, so a copy is valid only if its snapshot can still be read afterwards.
pub(super) async fn check_intact(
    guest: &Guest,
    client: &Qmp,
    disks: &[&DiskNode],
) -> Result<(), HypervisorError> {
    end(guest, client).await?;
    for disk in disks {
        nodes::add_probe(guest, client, disk).await?;
        ask(guest, client, "blockdev-mirror", arguments(disk, nodes::PROBE, nodes::SINK)).await?;
    }
    let deadline = Instant::now() + REQUEST_LIMIT;
    let is_in_time = |_, _| match Instant::now() < deadline {
        true => Ok(()),
        false => Err(failed(guest, format!("a read did not complete within {} s", REQUEST_LIMIT.as_secs()))),
    };
    wait(guest, client, is_in_time).await
}

/// Cancels and dismisses all jobs of a snapshot.
pub(super) async fn end(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    block_jobs::end(guest, client, JOB).await
}

/// The progress of all jobs together.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CopyProgress {
    done: u64,
    total: u64,
    is_done: bool,
}

impl CopyProgress {
    /// Parses the answer to `query-jobs`. Fails with the reason if a job has ended, which none does by itself.
    fn parse(jobs: &Value) -> Result<Self, String> {
        let mut progress = CopyProgress { done: 0, total: 0, is_done: true };
        for job in items(jobs).filter(|job| job["id"].as_str().is_some_and(|id| id.starts_with(JOB))) {
            match job["error"].as_str() {
                Some(BROKEN) => {
                    return Err("the snapshot was given up, because data that the guest overwrote could not be saved; \
                                check whether the node's storage is full or failing"
                        .to_owned());
                }
                Some(error) => return Err(error.to_owned()),
                None if job["status"] == "concluded" => return Err("its block job was ended".to_owned()),
                None => {}
            }
            let number = |key: &str| job[key].as_u64().unwrap_or_default();
            progress.done += number("current-progress");
            progress.total += number("total-progress");
            progress.is_done &= job["status"] == "ready";
        }
        Ok(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(id: &str, status: &str, done: u64) -> Value {
        json!({ "id": id, "status": status, "current-progress": done, "total-progress": 9 })
    }

    #[test]
    fn all_jobs_of_the_snapshot_are_awaited() {
        let jobs =
            json!([job("snap-job0", "ready", 9), job("snap-job1", "running", 2), job("other", "ready", 9)]);
        assert_eq!(CopyProgress::parse(&jobs), Ok(CopyProgress { done: 11, total: 18, is_done: false }));
    }

    #[test]
    fn a_job_that_has_ended_fails_the_copy() {
        for (error, expected) in [
            (json!("No space left on device"), "No space left on device"),
            (json!(BROKEN), "the snapshot was given up"),
            (Value::Null, "its block job was ended"),
        ] {
            let mut ended = job("snap-job0", "concluded", 4);
            ended["error"] = error;
            let why = CopyProgress::parse(&json!([ended])).unwrap_err();
            assert!(why.starts_with(expected), "{why}");
        }
    }
}
