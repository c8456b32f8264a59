//! A job's operation as one of Ganeti's opcodes, and its refusal as one of Ganeti's error codes.

use muster_core::{
    hooks::HooksVersion,
    ops::{
        ClusterVerify, InstanceMultiAlloc, InstanceRebuild as Rebuild, InstanceReinstall, ObjectKind,
        Operation as _, ROWS,
    },
    text::mark_dry_run,
};
use muster_proto::v1::{InstanceRebuild, Job, JobEnding, JobError, operation::Operation};
use serde_json::{Value, json};

use super::opcode_fields::fields;

/// The vocabulary of opcodes, summaries and error codes: the setting `ganeti_opcodes`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Names {
    Muster,
    Ganeti,
}

fn target(job: &Job) -> &str {
    job.summary.split(['(', ')']).nth(1).unwrap_or_default()
}

impl Names {
    fn op_id(self, job: &Job) -> &str {
        match (self, ROWS.iter().find(|row| row.op_id == job.op_id)) {
            (Names::Ganeti, Some(row)) if *row == Rebuild::ROW => InstanceReinstall::ROW.op_id,
            // The hooks of a verification have the code of a part of it.
            (Names::Ganeti, Some(row)) if *row != ClusterVerify::ROW => row.code_in(HooksVersion::V2),
            (Names::Ganeti | Names::Muster, _) => &job.op_id,
        }
    }

    pub(super) fn summary(self, job: &Job) -> String {
        let text = match self {
            Names::Muster => job.title.clone(),
            Names::Ganeti => {
                format!("{}({})", self.op_id(job).trim_start_matches("OP_"), target(job)).replace("()", "")
            }
        };
        mark_dry_run(&text, job.dry_run)
    }

    pub(super) fn error_code(self, error: &JobError) -> &'static str {
        match (self, error.cause.as_ref().map_or("", |cause| &cause.reason)) {
            (Names::Ganeti, "already_exists") => "already_exists",
            (Names::Ganeti, "not_found") => "unknown_entity",
            (Names::Ganeti, "no_capacity" | "quota_exceeded") => "insufficient_resources",
            (Names::Ganeti, "wrong_state" | "in_use" | "protected" | "node_unavailable" | "conflict") => {
                "wrong_state"
            }
            (Names::Ganeti | Names::Muster, _) => "wrong_input",
        }
    }

    pub(super) fn opcode(self, job: &Job) -> Value {
        let status =
            |ending: JobEnding| ending.as_str_name().trim_start_matches("JOB_ENDING_").to_lowercase();
        let depends = job.depends.iter().map(|it| json!([it.job, Vec::from_iter(it.endings().map(status))]));
        let mut opcode = json!({
            "OP_ID": self.op_id(job), "priority": job.priority, "comment": null, "debug_level": 0, "dry_run": job.dry_run,
            "depends": Some(Vec::from_iter(depends)).filter(|all| !all.is_empty()),
            "reason": [[job.user, job.reason, job.submitted_ms.saturating_mul(1_000_000)]],
        });
        let row = ROWS.iter().find(|row| row.op_id == job.op_id && **row != InstanceMultiAlloc::ROW);
        if let Some(row) = row.filter(|row| row.object != ObjectKind::Cluster) {
            opcode[format!("{}_name", row.object.as_str().to_lowercase())] = target(job).into();
        }
        if let Some(Value::Object(own)) = job.operation.clone().and_then(|it| it.operation).map(fields) {
            // Ganeti leaves out what the request did not set.
            own.into_iter()
                .filter(|(_, value)| !value.is_null())
                .for_each(|(name, value)| opcode[name] = value);
        }
        private_parameters(job).into_iter().for_each(|(name, values)| opcode[name] = values);
        opcode
    }
}

/// Returns the members of a job's opcode that name private and secret OS parameters. The master has redacted their values.
fn private_parameters(job: &Job) -> Vec<(&'static str, Value)> {
    let operation = job.operation.as_ref().and_then(|operation| operation.operation.as_ref());
    let mut members = if let Some(Operation::InstanceAdd(op)) = operation {
        vec![
            ("osparams_private", json!(op.os_params_private)),
            ("osparams_secret", json!(op.os_params_secret)),
        ]
    } else if let Some(
        Operation::InstanceReinstall(op)
        | Operation::InstanceRebuild(InstanceRebuild { reinstall: Some(op), .. }),
    ) = operation
    {
        vec![
            ("osparams_private", json!(op.os_params_private)),
            ("osparams_secret", json!(op.os_params_secret)),
        ]
    } else if let Some(Operation::InstanceModify(op)) = operation {
        vec![("osparams_private", json!(op.os_params_private))]
    } else if let Some(Operation::OsModify(op)) = operation
        && !op.os_params_private.is_empty()
    {
        vec![("osparams_private_cluster", json!({ &op.os: op.os_params_private }))]
    } else {
        Vec::new()
    };
    members.retain(|(_, values)| *values != json!({}));
    members
}
