//! Fields of `gnt-trash list`.

use muster_proto::v1::TrashEntryInfo;

use super::{
    fields::{Field, field},
    value::Value,
};

pub(crate) const DEFAULT: &[&str] = &["id", "instance", "kind", "size", "node", "expires", "description"];

pub(crate) const FIELDS: &[Field<TrashEntryInfo>] = &[
    field("id", "ID", |entry: &TrashEntryInfo| Value::text(&entry.id)),
    field("instance", "Instance", |entry: &TrashEntryInfo| Value::text(&entry.instance)),
    field("kind", "Kind", |entry: &TrashEntryInfo| Value::text(&entry.kind)),
    field("size", "Size", |entry: &TrashEntryInfo| Value::Size(entry.size_mib)),
    field("node", "Node", |entry: &TrashEntryInfo| Value::text(&entry.node)),
    field("expires", "Expires", |entry: &TrashEntryInfo| entry.expires_ms.map_or(Value::Absent, Value::Time)),
    field("description", "Description", |entry: &TrashEntryInfo| Value::text(&entry.description)),
    field("ctime", "CTime", |entry: &TrashEntryInfo| Value::Time(entry.created_ms)),
    field("project", "Project", |entry: &TrashEntryInfo| Value::text(&entry.project)),
    field("job", "Job", |entry: &TrashEntryInfo| Value::Number(i64::try_from(entry.job).unwrap_or(i64::MAX))),
    field("uuid", "UUID", |entry: &TrashEntryInfo| Value::text(&entry.uuid)),
];
