//! Output for storage pools: `gnt-storage list` and `info`, and `gnt-node list-storage`.

use std::collections::BTreeMap;

use muster_core::{
    storage::PoolKind,
    text::{size, visible},
};
use muster_proto::v1::{PoolInfo, PoolReport, PoolSpace, StoragePool};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Value, field, whole_object, whole_text},
    note,
};

pub(super) fn definition(info: &PoolInfo) -> StoragePool {
    info.pool.clone().unwrap_or_default()
}

/// Sums a figure over the nodes. Those of a shared pool all report the same space.
fn total(info: &PoolInfo, figure: fn(&PoolSpace) -> u64) -> Value {
    let figures = info.reports.iter().filter_map(|report| report.space.as_ref()).map(figure);
    Value::optional(figures.reduce(if info.shared { u64::min } else { u64::saturating_add }), Value::Size)
}

fn takes_volumes(report: &PoolReport) -> bool {
    report.problem.is_none() && report.space.as_ref().is_none_or(|space| space.full.is_none())
}

fn status(info: &PoolInfo) -> &'static str {
    let reports = || info.reports.iter();
    if info.reports.is_empty() {
        "no_nodes"
    } else if reports().all(takes_volumes) {
        "ok"
    } else if reports().any(takes_volumes) {
        "degraded"
    } else if reports().all(|report| report.problem.is_none()) {
        "full"
    } else {
        "unavailable"
    }
}

/// The fields of `gnt-storage list` without `-o`.
pub(crate) const DEFAULT: &[&str] =
    &["name", "kind", "size", "free", "committed", "default_for", "groups", "status"];

pub(crate) const FIELDS: &[Field<PoolInfo>] = &[
    field("name", "Pool", |it: &PoolInfo| Value::text(&definition(it).name)),
    field("kind", "Kind", |it: &PoolInfo| Value::text(&definition(it).kind)),
    field("shared", "Shared", |it: &PoolInfo| Value::Bool(it.shared)),
    field("params", "Parameters", |it: &PoolInfo| {
        Value::List(definition(it).params.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }),
    field("groups", "Groups", |it: &PoolInfo| Value::List(it.groups.clone())),
    field("default_for", "DefaultFor", |it: &PoolInfo| Value::List(it.default_for.clone())),
    field("size", "Size", |it: &PoolInfo| total(it, |space| space.total_mib)),
    field("free", "Free", |it: &PoolInfo| total(it, |space| space.free_mib)),
    field("committed", "Committed", |it: &PoolInfo| Value::Size(it.committed_mib)),
    field("inst_cnt", "Instances", |it: &PoolInfo| Value::number(it.instances.len())),
    field("inst_list", "InstanceList", |it: &PoolInfo| Value::List(it.instances.clone())),
    field("status", "Status", |it: &PoolInfo| Value::text(status(it))),
];

/// The fields that a confined caller gets: none comes from the nodes.
pub(crate) const CONFINED: &[&str] = &["name", "kind", "committed", "default_for", "groups"];

/// A pool on one node.
pub(crate) struct NodePool {
    pub(crate) pool: StoragePool,
    pub(crate) report: PoolReport,
}

impl NodePool {
    pub(crate) fn all(info: &PoolInfo) -> impl Iterator<Item = NodePool> {
        info.reports.iter().map(|report| NodePool { pool: definition(info), report: report.clone() })
    }

    fn space(&self, figure: fn(&PoolSpace) -> u64) -> Value {
        Value::optional(self.report.space.as_ref().map(figure), Value::Size)
    }
}

/// The fields of `gnt-node list-storage` without `-o`, which are Ganeti's.
pub(crate) const NODE_DEFAULT: &[&str] = &["node", "type", "name", "size", "used", "free", "allocatable"];

pub(crate) const NODE_FIELDS: &[Field<NodePool>] = &[
    field("node", "Node", |it: &NodePool| Value::text(&it.report.node)),
    field("type", "Type", |it: &NodePool| {
        Value::text(PoolKind::parse(&it.pool.kind).map_or(&it.pool.kind, |kind| kind.storage_type))
    }),
    field("name", "Name", |it: &NodePool| Value::text(&it.pool.name)),
    field("size", "Size", |it: &NodePool| it.space(|space| space.total_mib)),
    field("used", "Used", |it: &NodePool| it.space(|space| space.total_mib.saturating_sub(space.free_mib))),
    field("free", "Free", |it: &NodePool| it.space(|space| space.free_mib)),
    field("allocatable", "Allocatable", |it: &NodePool| Value::Bool(takes_volumes(&it.report))),
    field("metadata_percent", "MetadataPercent", |it: &NodePool| {
        Value::optional(it.report.space.as_ref().and_then(|space| space.metadata_percent), Value::number)
    }),
    field("problem", "Problem", |it: &NodePool| Value::optional(it.report.problem.as_deref(), Value::text)),
];

/// Prints each reason why nodes cannot use a pool once.
pub(crate) fn warn_of_problems(pools: &[PoolInfo]) {
    for info in pools {
        let mut nodes = BTreeMap::<_, Vec<&str>>::new();
        for report in info.reports.iter().filter(|report| report.problem.is_some()) {
            nodes.entry(report.problem()).or_default().push(&report.node);
        }
        for (problem, nodes) in nodes {
            note(&format!(
                "warning: {} cannot use pool {}: {problem}",
                nodes.join(", "),
                definition(info).name
            ));
        }
    }
}

pub(crate) fn pool_json(info: &PoolInfo) -> Json {
    let mut object = whole_object(FIELDS, info);
    object.insert("params".to_owned(), json!(definition(info).params));
    object.insert(
        "nodes".to_owned(),
        NodePool::all(info).map(|row| Json::Object(whole_object(NODE_FIELDS, &row))).collect(),
    );
    Json::Object(object)
}

pub(crate) fn pool_text(info: &PoolInfo) -> String {
    let mut text = format!("Pool {}\n{}", definition(info).name, whole_text(FIELDS, info));
    for report in &info.reports {
        let mut parts = Vec::from_iter(report.problem.clone());
        match &report.space {
            Some(space) => {
                parts.push(format!("{} of {} free", size(space.free_mib), size(space.total_mib)));
                parts.extend(
                    space.metadata_percent.map(|percent| format!("{percent} % of the metadata space used")),
                );
                parts.extend(space.full.clone());
            }
            None if parts.is_empty() => parts.push("usable, free space unknown".to_owned()),
            None => {}
        }
        parts.extend(report.warnings.clone());
        text += &format!("  node {}: {}\n", report.node, visible(&parts.join("; ")));
    }
    text
}
