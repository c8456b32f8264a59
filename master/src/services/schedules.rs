//! The service that lists backup schedules.

use std::sync::Arc;

use muster_host::wall_clock_ms;
use muster_proto::{
    convert::backup::schedule_settings,
    v1::{self, schedule_service_server::ScheduleService},
};
use tonic::{Request, Response, Status};

use crate::leader::{
    backup_tasks::{self, Scope},
    state::LeaderState,
};

pub(super) struct Schedules(pub(super) Arc<LeaderState>);

impl ScheduleService for Schedules {
    async fn list_schedules(
        &self,
        _: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let cluster = self.0.handle.cluster()?;
        let entries = backup_tasks::survey(&self.0, &cluster, Scope::Schedules);
        let schedules = cluster.backup_schedules.iter().map(|(name, schedule)| {
            let backups =
                entries.iter().filter(|entry| entry.task.key.schedule.as_ref() == Some(name)).map(|entry| {
                    v1::ScheduledBackup {
                        instance: entry.task.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
                        status: entry.status.as_str().to_owned(),
                        last_ms: entry.task.last_ms,
                        detail: entry.detail.clone(),
                    }
                });
            v1::ScheduleInfo {
                name: name.to_string(),
                settings: Some(schedule_settings(&cluster, schedule)),
                next_ms: schedule.next_ms(wall_clock_ms()),
                backups: backups.collect(),
            }
        });
        Ok(Response::new(v1::ListSchedulesResponse { schedules: schedules.collect() }))
    }
}
