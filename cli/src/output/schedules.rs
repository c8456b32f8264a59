//! Fields of `gnt-backup schedule list` and `status`.

use super::{
    fields::{Field, field},
    value::Value,
};
use muster_proto::v1::{ScheduleInfo, ScheduleSettings, ScheduledBackup};

fn settings(info: &ScheduleInfo) -> ScheduleSettings {
    info.settings.clone().unwrap_or_default()
}

pub(crate) const DEFAULT: &[&str] =
    &["name", "node", "instances", "tags", "keep_daily", "keep_weekly", "next"];

pub(crate) const FIELDS: &[Field<ScheduleInfo>] = &[
    field("name", "Schedule", |it: &ScheduleInfo| Value::text(&it.name)),
    field("node", "Node", |it: &ScheduleInfo| Value::text(settings(it).node())),
    field("at", "At", |it: &ScheduleInfo| Value::text(settings(it).at())),
    field("instances", "Instances", |it: &ScheduleInfo| {
        Value::List(settings(it).instances.unwrap_or_default().items)
    }),
    field("tags", "Tags", |it: &ScheduleInfo| Value::List(settings(it).tags.unwrap_or_default().items)),
    field("keep_daily", "Daily", |it: &ScheduleInfo| Value::number(settings(it).keep_daily())),
    field("keep_weekly", "Weekly", |it: &ScheduleInfo| Value::number(settings(it).keep_weekly())),
    field("parallel", "Parallel", |it: &ScheduleInfo| Value::number(settings(it).parallel())),
    field("window", "Window", |it: &ScheduleInfo| Value::Span(settings(it).window_ms())),
    field("next", "Next", |it: &ScheduleInfo| Value::Time(it.next_ms)),
    field("time_zone", "Time_zone", |it: &ScheduleInfo| Value::text(settings(it).time_zone())),
    field("remote", "Remote", |it: &ScheduleInfo| Value::text(settings(it).remote())),
    field("drill_node", "Drill_node", |it: &ScheduleInfo| Value::text(settings(it).drill_node())),
    field("drill_pool", "Drill_pool", |it: &ScheduleInfo| Value::text(settings(it).drill_pool())),
    field("every", "Every", |it: &ScheduleInfo| Value::optional(settings(it).every_ms, Value::Span)),
    field("drill_every", "Drill_every", |it: &ScheduleInfo| {
        Value::optional(settings(it).drill_every_ms, Value::Span)
    }),
    field("drill_timeout", "Drill_timeout", |it: &ScheduleInfo| {
        Value::optional(settings(it).drill_timeout_ms, Value::Span)
    }),
    field("projects", "Projects", |it: &ScheduleInfo| {
        Value::List(settings(it).projects.unwrap_or_default().items)
    }),
    field("locked", "Locked", |it: &ScheduleInfo| Value::Bool(settings(it).locked())),
    field("keep_last", "Last", |it: &ScheduleInfo| Value::number(settings(it).keep_last())),
];

/// A backup, with the name of its schedule.
type Row = (String, ScheduledBackup);

pub(crate) const STATUS_DEFAULT: &[&str] = &["schedule", "instance", "status", "last", "detail"];

pub(crate) const STATUS_FIELDS: &[Field<Row>] = &[
    field("schedule", "Schedule", |(schedule, _): &Row| Value::text(schedule)),
    field("instance", "Instance", |(_, it): &Row| Value::text(&it.instance)),
    field("status", "Status", |(_, it): &Row| Value::text(&it.status)),
    field("last", "Last", |(_, it): &Row| Value::optional(it.last_ms, Value::Time)),
    field("detail", "Detail", |(_, it): &Row| Value::text(&it.detail)),
];
