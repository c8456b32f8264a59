//! The parameters that every job takes, and the submission of a request's jobs.

use std::time::Duration;

use muster_proto::v1::{self, Dependency, JobEnding, JobStatus, SubmitRequest, operation::Operation};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::{
    answer::{Answer, Refusal},
    rapi::{
        ApiRequest,
        params::{Params, integer},
    },
};

/// How long a request waits for its dry runs, so as to answer with the one that failed. Later its jobs fail by their dependencies.
const CHECK_WAIT: Duration = Duration::from_secs(5);

/// The jobs that a request asks for.
pub(super) enum Change {
    /// Nothing; the answer is null.
    None,
    /// Nothing, but clients expect a job to wait for: this operation runs as a dry run.
    DryRun(Operation),
    Job(Operation),
    /// Several jobs in order. None begins unless all `checks`, which are dry runs, succeed.
    Sequence {
        checks: Vec<Operation>,
        jobs: Vec<Operation>,
    },
}

/// The parameters that every job takes.
#[derive(Clone)]
pub(super) struct JobOptions {
    reason: String,
    dry_run: bool,
    priority: i32,
    depends: Vec<Dependency>,
}

impl JobOptions {
    pub(super) fn parse(params: &mut Params) -> Result<Self, Refusal> {
        params.alias("dry-run", "dry_run");
        params.only_number("debug_level", 0, "jobs have no debug level")?;
        params.only_text("comment", &[""], "jobs have no comment: use reason")?;
        let dependencies = |list: &Value| list.as_array()?.iter().map(dependency).collect();
        let form =
            r#"it must be a list of [JOB, ["success", "error" or "canceled", ...]] with absolute job IDs"#;
        Ok(Self {
            reason: params.reason()?,
            dry_run: params.is_on("dry-run")?,
            priority: params.number("priority", -20..=19)?.unwrap_or(0),
            depends: params.parsed("depends", form, dependencies)?.unwrap_or_default(),
        })
    }

    /// Returns whether other jobs may change the cluster before this request's first job begins.
    pub(super) fn has_dependencies(&self) -> bool {
        !self.depends.is_empty()
    }

    /// Submits the jobs of a change, and answers with the ID of the one to wait for.
    pub(super) async fn submit(self, ask: &ApiRequest, change: Change) -> Answer {
        let id = match change {
            Change::None => return Ok(Value::Null),
            Change::DryRun(operation) => Self { dry_run: true, ..self }.submit_one(ask, operation).await?,
            Change::Job(operation) => self.submit_one(ask, operation).await?,
            Change::Sequence { checks, jobs } => self.submit_sequence(ask, checks, jobs).await?,
        };
        Ok(json!(id))
    }

    async fn submit_one(&self, ask: &ApiRequest, operation: Operation) -> Result<u64, Refusal> {
        let request = SubmitRequest {
            operation: Some(v1::Operation { operation: Some(operation) }),
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            priority: self.priority,
            depends: self.depends.clone(),
            ..SubmitRequest::default()
        };
        Ok(muster_client::submit(&ask.master, request, |_| {}).await?)
    }

    async fn submit_sequence(
        mut self,
        ask: &ApiRequest,
        checks: Vec<Operation>,
        jobs: Vec<Operation>,
    ) -> Result<u64, Refusal> {
        let after = |job| vec![Dependency { job, endings: vec![JobEnding::Success.into()] }];
        let deadline = Instant::now() + if self.has_dependencies() { Duration::ZERO } else { CHECK_WAIT };
        let mut last = 0;
        for check in checks {
            last = Self { dry_run: true, ..self.clone() }.submit_one(ask, check).await?;
            let end = muster_client::follow::<muster_client::Error>(&ask.master, last, |_| Ok(()));
            if matches!(timeout_at(deadline, end).await, Ok(Ok(job)) if job.status() != JobStatus::Success) {
                return Ok(last);
            }
            self.depends = after(last);
        }
        // The later jobs need the effects of the earlier ones, so a dry run has only their checks.
        let count = if self.dry_run { 1 } else { jobs.len() };
        for job in jobs.into_iter().take(count) {
            last = self.submit_one(ask, job).await?;
            self.depends = after(last);
        }
        Ok(last)
    }
}

fn dependency(value: &Value) -> Option<Dependency> {
    let [job, Value::Array(statuses)] = value.as_array()?.as_slice() else { return None };
    let ending = |status: &Value| match status.as_str()? {
        "success" => Some(JobEnding::Success),
        "error" => Some(JobEnding::Error),
        "canceled" => Some(JobEnding::Canceled),
        _ => None,
    };
    let endings = match statuses.is_empty() {
        // In Ganeti no status means any end but a cancellation.
        true => vec![JobEnding::Success, JobEnding::Error],
        false => statuses.iter().map(ending).collect::<Option<_>>()?,
    };
    Some(Dependency { job: integer(job)?, endings: endings.into_iter().map(i32::from).collect() })
}
