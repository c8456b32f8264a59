//! The remote API's job filters. A change takes effect at once, without a job.

use muster_client::job_filters;
use muster_proto::v1::JobFilter;
use serde_json::Value;

use super::{ApiRequest, params::Params};
use crate::answer::{Answer, Refusal};

pub(super) async fn all(ask: &ApiRequest) -> Result<Vec<Value>, Refusal> {
    Ok(job_filters::list(&ask.master).await?.iter().map(job_filters::to_json).collect())
}

pub(super) async fn one(ask: &ApiRequest, uuid: &str) -> Answer {
    let found = all(ask).await?.into_iter().find(|filter| filter["uuid"] == uuid.to_ascii_lowercase());
    found.ok_or_else(Refusal::not_found)
}

pub(super) async fn put(ask: &ApiRequest, uuid: Option<&str>, mut params: Params) -> Answer {
    let action = |value: &Value| match value.as_array().map(Vec::as_slice) {
        Some([Value::String(name), count]) => Some(format!("{name} {count}")),
        Some(_) | None => value.as_str().map(str::to_owned),
    };
    let action = params.parsed("action", r#"it must be a string or ["RATE_LIMIT", COUNT]"#, action)?;
    let filter = JobFilter {
        uuid: uuid.unwrap_or_default().to_owned(),
        priority: params.number("priority", 0..=u32::MAX)?.unwrap_or(0),
        predicates: Value::from(params.list("predicates")?.unwrap_or_default()).to_string(),
        action: action.unwrap_or_else(|| "CONTINUE".to_owned()),
        reason: params.reason()?,
        ..JobFilter::default()
    };
    params.finish()?;
    Ok(job_filters::put(&ask.master, filter).await?.into())
}

pub(super) async fn delete(ask: &ApiRequest, uuid: &str, params: Params) -> Answer {
    params.finish()?;
    job_filters::delete(&ask.master, uuid).await?;
    Ok(Value::Null)
}
