//! Fields of `gnt-backup status`, `remote list`, `remote backups` and `standby list`.

use std::collections::BTreeMap;

use muster_proto::v1::{
    BackupLabel, OffsiteTask, RemoteBackup, RemoteInfo, RemoteSettings, StandbyInfo, StandbySettings,
    StandbyState,
};

use super::{
    fields::{Field, field},
    value::Value,
};

fn settings(info: &RemoteInfo) -> RemoteSettings {
    info.settings.clone().unwrap_or_default()
}

/// Lists the flags of `gnt-backup standby follow` that give this selection and these mappings.
fn follow_flags(settings: &StandbySettings) -> Vec<String> {
    let mut flags = Vec::from_iter(settings.instances.iter().map(|name| format!("--instances={name}")));
    flags.extend(settings.pool.iter().filter(|it| *it != "none").map(|pool| format!("--pool={pool}")));
    let StandbySettings { pools, networks, projects, hv, be, .. } = settings;
    for (flag, pairs) in [
        ("--map-pool=", pools),
        ("--map-network=", networks),
        ("--map-project=", projects),
        ("-H", hv),
        ("-B", be),
    ] {
        flags.extend(BTreeMap::from_iter(pairs).iter().map(|(name, value)| format!("{flag}{name}={value}")));
    }
    flags
}

fn mode(info: &RemoteInfo) -> &'static str {
    match settings(info) {
        it if it.read_only() => "read-only",
        it if it.append_only() => "append-only",
        _ => "read-write",
    }
}

pub(crate) const DEFAULT: &[&str] =
    &["name", "location", "node", "mode", "keep_last", "keep_daily", "keep_weekly", "keep_monthly"];

pub(crate) const FIELDS: &[Field<RemoteInfo>] = &[
    field("name", "Remote", |it: &RemoteInfo| Value::text(&it.name)),
    field("location", "Location", |it: &RemoteInfo| Value::text(settings(it).location())),
    field("node", "Node", |it: &RemoteInfo| Value::text(settings(it).node())),
    field("mode", "Mode", |it: &RemoteInfo| Value::text(mode(it))),
    field("keep_last", "Last", |it: &RemoteInfo| Value::number(settings(it).keep_last())),
    field("keep_daily", "Daily", |it: &RemoteInfo| Value::number(settings(it).keep_daily())),
    field("keep_weekly", "Weekly", |it: &RemoteInfo| Value::number(settings(it).keep_weekly())),
    field("keep_monthly", "Monthly", |it: &RemoteInfo| Value::number(settings(it).keep_monthly())),
    field("bandwidth", "Bandwidth", |it: &RemoteInfo| Value::number(settings(it).bandwidth())),
    field("parallel", "Parallel", |it: &RemoteInfo| Value::number(settings(it).parallel())),
    field("window", "Window", |it: &RemoteInfo| Value::Span(settings(it).window_ms())),
    field("follow_every", "Follow_every", |it: &RemoteInfo| {
        Value::optional(it.following.as_ref().and_then(|it| it.every_ms), Value::Span)
    }),
    field("follow_max_age", "Follow_max_age", |it: &RemoteInfo| {
        Value::optional(it.following.as_ref().and_then(|it| it.max_age_ms), Value::Span)
    }),
    field("follow_settings", "Follow_settings", |it: &RemoteInfo| {
        Value::optional(it.following.as_ref().map(follow_flags), Value::List)
    }),
];

fn label(backup: &RemoteBackup) -> BackupLabel {
    backup.label.clone().unwrap_or_default()
}

pub(crate) const BACKUP_DEFAULT: &[&str] = &["name", "kind", "generation", "ctime", "size", "id"];

pub(crate) const BACKUP_FIELDS: &[Field<RemoteBackup>] = &[
    field("name", "Name", |it: &RemoteBackup| Value::Text(label(it).name)),
    field("kind", "Kind", |it: &RemoteBackup| {
        Value::text(if it.data.is_some() { "instance" } else { "configuration" })
    }),
    field("generation", "Generation", |it: &RemoteBackup| {
        Value::optional(it.data.as_ref().map(|_| label(it).generation), Value::number)
    }),
    field("ctime", "CTime", |it: &RemoteBackup| Value::Time(label(it).created_ms)),
    field("size", "Size", |it: &RemoteBackup| {
        Value::optional(it.data.as_ref().map(|_| label(it).size_mib), Value::Size)
    }),
    field("id", "ID", |it: &RemoteBackup| Value::Text(label(it).id)),
    field("state", "State", |it: &RemoteBackup| match label(it).state {
        _ if it.is_superseded => Value::text("superseded"),
        state if state.is_empty() => Value::text("sound"),
        state => Value::Text(state),
    }),
    field("removed", "Removed", |it: &RemoteBackup| Value::Bool(it.is_removed)),
    field("owner_uuid", "Owner_UUID", |it: &RemoteBackup| Value::Text(label(it).owner)),
    field("cluster_uuid", "Cluster_UUID", |it: &RemoteBackup| Value::Text(label(it).cluster)),
    field("snapshot", "Snapshot", |it: &RemoteBackup| Value::text(&it.snapshot)),
    field("data_snapshot", "Data_snapshot", |it: &RemoteBackup| Value::text(it.data())),
];

pub(crate) const TASK_DEFAULT: &[&str] = &["task", "instance", "remote", "status", "last", "detail"];

pub(crate) const TASK_FIELDS: &[Field<OffsiteTask>] = &[
    field("task", "Task", |it: &OffsiteTask| Value::text(&it.kind)),
    field("instance", "Instance", |it: &OffsiteTask| Value::text(it.instance())),
    field("remote", "Remote", |it: &OffsiteTask| Value::text(it.remote())),
    field("status", "Status", |it: &OffsiteTask| Value::text(&it.status)),
    field("last", "Last", |it: &OffsiteTask| Value::optional(it.last_ms, Value::Time)),
    field("detail", "Detail", |it: &OffsiteTask| Value::text(&it.detail)),
];

fn held(info: &StandbyInfo, value: fn(&StandbyState) -> Value) -> Value {
    info.state.as_ref().map_or(Value::Absent, value)
}

pub(crate) const STANDBY_DEFAULT: &[&str] =
    &["name", "remote", "generation", "time", "age", "status", "detail"];

pub(crate) const STANDBY_FIELDS: &[Field<StandbyInfo>] = &[
    field("name", "Instance", |it: &StandbyInfo| Value::text(&it.instance)),
    field("remote", "Remote", |it: &StandbyInfo| Value::text(&it.remote)),
    field("generation", "Generation", |it: &StandbyInfo| held(it, |it| Value::number(it.generation))),
    field("time", "Data_from", |it: &StandbyInfo| held(it, |it| Value::Time(it.data_ms))),
    field("age", "Age", |it: &StandbyInfo| Value::optional(it.age_ms, Value::Span)),
    field("status", "Status", |it: &StandbyInfo| Value::text(&it.status)),
    field("detail", "Detail", |it: &StandbyInfo| Value::text(&it.detail)),
    field("stopped", "Source_stopped", |it: &StandbyInfo| held(it, |it| Value::Bool(it.did_shutdown))),
    field("id", "ID", |it: &StandbyInfo| held(it, |it| Value::text(&it.backup))),
    field("source_uuid", "Source_UUID", |it: &StandbyInfo| held(it, |it| Value::text(&it.source))),
];
