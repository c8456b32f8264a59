//! Fields of `gnt-filter list`.

use muster_client::{fields::Kind, job_filters::to_json};
use muster_proto::v1::JobFilter;

use super::{
    fields::{Field, field},
    value::Value,
};

pub(crate) const DEFAULT: &[&str] =
    &["uuid", "watermark", "priority", "predicates", "action", "reason_trail"];

pub(crate) const FIELDS: &[Field<JobFilter>] = &[
    field("uuid", "UUID", |it: &JobFilter| Value::text(&it.uuid)).about(Kind::Text, "UUID of the filter"),
    field("watermark", "Watermark", |it: &JobFilter| Value::number(it.watermark))
        .about(Kind::Number, "ID of the last job before the filter was set"),
    field("priority", "Priority", |it: &JobFilter| Value::number(it.priority))
        .about(Kind::Number, "Position among the filters, lowest first"),
    field("predicates", "Predicates", |it: &JobFilter| {
        let list = to_json(it)["predicates"].take();
        Value::Parts(list.to_string(), list)
    })
    .about(Kind::Other, "Conditions that a job must meet"),
    field("action", "Action", |it: &JobFilter| Value::text(&it.action))
        .about(Kind::Text, "Effect on matching jobs"),
    field("reason_trail", "ReasonTrail", |it: &JobFilter| {
        let text = if it.reason.is_empty() { it.user.clone() } else { format!("{}: {}", it.user, it.reason) };
        Value::Parts(text, to_json(it)["reason_trail"].take())
    })
    .about(Kind::Other, "User who set the filter, and the reason"),
];
