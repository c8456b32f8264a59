//! Fields of `gnt-instance snapshot list`.

use super::{
    fields::{Field, field},
    value::Value,
};
use muster_proto::v1::SnapshotInfo;

/// A snapshot, with the name of its instance.
type Row = (String, SnapshotInfo);

pub(crate) const DEFAULT: &[&str] = &["instance", "name", "ctime", "consistency", "size", "node"];

pub(crate) const FIELDS: &[Field<Row>] = &[
    field("instance", "Instance", |(instance, _): &Row| Value::text(instance)),
    field("name", "Snapshot", |(_, it): &Row| Value::text(&it.name)),
    field("ctime", "CTime", |(_, it): &Row| Value::Time(it.created_ms)),
    field("consistency", "Consistency", |(_, it): &Row| Value::text(&it.consistency)),
    field("size", "Size", |(_, it): &Row| Value::Size(it.size_mib)),
    field("node", "Node", |(_, it): &Row| Value::text(it.node())),
    field("volumes", "Volumes", |(_, it): &Row| Value::List(it.volumes.clone())),
    field("uuid", "UUID", |(_, it): &Row| Value::text(&it.uuid)),
];
