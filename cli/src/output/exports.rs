//! Fields of `gnt-backup list`.

use muster_client::fields::Kind;
use muster_proto::v1::ExportInfo;

use super::fields::{Field, Value, field};

/// The fields of `gnt-backup list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["node", "export", "size", "ctime"];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] = &["node", "export"];

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "size ctime shutdown path uuid";

/// All fields of an export.
pub(crate) const FIELDS: &[Field<ExportInfo>] = &[
    field("node", "Node", |export: &ExportInfo| Value::text(&export.node))
        .about(Kind::Host, "Node that stores the export"),
    field("export", "Export", |export: &ExportInfo| Value::text(&export.instance))
        .about(Kind::Host, "Name of the exported instance"),
    field("size", "Size", |export: &ExportInfo| Value::Size(export.size_mib))
        .about(Kind::Size, "Total size of its disks"),
    field("ctime", "CTime", |export: &ExportInfo| Value::Time(export.created_ms))
        .about(Kind::Time, "Time of the export"),
    field("shutdown", "Shutdown", |export: &ExportInfo| Value::Bool(export.did_shutdown))
        .about(Kind::Bool, "Whether the instance was shut down for it"),
    field("path", "Path", |export: &ExportInfo| Value::text(&export.path))
        .about(Kind::Text, "Directory on the node"),
    field("uuid", "UUID", |export: &ExportInfo| Value::text(&export.uuid))
        .about(Kind::Text, "UUID of the export"),
];
