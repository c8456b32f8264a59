//! The settings of a backup schedule in a request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{
        Cluster,
        backup::{
            BackupSchedule, BackupSchedules, DAY_MS, Drills, GENERATIONS_MAX, Offer, TimeOfDay, TimeZone,
        },
    },
    names::{InstanceName, NodeName, ProjectName, RemoteName, ScheduleName},
    ops::{Change, CheckInput, KnownName, Plan, Refusal, backup::drill, common::lookup},
    storage::PoolName,
    tags::Tag,
    text,
};

const PARALLEL_MAX: u32 = 16;
const PERIOD_MS_MIN: u64 = 60_000;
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<TimeZone>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_last: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<Change<RemoteName>>,
    /// 0 ends the drills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_every_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_node: Option<Change<NodeName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_pool: Option<Change<PoolName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_timeout_ms: Option<u64>,
    /// The projects whose members may choose it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub projects: Option<Vec<ProjectName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locked: Option<bool>,
}

impl ScheduleSettings {
    pub(super) fn known_names(&mut self) -> Vec<KnownName<'_>> {
        let drill_node = if let Some(Change::Set(node)) = &mut self.drill_node { Some(node) } else { None };
        self.instances
            .iter_mut()
            .flatten()
            .map(KnownName::Instance)
            .chain(self.node.iter_mut().chain(drill_node).map(KnownName::Node))
            .collect()
    }

    pub(super) fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::ClusterParameters);
        self.node.iter().fold(locks, |locks, node| locks.shared(LockName::Node(node)))
    }

    fn drills(&self, given: CheckInput<'_>, before: Option<&Drills>) -> Result<Option<Drills>, Refusal> {
        let Some(every_ms @ 1..) = self.drill_every_ms.or(before.map(|it| it.every_ms)) else {
            if self.drill_node.is_some() || self.drill_pool.is_some() || self.drill_timeout_ms.is_some() {
                return Err(Refusal::invalid("it has no drills: specify --drill-every".to_owned()));
            }
            return Ok(None);
        };
        if !(PERIOD_MS_MIN..=366 * DAY_MS).contains(&every_ms) {
            let given = text::duration(every_ms);
            return Err(Refusal::invalid(format!(
                "drills must be from a minute to a year apart, not {given}"
            )));
        }
        if let Some(Change::Set(node)) = &self.drill_node {
            lookup::node_with_disks(given.cluster, node)?;
        }
        if let Some(Change::Set(pool)) = &self.drill_pool {
            drill::template_of(given.cluster, pool)?;
        }
        drill::timeout_ms(self.drill_timeout_ms)?;
        Ok(Some(Drills {
            every_ms,
            node: Change::apply(&self.drill_node, &before.and_then(|it| it.node.clone())),
            pool: Change::apply(&self.drill_pool, &before.and_then(|it| it.pool.clone())),
            timeout_ms: self.drill_timeout_ms.or(before.and_then(|it| it.timeout_ms)),
            since_ms: before.map_or(given.context.now_ms, |it| it.since_ms),
        }))
    }

    /// Returns a schedule with these settings.
    pub(super) fn apply(
        &self,
        given: CheckInput<'_>,
        name: &ScheduleName,
        before: &BackupSchedule,
    ) -> Result<BackupSchedule, Refusal> {
        let mut after = BackupSchedule {
            at: self.at.unwrap_or(before.at),
            keep_daily: self.keep_daily.unwrap_or(before.keep_daily),
            keep_weekly: self.keep_weekly.unwrap_or(before.keep_weekly),
            parallel: self.parallel.unwrap_or(before.parallel),
            window_ms: self.window_ms.unwrap_or(before.window_ms),
            time_zone: self.time_zone.as_ref().unwrap_or(&before.time_zone).clone(),
            every_ms: self.every_ms.or(before.every_ms).filter(|ms| *ms != DAY_MS),
            keep_last: self.keep_last.or(before.keep_last),
            remote: Change::apply(&self.remote, &before.remote),
            drills: self.drills(given, before.drills.as_ref())?,
            ..before.clone()
        };
        if let Some(is_locked) = self.locked {
            after.set_locked(is_locked);
        }
        if let Some(node) = &self.node {
            after.node = lookup::node_with_disks(given.cluster, node)?.name.clone();
        }
        if let Some(names) = &self.instances {
            let found = names
                .iter()
                .map(|name| lookup::instance(given.cluster, name).map(|it| (name.clone(), it.uuid)));
            after.instances = found.collect::<Result<_, _>>()?;
        }
        if let Some(names) = &self.projects {
            let projects = names
                .iter()
                .map(|it| Ok(given.cluster.project_named(it)?.uuid))
                .collect::<Result<_, Refusal>>()?;
            let tag =
                Tag::parse(&format!("schedule:{name}")).map_err(|why| Refusal::invalid(why.to_string()))?;
            after.offer = (!names.is_empty()).then_some(Offer { projects, tag });
        }
        if let Some(tags) = &self.tags {
            after.tags = tags.iter().cloned().collect();
        }
        if let Some(Change::Set(name)) = &self.remote {
            given.cluster.offsite.writable(name)?;
        }
        let timing = |it: &BackupSchedule| (it.at, it.every_ms, it.time_zone.clone(), it.node.clone());
        if timing(&after) != timing(before) {
            after.since_ms = given.context.now_ms;
        }
        check(&after).map(|()| after)
    }
}

fn check(schedule: &BackupSchedule) -> Result<(), Refusal> {
    let BackupSchedule { keep_daily, keep_weekly, parallel, window_ms, .. } = *schedule;
    if let Some(ms) = schedule.every_ms.filter(|ms| *ms < PERIOD_MS_MIN || !DAY_MS.is_multiple_of(*ms)) {
        return Err(Refusal::invalid(format!(
            "the interval must be at least a minute and divide a day, such as 15m or 6h, not {}",
            text::duration(ms)
        )));
    }
    let is_daily = schedule.keep_last.is_none() && schedule.every_ms.is_none();
    let last = if is_daily { 0 } else { schedule.retention().last };
    let kept =
        usize::try_from(keep_daily.saturating_add(keep_weekly).saturating_add(last)).unwrap_or(usize::MAX);
    Err(Refusal::invalid(
        if schedule.instances.is_empty() && schedule.tags.is_empty() && schedule.offer.is_none() {
            "it would select nothing: specify --instances or --tags, or offer it to --projects".to_owned()
        } else if !(1..=GENERATIONS_MAX).contains(&kept) {
            let last = if is_daily { String::new() } else { format!("the last {last}, ") };
            format!(
                "it must keep from 1 to {GENERATIONS_MAX} generations, not {last}{keep_daily} daily and {keep_weekly} weekly ones"
            )
        } else if !(1..=PARALLEL_MAX).contains(&parallel) {
            format!("the number of parallel jobs must be from 1 to {PARALLEL_MAX}, not {parallel}")
        } else if !(1000..=WINDOW_MS_MAX).contains(&window_ms) {
            format!("the window must be from 1 s to 24 h, not {}", text::duration(window_ms))
        } else {
            return Ok(());
        },
    ))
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
    if after.is_some_and(|it| it.offer.is_none() && it.selected(cluster).next().is_none()) {
        plan.warnings.push(format!("schedule {name} selects no instance at present"));
    }
    schedules.extend(after.map(|schedule| (name.clone(), schedule.clone())));
    let changed = Cluster { backup_schedules: Arc::new(schedules), ..cluster.clone() };
    let exposed = cluster.instances.values().filter(|it| cluster.colocated_backups(it).is_none());
    plan.warnings
        .extend(exposed.filter_map(|it| Some(format!("{}: {}", it.name, changed.colocated_backups(it)?))));
    plan.edit(Edit::BackupSchedulesSet { schedules: changed.backup_schedules })
}
