//! Output for jobs: listings and JSON.

use muster_client::{fields::Kind, words::is_deferred};
use muster_proto::v1::{Dependency, Job, LogLine};
use serde_json::{Value as Json, json};

use super::{
    access::{caller_json, caller_text},
    denial::{blocked_text, full_log_line, full_message},
    fields::{Field, Value, alias, extra, field, whole_object},
    scripts::{objection_json, report_json},
    text::{rfc3339, visible},
    words,
};

/// The fields of `gnt-job list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["id", "status", "summary"];

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "op_id uuid user reason dry_run phase title doing waiting_for depends parent children killed \
    committed blocked error deferral caller project";

/// All fields of a job.
pub(crate) const FIELDS: &[Field<Job>] = &[
    field("id", "ID", |job: &Job| Value::number(job.id)).about(Kind::Number, "Number of the job"),
    field("status", "Status", |job: &Job| Value::text(words::status(job.status())))
        .about(Kind::Text, "queued, waiting, running, canceling, canceled, success or error"),
    field("summary", "Summary", |job: &Job| Value::text(&job.summary))
        .about(Kind::Text, "Operation and its target"),
    field("op_id", "OpID", |job: &Job| Value::text(&job.op_id))
        .about(Kind::Text, "Code of the operation, as hooks see it"),
    alias("ops", "OpCodes", |job: &Job| Value::List(vec![job.op_id.clone()]))
        .about(Kind::Other, "op_id as a list"),
    field("uuid", "UUID", |job: &Job| Value::text(&job.uuid)).about(Kind::Text, "UUID of the job"),
    field("user", "User", |job: &Job| Value::text(&job.user)).about(Kind::Text, "Submitter"),
    field("caller", "Caller", |job: &Job| {
        Value::optional(job.caller.as_ref(), |it| Value::Parts(caller_text(it), caller_json(it)))
    })
    .about(Kind::Other, "Kind, name and origin of the submitter"),
    field("project", "Project", |job: &Job| Value::text(&job.project))
        .about(Kind::Text, "Project of its instance"),
    field("reason", "Reason", |job: &Job| Value::text(&job.reason)).about(Kind::Text, "Text of --reason"),
    field("dry_run", "DryRun", |job: &Job| Value::Bool(job.dry_run))
        .about(Kind::Bool, "Whether it only checks"),
    field("received_ts", "Received", |job: &Job| Value::Time(job.submitted_ms))
        .about(Kind::Time, "Time of submission"),
    field("start_ts", "Start", |job: &Job| Value::optional(job.started_ms, Value::Time))
        .about(Kind::Time, "Time at which it started"),
    field("end_ts", "End", |job: &Job| Value::optional(job.ended_ms, Value::Time))
        .about(Kind::Time, "Time at which it finished"),
    field("phase", "Phase", |job: &Job| Value::text(&job.phase))
        .about(Kind::Text, "Current phase, such as pre-hooks or steps"),
    field("title", "Title", |job: &Job| Value::text(&job.title)).about(Kind::Text, "Operation in words"),
    field("doing", "Doing", |job: &Job| Value::text(&job.doing))
        .about(Kind::Text, "Current activity of a running job"),
    field("waiting_for", "WaitingFor", |job: &Job| Value::text(&job.waiting_for))
        .about(Kind::Text, "Reason why it has not started"),
    field("priority", "Priority", |job: &Job| Value::number(job.priority))
        .about(Kind::Number, "Priority, from -20 (first) to 19 (last)"),
    field("depends", "Depends", depends)
        .about(Kind::Other, "Jobs that it waits for, with the states that it accepts"),
    field("parent", "Parent", |job: &Job| match job.parent_job {
        0 => Value::Absent,
        parent => Value::number(parent),
    })
    .about(Kind::Number, "Job that submitted it"),
    field("children", "Children", children).about(Kind::Other, "Jobs that it submitted"),
    field("killed", "Killed", |job: &Job| Value::Bool(job.killed)).about(Kind::Bool, "Whether it was killed"),
    field("committed", "Committed", |job: &Job| Value::Bool(job.committed))
        .about(Kind::Bool, "Whether its changes are in the configuration"),
    field("blocked", "Blocked", blocked)
        .about(Kind::Other, "Node call that still holds a killed job's locks"),
    field("archived", "Archived", |job: &Job| Value::Bool(job.archived))
        .about(Kind::Bool, "Whether it is archived"),
    field("error", "Error", error).about(Kind::Other, "Kind and message of its error"),
    field("deferral", "Deferral", deferral)
        .about(Kind::Other, "Times of a job that a pre hook has deferred, and the users who retried it"),
    // Ganeti has these for each operation of a job. A job of Muster has one operation.
    extra("opstatus", "OpCode_status", |job: &Job| only(words::status(job.status()).into()))
        .about(Kind::Other, "status as a list"),
    extra("oppriority", "OpCode_prio", |job: &Job| only(job.priority.into()))
        .about(Kind::Other, "priority as a list"),
    extra("opstart", "OpCode_start", |job: &Job| only(job.started_ms.map(rfc3339).into()))
        .about(Kind::Other, "start_ts as a list"),
    extra("opexec", "OpCode_exec", |job: &Job| only(job.started_ms.map(rfc3339).into()))
        .about(Kind::Other, "Same as opstart"),
    extra("opend", "OpCode_end", |job: &Job| only(job.ended_ms.map(rfc3339).into()))
        .about(Kind::Other, "end_ts as a list"),
    extra("opresult", "OpCode_result", |job: &Job| {
        only(job.error.as_ref().map_or_else(|| json!(job.result), |error| json!(full_message(error))))
    })
    .needs_context()
    .about(Kind::Other, "Its result or error message, as a list"),
    extra("oplog", "OpCode_log", |job: &Job| {
        let full = |line| log_json(&LogLine { text: full_log_line(job, line), ..line.clone() });
        only(job.log.iter().map(full).collect())
    })
    .needs_context()
    .about(Kind::Other, "Its log, as a list"),
];

fn approval_json(approval: &muster_proto::v1::Approval) -> Json {
    let requests =
        approval.requests.iter().map(|it| json!({"script": it.script, "group": it.group, "words": it.words}));
    json!({
        "job": approval.job_id,
        "workflow": approval.workflow_id,
        "digest": approval.digest,
        "effects": approval.effects,
        "requests": Vec::from_iter(requests),
        "deadline": rfc3339(approval.deadline_ms / 1_000 * 1_000),
    })
}

fn deferral(job: &Job) -> Value {
    let Some(deferral) = &job.deferral else { return Value::Absent };
    let [since, retry, deadline] =
        [deferral.since_ms, deferral.retry_ms, deferral.deadline_ms].map(|ms| rfc3339(ms / 1_000 * 1_000));
    let retry = is_deferred(job).then_some(retry);
    let mut text = format!("since {since}");
    text.extend(retry.as_ref().map(|retry| format!(", next attempt {retry}, deadline {deadline}")));
    if !deferral.retried_by.is_empty() {
        text += &format!(", retried by {}", deferral.retried_by.join(", "));
    }
    let whole = json!({
        "reason": deferral.reason, "since": since, "next_attempt": retry, "deadline": deadline, "retried_by": deferral.retried_by,
    });
    Value::Parts(text, whole)
}

/// Makes a list of one item.
fn only(item: Json) -> Value {
    Value::Structured(Json::Array(vec![item]))
}

/// For example `12:success 13:error,canceled`.
fn depends(job: &Job) -> Value {
    if job.depends.is_empty() {
        return Value::Parts("-".to_owned(), json!([]));
    }
    let states = |dependency: &Dependency| -> Vec<&str> { dependency.endings().map(words::ending).collect() };
    let texts: Vec<String> = job
        .depends
        .iter()
        .map(|dependency| format!("{}:{}", dependency.job, states(dependency).join(",")))
        .collect();
    let whole: Vec<Json> = job
        .depends
        .iter()
        .map(|dependency| json!({ "job": dependency.job, "states": states(dependency) }))
        .collect();
    Value::Parts(texts.join(" "), Json::Array(whole))
}

/// The jobs that its commit asked for.
fn children(job: &Job) -> Value {
    let texts: Vec<String> = job.child_jobs.iter().map(ToString::to_string).collect();
    let text = if texts.is_empty() { "-".to_owned() } else { texts.join(",") };
    Value::Parts(text, json!(job.child_jobs))
}

fn blocked(job: &Job) -> Value {
    job.blocked.as_ref().map_or(Value::Absent, |call| {
        let whole = json!({ "step": call.step, "node": call.node, "locks": call.locks });
        Value::Parts(blocked_text(call), whole)
    })
}

fn error(job: &Job) -> Value {
    job.error.as_ref().map_or(Value::Absent, |error| {
        let kind = words::error_kind(error.kind());
        let whole = json!({
            "kind": kind,
            "message": error.message,
            "objections": error.objections.iter().map(objection_json).collect::<Vec<_>>(),
        });
        Value::Parts(format!("{kind}: {}", error.message), whole)
    })
}

/// Everything of a job as JSON.
pub(crate) fn job_json(job: &Job) -> Json {
    let mut object = whole_object(FIELDS, job);
    let timings = job.timings.unwrap_or_default();
    let rest = json!({
        "parameters": job.parameters,
        "effects": job.effects,
        "approval": job.approval.as_ref().map(approval_json),
        "effect_details": super::effects::effects_json(&job.effect_details),
        "effects_omitted": job.effects_omitted,
        "pre": job.pre.iter().map(report_json).collect::<Vec<_>>(),
        "post": job.post.iter().map(report_json).collect::<Vec<_>>(),
        "pre_nodes": job.pre_nodes,
        "post_nodes": job.post_nodes,
        "log": job.log.iter().map(log_json).collect::<Vec<_>>(),
        "timings": {
            "locks_ms": timings.locks_ms,
            "pre_ms": timings.pre_ms,
            "steps_ms": timings.steps_ms,
            "commit_ms": timings.commit_ms,
            "post_ms": timings.post_ms,
        },
        "failed_undos": job.failed_undos.iter().map(|undo| json!({
            "step": undo.step, "node": undo.node, "error": undo.error, "repaired": undo.repaired,
        })).collect::<Vec<_>>(),
        "result": job.result,
        "env": job.env,
    });
    if let Json::Object(rest) = rest {
        object.extend(rest);
    }
    Json::Object(object)
}

fn log_json(line: &LogLine) -> Json {
    json!({ "time": rfc3339(line.time_ms), "level": words::level(line.level()), "text": line.text })
}

/// What an operation answered, for stdout: a line for each value.
pub(crate) fn result_text(job: &Job) -> String {
    let mut results: Vec<_> = job.result.iter().collect();
    results.sort();
    results.iter().map(|(name, value)| format!("{name}: {}\n", visible(value))).collect()
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{BlockedCall, ErrorKind, FailedUndo, JobError, Timings};

    use super::*;
    use muster_client::words::examples::denied;

    #[test]
    fn a_denied_job_in_json_has_every_objection() {
        let job = Job {
            log: vec![LogLine { time_ms: 0, level: 3, text: "w".to_owned(), is_detail: false }],
            timings: Some(Timings { pre_ms: Some(41), ..Timings::default() }),
            submitted_ms: 1,
            ..denied()
        };
        let value = job_json(&job);
        assert_eq!(value["id"], json!(17));
        assert_eq!(value["status"], json!("error"));
        assert_eq!(value["error"]["kind"], json!("denied"));
        assert_eq!(value["error"]["objections"].as_array().unwrap().len(), 4);
        let script = &value["error"]["objections"][0]["script"];
        assert_eq!(script["outcome"], json!({"kind": "failed", "code": 3, "text": "exit code 3"}));
        assert_eq!(script["stdout"]["text"], json!("asked\nfor web1\n"));
        assert_eq!(script["stdout"]["cut"], json!(false));
        assert_eq!(value["error"]["objections"][2]["script"]["stdout"]["cut"], json!(true));
        assert_eq!(value["error"]["objections"][3]["script"], Json::Null);
        assert_eq!(value["received_ts"], json!("1970-01-01T00:00:00.001Z"));
        assert_eq!(value["end_ts"], Json::Null);
        assert_eq!(value["timings"]["pre_ms"], json!(41));
        assert_eq!(value["timings"]["post_ms"], Json::Null);
        assert_eq!(value["log"][0], json!({"time": "1970-01-01T00:00:00Z", "level": "warning", "text": "w"}));
    }

    #[test]
    fn a_killed_and_blocked_job_in_json() {
        let call = BlockedCall {
            step: "stop guest web1".to_owned(),
            node: "node2".to_owned(),
            locks: vec!["instance:web1".to_owned()],
        };
        let job = Job {
            status: 5,
            killed: true,
            blocked: Some(call),
            depends: vec![Dependency { job: 12, endings: vec![1, 3] }],
            priority: -20,
            parent_job: 7,
            failed_undos: vec![FailedUndo { repaired: true, ..FailedUndo::default() }],
            ..Job::default()
        };
        let value = job_json(&job);
        assert_eq!((&value["killed"], &value["committed"]), (&json!(true), &json!(false)));
        assert_eq!(
            value["blocked"],
            json!({"step": "stop guest web1", "node": "node2", "locks": ["instance:web1"]})
        );
        assert_eq!(value["depends"], json!([{"job": 12, "states": ["success", "canceled"]}]));
        assert_eq!((&value["priority"], &value["parent"]), (&json!(-20), &json!(7)));
        assert_eq!(value["failed_undos"][0]["repaired"], json!(true));
        let value = job_json(&Job::default());
        assert_eq!((&value["killed"], &value["archived"]), (&json!(false), &json!(false)));
        assert_eq!((&value["blocked"], &value["parent"]), (&Json::Null, &Json::Null));
        assert_eq!(value["depends"], json!([]));
    }

    #[test]
    fn every_status_has_its_word() {
        for (number, word) in [
            (1, "queued"),
            (2, "waiting"),
            (3, "running"),
            (4, "canceling"),
            (5, "canceled"),
            (6, "success"),
            (7, "error"),
        ] {
            let job = Job { status: number, ..Job::default() };
            assert_eq!(job_json(&job)["status"], json!(word));
        }
        for (number, word) in [(1, "refused"), (2, "denied"), (3, "failed"), (4, "interrupted")] {
            assert_eq!(words::error_kind(ErrorKind::try_from(number).unwrap()), word);
            let error = JobError {
                kind: number,
                message: "m".to_owned(),
                objections: Vec::new(),
                cause: None,
                info: None,
            };
            let job = Job { error: Some(error), ..Job::default() };
            assert_eq!(job_json(&job)["error"]["kind"], json!(word));
        }
    }
}
