//! The remote API's job resources, including waiting for a job to change.

use muster_client::{
    ask as ask_master,
    words::denial::{full_log_line, full_message},
};
use muster_proto::v1::{
    CancelJobRequest, ErrorKind, FollowJobRequest, GetJobRequest, Job, JobStatus, ListJobsRequest,
    operation::Operation,
};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::{ApiRequest, opcodes::Names, params::Params, query};
use crate::answer::{Answer, Refusal};

/// Operations whose result lists the jobs that do their work.
const JOB_SUBMITTERS: [&str; 3] = ["OP_INSTANCE_MULTI_ALLOC", "OP_NODE_MIGRATE", "OP_NODE_EVACUATE"];

fn number(id: &str) -> Result<u64, Refusal> {
    id.parse().map_err(|_| Refusal::bad(format!("{id:?} is not a valid job ID")))
}

async fn get(ask: &ApiRequest, id: u64) -> Result<Job, Refusal> {
    let get =
        |master: muster_client::Master| async move { master.jobs().get_job(GetJobRequest { id }).await };
    Ok(ask_master(&ask.master, get).await?)
}

pub(super) async fn all(ask: &ApiRequest) -> Result<Vec<Value>, Refusal> {
    let jobs = muster_client::lists::jobs(&ask.master, ListJobsRequest::default()).await?;
    Ok(jobs.iter().map(|job| shown(job, ask.names)).collect())
}

pub(super) async fn one(ask: &ApiRequest, id: &str) -> Answer {
    Ok(shown(&get(ask, number(id)?).await?, ask.names))
}

/// Seconds and microseconds.
fn moment(ms: Option<u64>) -> Value {
    ms.map_or(Value::Null, |ms| json!([ms / 1000, ms % 1000 * 1000]))
}

fn status(job: &Job) -> &'static str {
    match job.status() {
        JobStatus::Unspecified | JobStatus::Queued => "queued",
        JobStatus::Waiting => "waiting",
        JobStatus::Running => "running",
        JobStatus::Canceling => "canceling",
        JobStatus::Canceled => "canceled",
        JobStatus::Success => "success",
        JobStatus::Error => "error",
    }
}

/// What the job has said, numbered from one.
fn log(job: &Job, after: u64) -> Vec<Value> {
    let lines = (1_u64..).zip(job.log.iter().filter(|line| !line.is_detail));
    lines
        .filter(|(number, _)| *number > after)
        .map(|(number, line)| {
            json!([number, moment(Some(line.time_ms)), "message", full_log_line(job, line)])
        })
        .collect()
}

/// Returns the result of a job that has submitted others.
fn submitted_jobs(job: &Job) -> Value {
    let jobs: Value = job.child_jobs.iter().map(|id| json!([true, id])).collect();
    let operation = job.operation.as_ref().and_then(|operation| operation.operation.as_ref());
    let Some(Operation::InstanceMultiAlloc(batch)) = operation else { return json!({ "jobs": jobs }) };
    // An instance for which no node has room fails in its own job.
    let names: Value = batch.instances.iter().map(|add| add.name.as_str()).collect();
    json!({ "jobs": jobs, "allocatable": names, "failed": [] })
}

fn shown(job: &Job, names: Names) -> Value {
    let result = match &job.error {
        Some(error) if error.kind() == ErrorKind::Refused => {
            json!(["OpPrereqError", [full_message(error), names.error_code(error)]])
        }
        Some(error) => json!(["OpExecError", [full_message(error)]]),
        None if job.status() == JobStatus::Success && JOB_SUBMITTERS.contains(&job.op_id.as_str()) => {
            submitted_jobs(job)
        }
        None if job.result.is_empty() => Value::Null,
        None => json!(job.result),
    };
    let priority = job.priority;
    json!({
        "id": job.id, "status": status(job), "summary": [names.summary(job)], "ops": [names.opcode(job)],
        "opstatus": [status(job)], "opresult": [result], "oplog": [log(job, 0)],
        "received_ts": moment(Some(job.submitted_ms)), "start_ts": moment(job.started_ms), "end_ts": moment(job.ended_ms),
        "opstart": [moment(job.started_ms)], "opexec": [moment(job.started_ms)], "opend": [moment(job.ended_ms)],
        "priority": priority, "oppriority": [priority], "archived": job.archived,
    })
}

/// A request to wait until a job differs from the state that the client last saw.
pub(super) struct Wait {
    id: u64,
    fields: Vec<String>,
    /// The values of the fields that the client has.
    known: Value,
    /// The number of the last log entry that the client has.
    seen: u64,
}

impl Wait {
    pub(super) fn parse(id: &str, mut params: Params) -> Result<Self, Refusal> {
        let id = number(id)?;
        let fields = query::take_fields(&mut params)?;
        let fields =
            fields.ok_or_else(|| Refusal::bad(r#"fields is missing; example: {"fields": ["status"]}"#))?;
        let all = shown(&Job::default(), Names::Muster);
        if let Some(unknown) = fields.iter().find(|field| all.get(field).is_none()) {
            return Err(Refusal::bad(format!("fields contains {unknown:?}; jobs have no such field")));
        }
        let known = params.list("previous_job_info")?.into();
        // Clients that have no entry yet send null, 0 or -1.
        let seen = params.number("previous_log_serial", -1..=i64::MAX)?.and_then(|seen| seen.try_into().ok());
        params.finish()?;
        Ok(Self { id, fields, known, seen: seen.unwrap_or(0) })
    }

    /// Answers at the first change, and at once for a job that has ended.
    pub(super) async fn answer(self, ask: &ApiRequest) -> Answer {
        let Self { id, fields, known, seen } = self;
        let follow = |master: muster_client::Master| async move {
            master.jobs().follow_job(FollowJobRequest { id, parent_job: 0 }).await
        };
        let mut events = match Instant::now() < ask.until {
            true => Some(ask_master(&ask.master, follow).await?),
            false => None,
        };
        loop {
            let job = get(ask, id).await?;
            let all = shown(&job, ask.names);
            let info: Value =
                fields.iter().map(|field| all.get(field).cloned().unwrap_or_default()).collect();
            let entries = log(&job, seen);
            if info != known || !entries.is_empty() || job.ended_ms.is_some() {
                return Ok(json!({ "job_info": info, "log_entries": entries }));
            }
            let Some(events) = &mut events else { return Ok(Value::Null) };
            match timeout_at(ask.until, events.message()).await {
                Ok(Ok(Some(_))) => {}
                // Nothing came, or the master is gone: the client asks again.
                Ok(Ok(None) | Err(_)) | Err(_) => return Ok(Value::Null),
            }
        }
    }
}

pub(super) async fn cancel(ask: &ApiRequest, id: &str, mut params: Params) -> Answer {
    params.alias("dry-run", "dry_run");
    params.only_flag("dry-run", false, "canceling a job does not support a dry run")?;
    params.finish()?;
    let request = CancelJobRequest { id: number(id)?, kill: false };
    let cancel = |master: muster_client::Master| async move { master.jobs().cancel_job(request).await };
    let answer = ask_master(&ask.master, cancel).await?;
    Ok(json!([true, answer.message]))
}
