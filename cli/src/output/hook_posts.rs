//! Output of `gnt-hooks post`.

use muster_proto::v1::PostRun;

use super::fields::{Field, Value, field};

pub(crate) const DEFAULT: &[&str] =
    &["time", "job", "state", "directory", "script", "overtaken_by", "detail"];

pub(crate) const FIELDS: &[Field<PostRun>] = &[
    field("time", "Time", |run: &PostRun| Value::Time(run.queued_ms)),
    field("job", "Job", |run: &PostRun| Value::number(run.job_id)),
    field("state", "State", |run: &PostRun| Value::text(if run.failed { "failed" } else { "waiting" })),
    field("directory", "Directory", |run: &PostRun| Value::text(&run.directory)),
    field("script", "Script", |run: &PostRun| run.script.as_deref().map_or(Value::Absent, Value::text)),
    field("overtaken_by", "OvertakenBy", |run: &PostRun| {
        run.overtaken_by.map_or(Value::Absent, Value::number)
    }),
    field("detail", "Detail", |run: &PostRun| Value::text(&run.detail)),
];

/// Names a failed run: `job 7: effect-create-post.d/80-dns`.
pub(crate) fn name(run: &PostRun) -> String {
    let script = run.script.as_ref().map(|script| format!("/{script}")).unwrap_or_default();
    format!("job {}: {}{script}", run.job_id, run.directory)
}
