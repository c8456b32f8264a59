//! Metrics of uploads, restore drills and the upkeep of remotes.

use muster_client::Master;
use muster_proto::v1::{GetOffsiteStatusRequest, OffsiteTask};

use super::{Page, ask_master};
use crate::answer::Refusal;

pub(super) async fn add(page: &mut Page, master: &Master) -> Result<(), Refusal> {
    let status =
        |master: Master| async move { master.offsite().get_offsite_status(GetOffsiteStatusRequest {}).await };
    let mut tasks = ask_master(master, status).await?.tasks;
    // A removed instance can share its name with a present one, and Prometheus refuses a repeated series.
    tasks.sort_by_key(|it| (it.kind.clone(), it.instance.clone(), it.remote.clone(), it.last_ms.is_none()));
    tasks.dedup_by_key(|it| (it.kind.clone(), it.instance.clone(), it.remote.clone()));
    let mut of_tasks = |name: &str, help: &str, value: fn(&OffsiteTask) -> Option<u64>| {
        page.head(name, "gauge", help);
        for (task, value) in tasks.iter().filter_map(|it| Some((it, value(it)?))) {
            page.line(
                name,
                &[("task", &task.kind), ("guest", task.instance()), ("remote", task.remote())],
                value,
            );
        }
    };
    of_tasks(
        "backup_task_failed",
        "Whether the last upload, drill or upkeep of a remote has failed.",
        |it| Some((it.status == "failed").into()),
    );
    of_tasks("backup_task_missed", "Whether it is overdue for another reason.", |it| {
        Some((it.status == "missed").into())
    });
    of_tasks("backup_task_timestamp_seconds", "Time of its last success, or of the uploaded backup.", |it| {
        Some(it.last_ms? / 1000)
    });
    Ok(())
}
