//! Fields of `gnt-backup list-files`.

use muster_proto::v1::BackupFile;

use super::{
    fields::{Field, field},
    value::Value,
};

pub(crate) const FILE_SYSTEM_DEFAULT: &[&str] = &["name", "type", "size", "label"];

pub(crate) const FILE_SYSTEM_FIELDS: &[Field<BackupFile>] = &[
    field("name", "Path", |it: &BackupFile| Value::Text(format!("/{}", it.name))),
    field("type", "Type", |it: &BackupFile| Value::text(&it.kind)),
    field("size", "Size", |it: &BackupFile| Value::Size(it.size_bytes >> 20)),
    field("label", "Label", |it: &BackupFile| Value::text(&it.detail)),
];

pub(crate) const DEFAULT: &[&str] = &["type", "mode", "uid", "gid", "bytes", "mtime", "name", "target"];

pub(crate) const FIELDS: &[Field<BackupFile>] = &[
    field("name", "Name", |it: &BackupFile| Value::text(&it.name)),
    field("type", "Type", |it: &BackupFile| Value::text(&it.kind)),
    field("mode", "Mode", |it: &BackupFile| Value::Text(format!("{:04o}", it.mode))),
    field("uid", "UID", |it: &BackupFile| Value::number(it.uid)),
    field("gid", "GID", |it: &BackupFile| Value::number(it.gid)),
    field("bytes", "Bytes", |it: &BackupFile| Value::number(it.size_bytes)),
    field("mtime", "MTime", |it: &BackupFile| Value::optional(it.modified_ms, Value::Time)),
    field("target", "Target", |it: &BackupFile| Value::text(&it.detail)),
];
