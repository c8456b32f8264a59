//! Lists and changes job filters, and gives them Ganeti's JSON form. Each call fails with the master's status.

use muster_core::engine::FilterAction;
use muster_proto::v1::{DeleteJobFilterRequest, JobFilter, ListJobFiltersRequest};
use serde_json::{Value, json};
use tonic::Status;
use uuid::Uuid;

use crate::{Master, ask};

/// Returns all filters in the order in which they are tried.
pub async fn list(master: &Master) -> Result<Vec<JobFilter>, Status> {
    let list =
        |master: Master| async move { master.job_filters().list_job_filters(ListJobFiltersRequest {}).await };
    Ok(ask(master, list).await?.filters)
}

/// Adds or replaces a filter, and returns its UUID. One without a UUID gets it here, so that a retry adds no second filter.
pub async fn put(master: &Master, mut filter: JobFilter) -> Result<String, Status> {
    if filter.uuid.is_empty() {
        filter.uuid = Uuid::new_v4().to_string();
    }
    let sent = &filter;
    ask(master, |master| async move { master.job_filters().put_job_filter(sent.clone()).await }).await?;
    Ok(filter.uuid)
}

pub async fn delete(master: &Master, uuid: &str) -> Result<(), Status> {
    let delete = |master: Master| async move {
        master.job_filters().delete_job_filter(DeleteJobFilterRequest { uuid: uuid.to_owned() }).await
    };
    ask(master, delete).await.map(drop)
}

pub fn to_json(filter: &JobFilter) -> Value {
    let action = match filter.action.parse() {
        Ok(FilterAction::RateLimit(count)) => json!(["RATE_LIMIT", count]),
        Ok(_) | Err(_) => json!(filter.action),
    };
    json!({
        "uuid": filter.uuid, "watermark": filter.watermark, "priority": filter.priority, "action": action,
        "predicates": serde_json::from_str::<Value>(&filter.predicates).unwrap_or_default(),
        "reason_trail": [[filter.user, filter.reason, filter.created_ms.saturating_mul(1_000_000)]],
    })
}
