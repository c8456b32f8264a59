//! Job filters: Ganeti's rules that accept, pause, reject or throttle the jobs that match them.

use std::{fmt, num::NonZeroUsize, str::FromStr};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use uuid::Uuid;

use super::Submission;
use crate::{
    filter::{Filter, FilterError, Value},
    hooks::HooksVersion,
    ops::{ClusterVerify, ObjectKind},
    params::shown,
};

/// Every job is compared with every filter, and all filters are one record.
pub const JOB_FILTERS_MAX: usize = 64;
const PREDICATES_BYTES_MAX: usize = 4096;

/// The kinds of predicates, each with its fields.
const PREDICATES: [(&str, &[&str]); 3] = [
    ("jobid", &["id"]),
    ("opcode", &["OP_ID", "instance_name", "node_name", "group_name", "network_name", "dry_run", "priority"]),
    ("reason", &["source", "reason", "timestamp"]),
];

/// The effect of a filter on the jobs that match it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FilterAction {
    Accept,
    Pause,
    Reject,
    /// None: the next filter decides.
    Continue,
    /// At most so many of them run at once.
    RateLimit(NonZeroUsize),
}

impl FilterAction {
    /// Returns the number of jobs that may run at once, if the others wait.
    pub(super) fn limit(self) -> Option<usize> {
        match self {
            FilterAction::Pause => Some(0),
            FilterAction::RateLimit(count) => Some(count.get()),
            FilterAction::Accept | FilterAction::Reject | FilterAction::Continue => None,
        }
    }
}

impl fmt::Display for FilterAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FilterAction::Accept => f.write_str("ACCEPT"),
            FilterAction::Pause => f.write_str("PAUSE"),
            FilterAction::Reject => f.write_str("REJECT"),
            FilterAction::Continue => f.write_str("CONTINUE"),
            FilterAction::RateLimit(count) => write!(f, "RATE_LIMIT {count}"),
        }
    }
}

impl FromStr for FilterAction {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = text.split_once(' ').and_then(|(_, count)| count.parse().ok());
        let plain = [Self::Accept, Self::Pause, Self::Reject, Self::Continue];
        plain
            .into_iter()
            .chain(count.map(Self::RateLimit))
            .find(|action| action.to_string().eq_ignore_ascii_case(text))
            .ok_or("expected ACCEPT, PAUSE, REJECT, CONTINUE, or RATE_LIMIT and a positive number")
    }
}

/// The stored form of a filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterRule {
    pub uuid: Uuid,
    /// The ID of the last job before the filter was added or replaced.
    pub watermark: u64,
    /// Lower values are tried first.
    pub priority: u32,
    /// A JSON list of `[KIND, EXPRESSION]`, all of which a job must match.
    pub predicates: String,
    pub action: FilterAction,
    pub user: String,
    pub reason: String,
    pub created_ms: u64,
}

/// A filter whose predicates are valid.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "FilterRule", into = "FilterRule")]
pub struct JobFilter {
    rule: FilterRule,
    predicates: Vec<Filter>,
}

impl From<JobFilter> for FilterRule {
    fn from(filter: JobFilter) -> Self {
        filter.rule
    }
}

impl TryFrom<FilterRule> for JobFilter {
    type Error = String;

    fn try_from(rule: FilterRule) -> Result<Self, String> {
        let invalid = |why: String| format!("invalid predicates {}: {why}", shown(&rule.predicates));
        if rule.predicates.len() > PREDICATES_BYTES_MAX {
            return Err(invalid(format!("the limit is {PREDICATES_BYTES_MAX} bytes")));
        }
        let pairs: Vec<(String, Json)> = serde_json::from_str(&rule.predicates)
            .map_err(|why| invalid(format!("expected a JSON list of [KIND, EXPRESSION]: {why}")))?;
        let parsed = pairs.into_iter().map(|(kind, expression)| predicate(&kind, expression, rule.watermark));
        Ok(JobFilter { predicates: parsed.collect::<Result<_, _>>().map_err(invalid)?, rule })
    }
}

impl JobFilter {
    pub fn rule(&self) -> &FilterRule {
        &self.rule
    }

    fn matches(&self, job: &Submission) -> bool {
        self.predicates.iter().all(|predicate| evaluate(predicate, job) == Ok(true))
    }
}

/// Returns the first filter that matches a job and has an effect.
pub fn deciding_filter<'a>(filters: &'a [JobFilter], job: &Submission) -> Option<&'a FilterRule> {
    let mut active = filters.iter().filter(|it| it.rule.action != FilterAction::Continue);
    active.find(|it| it.matches(job)).map(JobFilter::rule)
}

fn predicate(kind: &str, mut expression: Json, watermark: u64) -> Result<Filter, String> {
    let Some((_, fields)) = PREDICATES.iter().find(|(known, _)| *known == kind) else {
        return Err(format!("unknown predicate {}: expected jobid, opcode or reason", shown(kind)));
    };
    if kind == "jobid" {
        insert_watermark(&mut expression, watermark);
    }
    let filter = Filter::from_json(&expression).map_err(|why| why.to_string())?;
    if let Some(name) = filter.fields().into_iter().find(|name| !fields.contains(name)) {
        return Err(format!("{kind} has no field {}: expected one of {}", shown(name), fields.join(", ")));
    }
    // A field has one type in all jobs, so any job reveals a literal of the wrong type.
    evaluate(&filter, &Submission::example(0, ClusterVerify {}.into())).map_err(|why| why.to_string())?;
    Ok(filter)
}

/// Replaces the word `watermark`. The JSON parser has bounded the depth.
fn insert_watermark(expression: &mut Json, watermark: u64) {
    if *expression == "watermark" {
        *expression = watermark.into();
    } else if let Json::Array(parts) = expression {
        parts.iter_mut().for_each(|part| insert_watermark(part, watermark));
    }
}

fn evaluate(predicate: &Filter, job: &Submission) -> Result<bool, FilterError> {
    let row = job.op.row();
    let target = |kind| if row.object == kind { job.op.target() } else { String::new() };
    predicate.matches(&|name| match name {
        "id" => Value::from(&Json::from(job.id)),
        "OP_ID" => Value::Keyword(row.op_id.to_owned(), row.code_in(HooksVersion::V2)),
        "instance_name" => Value::Host(target(ObjectKind::Instance)),
        "node_name" => Value::Host(target(ObjectKind::Node)),
        "group_name" => Value::Text(target(ObjectKind::Group)),
        "network_name" => Value::Text(target(ObjectKind::Network)),
        "dry_run" => Value::Bool(job.dry_run),
        "priority" => Value::from(&Json::from(job.priority.value())),
        "source" => Value::Text(job.user.clone()),
        "reason" => Value::Text(job.reason.clone()),
        "timestamp" => Value::from(&Json::from(job.context.now_ms.saturating_mul(1_000_000))),
        _ => Value::Unknown,
    })
}
