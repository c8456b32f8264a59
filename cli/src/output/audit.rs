//! Fields of `gnt-cluster audit`.

use muster_proto::v1::{AuditEntry, Caller};

use super::{
    access::subject,
    fields::{Field, Value, field},
};

pub(crate) const DEFAULT: &[&str] =
    &["time", "caller", "login_user", "address", "action", "target", "result", "job", "detail"];

pub(crate) const FIELDS: &[Field<AuditEntry>] = &[
    field("number", "Number", |it: &AuditEntry| Value::number(it.number)),
    field("time", "Time", |it: &AuditEntry| Value::Time(it.time_ms)),
    field("caller", "Caller", |it: &AuditEntry| of_caller(it, |caller| Value::text(&subject(caller)))),
    field("login_user", "Login", |it: &AuditEntry| of_caller(it, |caller| Value::text(&caller.login_user))),
    field("role", "Role", |it: &AuditEntry| of_caller(it, |caller| Value::text(&caller.role))),
    field("address", "From", |it: &AuditEntry| of_caller(it, |caller| Value::text(&caller.address))),
    field("gateway", "Gateway", |it: &AuditEntry| of_caller(it, |caller| Value::text(&caller.gateway))),
    field("action", "Action", |it: &AuditEntry| Value::text(&it.action)),
    field("target", "Target", |it: &AuditEntry| Value::text(&it.target)),
    field("project", "Project", |it: &AuditEntry| Value::text(&it.project)),
    field("result", "Result", |it: &AuditEntry| Value::text(&it.result)),
    field("job", "Job", |it: &AuditEntry| Value::optional(it.job, Value::number)),
    field("detail", "Detail", |it: &AuditEntry| Value::text(&it.detail)),
];

fn of_caller(entry: &AuditEntry, value: fn(&Caller) -> Value) -> Value {
    entry.caller.as_ref().map_or(Value::Absent, value)
}
