//! The settings of a backup schedule in a request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{
        Cluster,
        backup::{BackupSchedule, BackupSchedules, GENERATIONS_MAX, TimeOfDay},
    },
    names::{InstanceName, NodeName, ScheduleName},
    ops::{CheckInput, KnownName, Plan, Refusal, lookup},
    tags::Tag,
    text,
};

const PARALLEL_MAX: u32 = 16;
const WINDOW_MS_MAX: u64 = 24 * 3_600_000;

/// Settings of a schedule. Absent ones keep their value or their default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSettings {
    pub node: Option<NodeName>,
    pub at: Option<TimeOfDay>,
    pub instances: Option<Vec<InstanceName>>,
    pub tags: Option<Vec<Tag>>,
    pub keep_daily: Option<u32>,
    pub keep_weekly: Option<u32>,
    pub parallel: Option<u32>,
    pub window_ms: Option<u64>,
}

impl ScheduleSettings {
    pub(super) fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.instances
            .iter_mut()
            .flatten()
            .map(KnownName::Instance)
            .chain(self.node.as_mut().map(KnownName::Node))
            .collect()
    }

    pub(super) fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::ClusterParameters);
        self.node.iter().fold(locks, |locks, node| locks.shared(LockName::Node(node)))
    }

    /// Returns a schedule with these settings.
    pub(super) fn apply(
        &self,
        given: CheckInput<'_>,
        before: &BackupSchedule,
    ) -> Result<BackupSchedule, Refusal> {
        let mut after = BackupSchedule {
            at: self.at.unwrap_or(before.at),
            keep_daily: self.keep_daily.unwrap_or(before.keep_daily),
            keep_weekly: self.keep_weekly.unwrap_or(before.keep_weekly),
            parallel: self.parallel.unwrap_or(before.parallel),
            window_ms: self.window_ms.unwrap_or(before.window_ms),
            ..before.clone()
        };
        if let Some(node) = &self.node {
            after.node = lookup::node_with_disks(given.cluster, node)?.name.clone();
        }
        if let Some(names) = &self.instances {
            let found = names
                .iter()
                .map(|name| lookup::instance(given.cluster, name).map(|it| (name.clone(), it.uuid)));
            after.instances = found.collect::<Result<_, _>>()?;
        }
        if let Some(tags) = &self.tags {
            after.tags = tags.iter().cloned().collect();
        }
        if (after.at, &after.node) != (before.at, &before.node) {
            after.since_ms = given.context.now_ms;
        }
        check(&after).map(|()| after)
    }
}

fn check(schedule: &BackupSchedule) -> Result<(), Refusal> {
    let BackupSchedule { keep_daily, keep_weekly, parallel, window_ms, .. } = *schedule;
    let kept = usize::try_from(keep_daily.saturating_add(keep_weekly)).unwrap_or(usize::MAX);
    Err(Refusal::invalid(if schedule.instances.is_empty() && schedule.tags.is_empty() {
        "it would select nothing: specify --instances or --tags".to_owned()
    } else if !(1..=GENERATIONS_MAX).contains(&kept) {
        format!(
            "it must keep from 1 to {GENERATIONS_MAX} generations, not {keep_daily} daily and {keep_weekly} weekly ones"
        )
    } else if !(1..=PARALLEL_MAX).contains(&parallel) {
        format!("the number of parallel jobs must be from 1 to {PARALLEL_MAX}, not {parallel}")
    } else if !(1000..=WINDOW_MS_MAX).contains(&window_ms) {
        format!("the window must be from 1 s to 24 h, not {}", text::duration(window_ms))
    } else {
        return Ok(());
    }))
}

/// Commits a schedule, or its removal.
pub(super) fn plan(cluster: &Cluster, name: &ScheduleName, after: Option<&BackupSchedule>) -> Plan {
    let (mut plan, mut schedules) = (Plan::new(), BackupSchedules::clone(&cluster.backup_schedules));
    if let Some(before) =
        schedules.remove(name).filter(|before| after.is_none_or(|it| it.node != before.node))
    {
        let on_node = cluster.exports.values().filter(|export| export.node == before.node);
        if on_node.filter_map(|it| it.generation.as_ref()).any(|it| it.schedule.as_ref() == Some(name)) {
            plan.warnings.push(format!(
                "its generations on {} stay until gnt-backup remove deletes them",
                before.node
            ));
        }
    }
    if after.is_some_and(|it| it.selected(cluster).next().is_none()) {
        plan.warnings.push(format!("schedule {name} selects no instance at present"));
    }
    schedules.extend(after.map(|schedule| (name.clone(), schedule.clone())));
    let changed = Cluster { backup_schedules: Arc::new(schedules), ..cluster.clone() };
    let exposed = cluster.instances.values().filter(|it| cluster.colocated_backups(it).is_none());
    plan.warnings
        .extend(exposed.filter_map(|it| Some(format!("{}: {}", it.name, changed.colocated_backups(it)?))));
    plan.edit(Edit::BackupSchedulesSet { schedules: changed.backup_schedules })
}
