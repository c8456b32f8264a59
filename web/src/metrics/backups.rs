//! Metrics of scheduled backups.

use muster_client::Master;
use muster_proto::v1::{ListSchedulesRequest, ScheduledBackup};

use super::{Page, ask_master};
use crate::answer::Refusal;

pub(super) async fn add(page: &mut Page, master: &Master) -> Result<(), Refusal> {
    let list =
        |master: Master| async move { master.schedules().list_schedules(ListSchedulesRequest {}).await };
    let schedules = ask_master(master, list).await?.schedules;
    let mut of_backups = |name: &str, help: &str, value: fn(&ScheduledBackup) -> Option<u64>| {
        page.head(name, "gauge", help);
        for (schedule, backup) in
            schedules.iter().flat_map(|it| it.backups.iter().map(|backup| (&it.name, backup)))
        {
            if let Some(value) = value(backup) {
                page.line(name, &[("guest", &backup.instance), ("schedule", schedule)], value);
            }
        }
    };
    of_backups("backup_failed", "Whether the last attempt at a scheduled backup has failed.", |it| {
        Some((it.status == "failed").into())
    });
    of_backups("backup_missed", "Whether a scheduled backup is overdue for another reason.", |it| {
        Some((it.status == "missed").into())
    });
    of_backups("backup_timestamp_seconds", "Time of the last successful scheduled backup.", |it| {
        Some(it.last_ms? / 1000)
    });
    Ok(())
}
