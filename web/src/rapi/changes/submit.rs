//! The parameters that every job takes, and the submission of a request's jobs.

use muster_proto::v1::{self, Dependency, JobEnding, SubmitRequest, operation::Operation};
use serde_json::{Value, json};

use crate::{
    answer::{Answer, Refusal},
    rapi::{
        ApiRequest,
        params::{Params, integer},
    },
};

/// The jobs that a request asks for.
pub(super) enum Change {
    /// Nothing; the answer is null.
    None,
    /// Nothing, but clients expect a job to wait for: this operation runs as a dry run.
    DryRun(Operation),
    Job(Operation),
    /// Changes that are each complete in themselves, in order. The answer is the last.
    Sequence(Vec<Operation>),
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
            Change::Sequence(jobs) => self.submit_sequence(ask, jobs).await?,
        };
        Ok(json!(id))
    }

    async fn submit_one(self, ask: &ApiRequest, operation: Operation) -> Result<u64, Refusal> {
        let request = self.request(v1::Operation { operation: Some(operation) });
        Ok(muster_client::submit(&ask.master, request, |_| {}).await?)
    }

    async fn submit_sequence(mut self, ask: &ApiRequest, jobs: Vec<Operation>) -> Result<u64, Refusal> {
        // The later jobs may need the effects of the earlier ones, which a dry run lacks.
        let (count, mut last) = (if self.dry_run { 1 } else { jobs.len() }, 0);
        for job in jobs.into_iter().take(count) {
            last = self.clone().submit_one(ask, job).await?;
            self.depends = vec![Dependency { job: last, endings: vec![JobEnding::Success.into()] }];
        }
        Ok(last)
    }

    fn request(self, operation: v1::Operation) -> SubmitRequest {
        let JobOptions { reason, dry_run, priority, depends } = self;
        SubmitRequest { operation: Some(operation), reason, dry_run, priority, depends, ..Default::default() }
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
