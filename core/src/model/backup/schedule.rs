//! Backup schedules, and the times at which they are due.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{DAY_MS, TimeZone};
use crate::{
    model::{Cluster, Instance, backup::Retention},
    names::{InstanceName, NodeName, RemoteName, ScheduleName},
    storage::PoolName,
    tags::{Tag, Tags},
};

pub type BackupSchedules = BTreeMap<ScheduleName, BackupSchedule>;

/// The most that a schedule keeps by default of the backups of the last day.
const KEEP_LAST_DEFAULT_MAX: u32 = 48;

/// A local time of day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimeOfDay {
    seconds: u64,
}

impl TimeOfDay {
    pub const EXPECTED: &'static str = "expected HH:MM or HH:MM:SS, such as 02:30";

    pub fn parse(text: &str) -> Option<Self> {
        let number = |(index, part): (usize, &str)| {
            let is_padded = part.len() == 2 || (index == 0 && part.len() == 1);
            part.parse::<u64>().ok().filter(|_| is_padded && !part.starts_with('+'))
        };
        match text.split(':').enumerate().map(number).collect::<Option<Vec<_>>>()?[..] {
            [hour @ ..24, minute @ ..60] => Some(TimeOfDay { seconds: hour * 3600 + minute * 60 }),
            [hour @ ..24, minute @ ..60, second @ ..60] => {
                Some(TimeOfDay { seconds: hour * 3600 + minute * 60 + second })
            }
            _ => None,
        }
    }
}

impl From<TimeOfDay> for String {
    fn from(TimeOfDay { seconds }: TimeOfDay) -> String {
        let minutes = format!("{:02}:{:02}", seconds / 3600, seconds / 60 % 60);
        if seconds % 60 == 0 { minutes } else { format!("{minutes}:{:02}", seconds % 60) }
    }
}

impl TryFrom<String> for TimeOfDay {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        TimeOfDay::parse(&text).ok_or(TimeOfDay::EXPECTED)
    }
}

/// The restore drills of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drills {
    pub every_ms: u64,
    /// By default the node that reads the backup.
    pub node: Option<NodeName>,
    pub pool: Option<PoolName>,
    pub timeout_ms: Option<u64>,
    /// When they were turned on.
    pub since_ms: u64,
}

/// A regular incremental backup of some instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// The node that stores the generations.
    pub node: NodeName,
    pub at: TimeOfDay,
    #[serde(default, skip_serializing_if = "TimeZone::is_utc")]
    pub time_zone: TimeZone,
    /// A divisor of a day; `None` for a whole one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
    /// The UUID follows an instance that is renamed, and the name one that is restored.
    pub instances: BTreeMap<InstanceName, Uuid>,
    /// Also selects the instances that have any of these.
    pub tags: Tags,
    /// By default the backups of one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_last: Option<u32>,
    pub keep_daily: u32,
    pub keep_weekly: u32,
    /// Most jobs at a time.
    pub parallel: u32,
    /// A backup is missed once it has been due for so long.
    pub window_ms: u64,
    /// When its time or its node was last set. Nothing was due before.
    pub since_ms: u64,
    /// The remote to which its generations are uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drills: Option<Drills>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<Offer>,
    /// Set by `--locked yes`. It changes nothing: see [`BackupSchedule::is_locked`].
    #[serde(default, rename = "is_locked", skip_serializing_if = "std::ops::Not::not")]
    pub is_locked_explicitly: bool,
    /// Set by `--locked no`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlocked: Option<Unlocked>,
    /// The latest deletions of its generations by others than admins, from the oldest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<Deletion>,
}

/// An admin's decision to lift the lock of a schedule. It is stored as an empty map, which format 5 allows in any record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unlocked {}

/// The projects whose members may choose a schedule, which they do by giving an instance its tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub projects: BTreeSet<Uuid>,
    pub tag: Tag,
}

/// The deletion of some generations of one instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub owner: Option<Uuid>,
    pub instance: InstanceName,
    pub count: usize,
    /// The time of the newest of them.
    pub newest_ms: u64,
    pub caller: String,
    pub at_ms: u64,
}

impl Deletion {
    /// Whether it is still a problem.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.at_ms) < DAY_MS
    }
}

impl BackupSchedule {
    /// Returns the defaults, which select nothing.
    pub fn new(node: NodeName, now_ms: u64) -> Self {
        BackupSchedule {
            node,
            at: TimeOfDay { seconds: 2 * 3600 },
            instances: BTreeMap::new(),
            tags: Tags::default(),
            keep_daily: 7,
            keep_weekly: 4,
            parallel: 2,
            window_ms: 6 * 3_600_000,
            since_ms: now_ms,
            time_zone: TimeZone::default(),
            every_ms: None,
            keep_last: None,
            remote: None,
            drills: None,
            offer: None,
            is_locked_explicitly: false,
            unlocked: None,
            deletions: Vec::new(),
        }
    }

    fn note_deletion(&mut self, deletion: Deletion) {
        const DELETIONS_MAX: usize = 100;
        self.deletions.retain(|it| it.is_recent(deletion.at_ms));
        self.deletions.drain(..self.deletions.len().saturating_sub(DELETIONS_MAX - 1));
        self.deletions.push(deletion);
    }

    /// Whether teams can neither delete its generations nor take an instance out of it.
    pub fn is_locked(&self) -> bool {
        self.unlocked.is_none()
    }

    pub(crate) fn set_locked(&mut self, is_locked: bool) {
        self.is_locked_explicitly = is_locked;
        self.unlocked = (!is_locked).then_some(Unlocked {});
    }

    pub fn is_offered_to(&self, project: Uuid) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.projects.contains(&project))
    }

    pub fn retention(&self) -> Retention {
        let per_day = u32::try_from(DAY_MS / self.period_ms()).unwrap_or(u32::MAX);
        let last = self.keep_last.unwrap_or(per_day.min(KEEP_LAST_DEFAULT_MAX));
        Retention { last, daily: self.keep_daily, weekly: self.keep_weekly, monthly: 0 }
    }

    pub fn period_ms(&self) -> u64 {
        self.every_ms.unwrap_or(DAY_MS)
    }

    /// Returns its first run after a time.
    pub fn next_ms(&self, after_ms: u64) -> u64 {
        let (period, zone) = (self.period_ms(), &self.time_zone);
        let first = zone.local_ms(after_ms) / period * period + self.at.seconds * 1000 % period;
        let mut runs = (0..=2 * DAY_MS / period).filter_map(|index| zone.unix_ms(first + index * period));
        let next = runs.find(|ms| *ms > after_ms).unwrap_or(after_ms + period);
        if period > DAY_MS / 24 {
            return next;
        }
        // A short period goes on through the hour that repeats in autumn.
        let local = zone.local_ms(after_ms);
        next.min(after_ms + if first > local { first - local } else { first + period - local })
    }

    pub fn selects(&self, instance: &Instance) -> bool {
        self.instances.values().any(|uuid| *uuid == instance.uuid) || self.selects_by_label(instance)
    }

    fn selects_by_label(&self, instance: &Instance) -> bool {
        // It has the name and the tags of its source, whose own cluster backs it up.
        if instance.standby.is_some() {
            return false;
        }
        let is_chosen =
            |offer: &Offer| offer.projects.contains(&instance.project) && instance.tags.contains(&offer.tag);
        self.offer.as_ref().is_some_and(is_chosen)
            || self.instances.contains_key(&instance.name)
            || self.tags.iter().any(|tag| instance.tags.contains(tag))
    }

    /// Returns the present names of the instances that it lists, and the last known names of the removed ones.
    pub fn instance_names<'a>(&'a self, cluster: &'a Cluster) -> BTreeSet<&'a InstanceName> {
        let present = BTreeMap::from_iter(self.selected(cluster).map(|it| (it.uuid, &it.name)));
        let namesakes = self.instances.keys().filter(|name| cluster.instances.contains_key(*name));
        self.instances
            .iter()
            .map(|(name, uuid)| present.get(uuid).copied().unwrap_or(name))
            .chain(namesakes)
            .collect()
    }

    /// Iterates over the instances that it selects.
    pub fn selected<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Instance> {
        let uuids = BTreeSet::from_iter(self.instances.values());
        cluster.instances.values().filter(move |it| uuids.contains(&it.uuid) || self.selects_by_label(it))
    }

    /// Returns when an instance's next backup is due, given the time of its last one. That may be long ago.
    pub fn due_ms(&self, instance: &Instance, last_ms: Option<u64>, now_ms: u64) -> u64 {
        // A time from a clock that was far ahead must not suspend the backups.
        let times = [self.since_ms, instance.created_ms]
            .into_iter()
            .chain(last_ms)
            .filter(|ms| *ms < now_ms + DAY_MS);
        self.next_ms(times.max().unwrap_or(0))
    }
}

impl Cluster {
    /// Iterates over the names of the schedules that back an instance up.
    pub fn schedules_of<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = &'a ScheduleName> {
        self.backup_schedules.iter().filter(|(_, schedule)| schedule.selects(instance)).map(|(name, _)| name)
    }

    pub(crate) fn note_deletion(&mut self, schedule: &ScheduleName, deletion: Deletion) {
        if let Some(schedule) = Arc::make_mut(&mut self.backup_schedules).get_mut(schedule) {
            schedule.note_deletion(deletion);
        }
    }

    /// Returns a warning if one node has both the only copy of an instance's disk and all its scheduled backups.
    pub fn colocated_backups(&self, instance: &Instance) -> Option<String> {
        let (node, schedules) = (&instance.primary, self.backup_schedules.iter());
        let (name, _) = schedules.clone().find(|(_, it)| it.node == *node && it.selects(instance))?;
        let is_exposed = instance.disks.iter().any(|disk| disk.is_local() && disk.mirrors.is_empty())
            && !schedules.clone().any(|(_, it)| it.node != *node && it.selects(instance))
            && self.nodes.values().any(|other| other.name != *node && !other.hooks_only);
        is_exposed.then(|| format!(
            "its disks and its backups of schedule {name} are both on {node}, and would be lost together: move the \
             instance, or add it to a schedule on another node"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn times_are_parsed_strictly() {
        for (text, shown) in [("2:05", "02:05"), ("00:00:00", "00:00"), ("23:59:59", "23:59:59")] {
            assert_eq!(String::from(TimeOfDay::parse(text).unwrap()), shown);
        }
        for text in ["", "2", "24:00", "2:5", "02:60", "+2:00", "2:00pm", "1:00:00:00", "02:00Z"] {
            assert_eq!(TimeOfDay::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_stored_schedule_is_locked_unless_an_admin_has_unlocked_it() {
        let stored =
            |it: &BackupSchedule| serde_json::from_value::<BackupSchedule>(serde_json::json!(it)).unwrap();
        let mut schedule = BackupSchedule::new(examples::node_name("node2"), 0);
        // Release 0.4.0 stored its default in the same way.
        assert!(!serde_json::json!(schedule).to_string().contains("locked"));
        assert!(stored(&schedule).is_locked());
        for is_locked in [false, true] {
            schedule.set_locked(is_locked);
            assert_eq!(stored(&schedule).is_locked(), is_locked);
        }
    }

    #[test]
    fn a_change_of_the_clocks_neither_skips_nor_repeats_a_run() {
        let runs = |every_h: u64, day: u64| {
            let schedule = BackupSchedule {
                at: TimeOfDay::parse("02:30").unwrap(),
                time_zone: TimeZone::parse("Europe/Berlin").unwrap(),
                every_ms: Some(every_h * 3_600_000),
                ..BackupSchedule::new(examples::node_name("node2"), 0)
            };
            let times = std::iter::successors(Some(day * DAY_MS), |ms| Some(schedule.next_ms(*ms)));
            Vec::from_iter(times.skip(1).take(3).map(|ms| crate::hooks::timestamp(ms)[5..16].to_owned()))
        };
        assert_eq!(runs(24, 20_904), ["03-27T01:30", "03-28T01:30", "03-29T00:30"]);
        assert_eq!(runs(24, 21_121), ["10-30T00:30", "10-31T00:30", "11-01T01:30"]);
        assert_eq!(runs(1, 20_905), ["03-28T00:30", "03-28T01:30", "03-28T02:30"]);
        assert_eq!(runs(1, 21_122), ["10-31T00:30", "10-31T01:30", "10-31T02:30"]);
        assert_eq!(runs(6, 21_122), ["10-31T00:30", "10-31T07:30", "10-31T13:30"]);
        assert_eq!(["", "Berlin", "Etc/Unknown"].map(TimeZone::parse), [None, None, None]);
    }

    #[test]
    fn a_backup_is_due_at_the_first_occurrence_after_the_last_one() {
        let cluster = examples::with_backups();
        let schedule = BackupSchedule {
            since_ms: 10 * DAY_MS,
            ..cluster.backup_schedules.values().next().unwrap().clone()
        };
        let instance = Instance { created_ms: 0, ..schedule.selected(&cluster).next().unwrap().clone() };
        let at = |day| day * DAY_MS + 7_200_000;
        for (last, due) in
            [(None, 10), (Some(at(3)), 10), (Some(at(12)), 13), (Some(at(12) - 1), 12), (Some(at(900)), 10)]
        {
            assert_eq!(schedule.due_ms(&instance, last, at(20)), at(due), "{last:?}");
        }
    }
}
