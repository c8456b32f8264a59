//! Fields of `gnt-backup status`, `remote list` and `remote backups`.

use muster_proto::v1::{BackupLabel, OffsiteTask, RemoteBackup, RemoteInfo, RemoteSettings};

use super::{
    fields::{Field, field},
    value::Value,
};

fn settings(info: &RemoteInfo) -> RemoteSettings {
    info.settings.clone().unwrap_or_default()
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
