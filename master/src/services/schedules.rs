//! The service that lists backup schedules.

use std::{collections::BTreeSet, sync::Arc};

use muster_core::model::{Cluster, backup::BackupSchedule};
use muster_host::wall_clock_ms;
use muster_proto::{
    convert::backup::schedule_settings,
    v1::{self, schedule_service_server::ScheduleService},
};
use tonic::{Request, Response, Status};

use super::access::ClientRequest;
use crate::leader::{
    backup_tasks::{self, Scope},
    state::LeaderState,
};

pub(super) struct Schedules(pub(super) Arc<LeaderState>);

/// Leaves out the instances, tags and projects by which the schedule selects for others.
fn confined_settings(visible: &Cluster, schedule: &BackupSchedule) -> v1::ScheduleSettings {
    let own = BTreeSet::from_iter(visible.instances.values().map(|it| it.uuid));
    let mut shown = schedule.clone();
    shown.instances.retain(|_, uuid| own.contains(uuid));
    shown.tags = schedule
        .tags
        .iter()
        .filter(|tag| visible.instances.values().any(|it| it.tags.contains(tag)))
        .cloned()
        .collect();
    schedule_settings(visible, &shown)
}

impl ScheduleService for Schedules {
    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let (call, cluster) = (ClientRequest::of(&request)?, self.0.handle.cluster()?);
        let visible = call.cluster()?;
        let mut entries = backup_tasks::survey(&self.0, &cluster, Scope::Schedules);
        entries
            .retain(|it| it.task.instance.as_ref().is_some_and(|name| visible.instances.contains_key(name)));
        let is_shown = |schedule: &BackupSchedule| {
            call.sees(&cluster, |project| schedule.is_offered_to(project.uuid))
                || schedule.selected(&visible).next().is_some()
        };
        let schedules =
            cluster.backup_schedules.iter().filter(|(_, it)| is_shown(it)).map(|(name, schedule)| {
                let backups = entries
                    .iter()
                    .filter(|entry| entry.task.key.schedule.as_ref() == Some(name))
                    .map(|entry| v1::ScheduledBackup {
                        instance: entry.task.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
                        status: entry.status.as_str().to_owned(),
                        last_ms: entry.task.last_ms,
                        detail: entry.detail.clone(),
                    });
                v1::ScheduleInfo {
                    name: name.to_string(),
                    settings: Some(if call.is_confined() {
                        confined_settings(&visible, schedule)
                    } else {
                        schedule_settings(&cluster, schedule)
                    }),
                    choice_tag: schedule
                        .offer
                        .as_ref()
                        .filter(|_| call.sees(&cluster, |it| schedule.is_offered_to(it.uuid)))
                        .map(|it| it.tag.to_string()),
                    next_ms: schedule.next_ms(wall_clock_ms()),
                    backups: backups.collect(),
                }
            });
        Ok(Response::new(v1::ListSchedulesResponse { schedules: schedules.collect() }))
    }
}
