//! Fields of `gnt-backup list`.

use muster_client::fields::Kind;
use muster_proto::v1::ExportInfo;

use super::fields::{Field, Value, field};

/// The fields of `gnt-backup list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["node", "export", "size", "ctime"];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] = &["node", "export"];

/// The fields that are added to either if a generation is listed.
pub(crate) const OF_GENERATIONS: [&str; 4] = ["generation", "type", "stored", "schedule"];
/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "size ctime shutdown path uuid generation type stored schedule consistency prefix owner owner_uuid missing project state";

/// All fields of an export.
pub(crate) const FIELDS: &[Field<ExportInfo>] = &[
    field("node", "Node", |export: &ExportInfo| Value::text(&export.node))
        .about(Kind::Host, "Node that stores the export"),
    field("export", "Export", |export: &ExportInfo| Value::text(&export.instance))
        .about(Kind::Host, "Name of the exported instance"),
    field("size", "Size", |export: &ExportInfo| Value::Size(export.size_mib))
        .about(Kind::Size, "Total size of its disks"),
    field("state", "State", |export: &ExportInfo| Value::text(&export.state))
        .about(Kind::Text, "What is known against it: sound, partly-blank, blank, damaged or missing"),
    field("ctime", "CTime", |export: &ExportInfo| Value::Time(export.created_ms))
        .about(Kind::Time, "Time of the export"),
    field("shutdown", "Shutdown", |export: &ExportInfo| Value::Bool(export.did_shutdown))
        .about(Kind::Bool, "Whether the instance was shut down for it"),
    field("path", "Path", |export: &ExportInfo| Value::text(&export.path))
        .about(Kind::Text, "Directory on the node"),
    field("uuid", "UUID", |export: &ExportInfo| Value::text(&export.uuid))
        .about(Kind::Text, "UUID of the export"),
    field("generation", "Generation", |export: &ExportInfo| {
        Value::optional(export.generation.as_ref(), |it| Value::number(it.number))
    })
    .about(Kind::Number, "Number of the generation"),
    field("type", "Type", |export: &ExportInfo| {
        Value::text(
            export
                .generation
                .as_ref()
                .map_or("plain", |it| if it.incremental { "incremental" } else { "full" }),
        )
    })
    .about(Kind::Text, "How it was taken: plain, full or incremental"),
    field("stored", "Stored", |export: &ExportInfo| {
        Value::optional(export.generation.as_ref(), |it| Value::Size(it.stored_bytes.div_ceil(1 << 20)))
    })
    .about(Kind::Size, "Space that the generation added"),
    field("schedule", "Schedule", |export: &ExportInfo| {
        Value::optional(export.generation.as_ref(), |it| Value::text(it.schedule()))
    })
    .about(Kind::Text, "Schedule that prunes the generation"),
    field("consistency", "Consistency", |export: &ExportInfo| Value::text(&export.consistency))
        .about(Kind::Text, "State of the file systems: stopped, frozen or crash"),
    field("prefix", "Prefix", |export: &ExportInfo| {
        Value::optional(export.generation.as_ref(), |it| Value::text(&it.name))
    })
    .about(Kind::Text, "Start of the generation's file names"),
    field("owner", "Owner", |export: &ExportInfo| {
        Value::optional(export.owner.as_ref(), |it| Value::text(it))
    })
    .about(Kind::Host, "Present name of the instance to which it belongs"),
    field("owner_uuid", "OwnerUUID", |export: &ExportInfo| {
        Value::optional(export.owner_uuid.as_ref(), |it| Value::text(it))
    })
    .about(Kind::Text, "UUID of that instance, which may have been removed"),
    field("missing", "Missing", |export: &ExportInfo| Value::Bool(export.missing))
        .about(Kind::Bool, "Whether the node lacks its files"),
    field("project", "Project", |export: &ExportInfo| Value::text(&export.project))
        .about(Kind::Text, "Project to which it belongs"),
];
