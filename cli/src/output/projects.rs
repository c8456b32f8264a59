//! Fields of `gnt-project list` and `info`.

use muster_proto::v1::{AllowedNames, ProjectAmounts, ProjectInfo};
use serde_json::json;

use super::fields::{Field, Value, field};

pub(crate) const DEFAULT: &[&str] =
    &["name", "instances", "max_instances", "vcpus", "max_vcpus", "memory", "max_memory", "disk", "max_disk"];

pub(crate) const FIELDS: &[Field<ProjectInfo>] = &[
    field("name", "Project", |it: &ProjectInfo| Value::text(&it.name)),
    field("uuid", "UUID", |it: &ProjectInfo| Value::text(&it.uuid)),
    field("description", "Description", |it: &ProjectInfo| Value::text(&it.description)),
    field("instances", "Instances", |it: &ProjectInfo| Value::number(used(it).instances())),
    field("max_instances", "MaxInstances", |it: &ProjectInfo| {
        Value::optional(quota(it).instances, Value::number)
    }),
    field("vcpus", "VCPUs", |it: &ProjectInfo| Value::number(used(it).vcpus())),
    field("max_vcpus", "MaxVCPUs", |it: &ProjectInfo| Value::optional(quota(it).vcpus, Value::number)),
    field("memory", "Memory", |it: &ProjectInfo| Value::Size(used(it).memory_mib())),
    field("max_memory", "MaxMemory", |it: &ProjectInfo| Value::optional(quota(it).memory_mib, Value::Size)),
    field("disk", "Disk", |it: &ProjectInfo| Value::Size(used(it).disk_mib())),
    field("max_disk", "MaxDisk", |it: &ProjectInfo| Value::optional(quota(it).disk_mib, Value::Size)),
    field("image_space", "ImageSpace", |it: &ProjectInfo| Value::Size(used(it).image_mib())),
    field("max_image_space", "MaxImageSpace", |it: &ProjectInfo| {
        Value::optional(quota(it).image_mib, Value::Size)
    }),
    field("backup_space", "BackupSpace", |it: &ProjectInfo| Value::Size(used(it).backup_mib())),
    field("max_backup_space", "MaxBackupSpace", |it: &ProjectInfo| {
        Value::optional(quota(it).backup_mib, Value::Size)
    }),
    field("networks", "Networks", |it: &ProjectInfo| allowed(it.networks.as_ref())),
    field("pools", "Pools", |it: &ProjectInfo| allowed(it.pools.as_ref())),
    field("images", "Images", |it: &ProjectInfo| allowed(it.images.as_ref())),
    field("node_groups", "NodeGroups", |it: &ProjectInfo| allowed(it.node_groups.as_ref())),
    field("remotes", "Remotes", |it: &ProjectInfo| allowed(it.remotes.as_ref())),
    field("allow", "Allow", |it: &ProjectInfo| allowed(it.abilities.as_ref())),
    field("role", "Role", |it: &ProjectInfo| Value::text(&it.caller_role)),
    field("nodes", "Nodes", |it: &ProjectInfo| Value::List(it.nodes.clone())),
];

fn used(project: &ProjectInfo) -> ProjectAmounts {
    project.used.unwrap_or_default()
}

fn quota(project: &ProjectInfo) -> ProjectAmounts {
    project.quota.unwrap_or_default()
}

fn allowed(allowed: Option<&AllowedNames>) -> Value {
    match allowed {
        Some(it) if it.all => Value::text("all"),
        Some(it) if !it.names.is_empty() => Value::List(it.names.clone()),
        Some(_) | None => Value::Parts("none".to_owned(), json!([])),
    }
}
