//! Copies a point-in-time snapshot of all disks of a guest into other files while the guest keeps running.
//!
//! A mirrored disk is in use by the mirror's job, and so is the mirror's filter above it. A separate root is therefore
//! put on top of everything and removed afterwards. The guest's device then returns to the node that was on top before:
//! on the disk's own node, its writes would bypass the filters and the replicas would fall out of sync.
//!
//! All names are distinct from a mirror's, so that the leftovers of a failed attempt can be found and removed.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    super::HypervisorError,
    Qemu, ask,
    graph::{self, DiskNode, items},
    guest::Guest,
};
use crate::{
    progress::{Progress, ProgressFn, copied},
    qmp::{Qmp, objects},
};

/// Between two looks at jobs.
const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// Between two reports of progress.
const TELL_PERIOD: Duration = Duration::from_millis(500);
/// How long a job that is cancelled may take to end: a write to a busy disk.
const CANCEL_LIMIT: Duration = Duration::from_secs(30);

const JOB: &str = "snap-job";
const FILE: &str = "snap-file";
const TARGET: &str = "snap-raw";
const ROOT: &str = "snap-root";
const GROUP: &str = "snap-group";

/// Returns the rest of each name in a listing that starts with a prefix.
fn suffixes(list: &Value, key: &str, prefix: &str) -> Vec<String> {
    let rest = |item: &Value| Some(item[key].as_str()?.strip_prefix(prefix)?.to_owned());
    items(list).filter_map(rest).collect()
}

impl Qemu {
    /// Fills files with what a guest's disks hold now. What it leaves in the guest, [`clear`] removes.
    pub(super) async fn fill(
        &self,
        guest: &Guest,
        disks: &[(Uuid, Uuid)],
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        clear(guest, &client).await?;
        let instance = guest.instance;
        let own = graph::disks(guest, &client).await?;
        let mut actions = Vec::new();
        for (disk, snapshot) in disks {
            let Some(node) = own.iter().find(|own| own.is(*disk)) else {
                let why = format!("it is running without disk {disk}");
                return Err(HypervisorError::Move { instance, why });
            };
            let (source, key) = (raise(guest, &client, node).await?, &node.key);
            let (file, target) = (format!("{FILE}{key}"), format!("{TARGET}{key}"));
            let address = self.disks.of(*snapshot).address(*snapshot);
            let address = address.map_err(|source| HypervisorError::Disk { instance, source })?;
            self.users.give(instance, address.path())?;
            ask(guest, &client, "blockdev-add", objects::disk(&file, &address)).await?;
            // What reads as zeros stays a hole.
            let node = json!({ "driver": "raw", "node-name": target, "file": file, "detect-zeroes": "unmap", "discard": "unmap" });
            ask(guest, &client, "blockdev-add", node).await?;
            actions.push(json!({ "type": "blockdev-backup", "data": {
                "job-id": format!("{JOB}{key}"), "device": source, "target": target, "sync": "full",
                "on-source-error": "report", "on-target-error": "report", "auto-dismiss": false,
            }}));
        }
        ask(guest, &client, "transaction", json!({ "actions": actions })).await?;
        wait(guest, &client, tell).await
    }

    /// Makes durable what was filled.
    pub(super) fn sync_filled(&self, instance: Uuid, disks: &[(Uuid, Uuid)]) -> Result<(), HypervisorError> {
        for (_, snapshot) in disks {
            let failed = |source| HypervisorError::Disk { instance, source };
            let store = self.disks.of(*snapshot);
            let address = store.address(*snapshot).map_err(failed)?;
            let file = store.open_write(*snapshot).map_err(failed)?;
            file.sync_all().map_err(|source| super::file_error("sync", address.path(), source))?;
        }
        Ok(())
    }
}

/// Waits until all copies are made.
async fn wait(guest: &Guest, client: &Qmp, tell: ProgressFn<'_>) -> Result<(), HypervisorError> {
    let begun = Instant::now();
    let mut told: Option<Instant> = None;
    loop {
        let jobs = ask(guest, client, "query-jobs", Value::Null).await?;
        let now = CopyProgress::parse(&jobs);
        if let Some(words) = now.failed {
            return Err(HypervisorError::Control { instance: guest.instance, words });
        }
        if now.is_done {
            tell(Progress { text: "copied".to_owned(), percent: Some(100) });
            return Ok(());
        }
        if told.is_none_or(|told| told.elapsed() > TELL_PERIOD) {
            told = Some(Instant::now());
            tell(copied(now.done, now.total, now.done / begun.elapsed().as_secs().max(1)));
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// How far the jobs are.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CopyProgress {
    done: u64,
    total: u64,
    is_done: bool,
    failed: Option<String>,
}

impl CopyProgress {
    fn parse(jobs: &Value) -> Self {
        let mut copying = CopyProgress { done: 0, total: 0, is_done: true, failed: None };
        for job in items(jobs).filter(|job| job["id"].as_str().is_some_and(|id| id.starts_with(JOB))) {
            let number = |name: &str| job[name].as_u64().unwrap_or_default();
            copying.done += number("current-progress");
            copying.total += number("total-progress");
            copying.is_done &= job["status"] == "concluded";
            if let Some(words) = job["error"].as_str() {
                copying.failed.get_or_insert(format!("copying its disks failed: {words}"));
            }
        }
        copying
    }
}

/// The node from which a disk can be copied; where jobs use it, a new root above them.
async fn raise(guest: &Guest, client: &Qmp, disk: &DiskNode) -> Result<String, HypervisorError> {
    let top = graph::top(guest, client, disk).await?;
    if top == disk.key.node() {
        return Ok(top);
    }
    let root = format!("{ROOT}{}", disk.key);
    graph::raise(guest, client, disk, &root, &format!("{GROUP}{}", disk.key)).await?;
    Ok(root)
}

/// Takes a root away.
async fn lower(guest: &Guest, client: &Qmp, disk: &DiskNode) -> Result<(), HypervisorError> {
    let root = format!("{ROOT}{}", disk.key);
    if graph::top(guest, client, disk).await? == root {
        return graph::lower(guest, client, disk, &root).await;
    }
    // One that never came to the top.
    ask(guest, client, "blockdev-del", json!({ "node-name": root })).await.map(drop)
}

/// Removes all that a snapshot put into a guest; where there is nothing, nothing is done.
pub(super) async fn clear(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    end_jobs(guest, client).await?;
    let nodes = graph::nodes(guest, client).await?;
    for prefix in [TARGET, FILE] {
        for key in suffixes(&nodes, "node-name", prefix) {
            let node = json!({ "node-name": format!("{prefix}{key}") });
            ask(guest, client, "blockdev-del", node).await?;
        }
    }
    let raised = suffixes(&nodes, "node-name", ROOT);
    for disk in
        graph::disks(guest, client).await?.iter().filter(|disk| raised.contains(&disk.key.to_string()))
    {
        lower(guest, client, disk).await?;
    }
    let objects = ask(guest, client, "qom-list", json!({ "path": "/objects" })).await?;
    for rest in suffixes(&objects, "name", GROUP) {
        ask(guest, client, "object-del", json!({ "id": format!("{GROUP}{rest}") })).await?;
    }
    Ok(())
}

async fn end_jobs(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let deadline = Instant::now() + CANCEL_LIMIT;
    loop {
        let jobs = ask(guest, client, "query-jobs", Value::Null).await?;
        let own = suffixes(&jobs, "id", JOB);
        if own.is_empty() {
            return Ok(());
        }
        for key in own {
            let id = format!("{JOB}{key}");
            let is_over = items(&jobs).any(|job| job["id"] == id.as_str() && job["status"] == "concluded");
            let command = if is_over { "job-dismiss" } else { "job-cancel" };
            // One that ends at this moment is seen in the next round.
            let _refused = client.execute(command, json!({ "id": id })).await;
        }
        if Instant::now() > deadline {
            let words = format!("copying its disks did not stop within {} s", CANCEL_LIMIT.as_secs());
            return Err(HypervisorError::Control { instance: guest.instance, words });
        }
        sleep(LOOK_PERIOD).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_told_by_how_they_begin() {
        let nodes = json!([{ "node-name": "snap-file0" }, { "node-name": "disk1-file" }]);
        assert_eq!(suffixes(&nodes, "node-name", FILE), ["0"]);
    }

    #[test]
    fn all_jobs_are_awaited_and_a_failure_is_told() {
        let job = |id: &str, status: &str, done: u64| json!({ "id": id, "status": status, "current-progress": done, "total-progress": 9 });
        let going = CopyProgress::parse(&json!([
            job("snap-job0", "concluded", 9),
            job("snap-job1", "running", 2),
            job("other", "ready", 9)
        ]));
        assert_eq!(going, CopyProgress { done: 11, total: 18, is_done: false, failed: None });
        let mut failed = job("snap-job0", "concluded", 4);
        failed["error"] = json!("No space left on device");
        let failed = CopyProgress::parse(&json!([failed])).failed.unwrap();
        assert!(failed.ends_with("No space left on device"), "{failed}");
    }
}
