//! Results of hook scripts in JSON.

use muster_client::words::scripts::{outcome, outcome_text};
use muster_proto::v1::{Captured, NodeReport, Objection, ScriptResult};
use serde_json::{Value as Json, json};

use super::{
    text::{captured_raw, is_cut},
    words,
};

/// A script's result as JSON.
pub(crate) fn script_json(script: &ScriptResult) -> Json {
    let mut how = match outcome(script).map(serde_json::to_value) {
        Some(Ok(known)) => known,
        Some(Err(_)) | None => json!({ "kind": "unknown" }),
    };
    how["text"] = json!(outcome_text(script));
    json!({
        "name": script.name,
        "outcome": how,
        "duration_ms": script.duration_ms,
        "stdout": captured_json(script.stdout.as_ref()),
        "stderr": captured_json(script.stderr.as_ref()),
        "notes": script.notes,
        "same_as": script.same_as,
        "origin": script.origin,
    })
}

fn captured_json(output: Option<&Captured>) -> Json {
    output.map_or(Json::Null, |output| {
        json!({
            "text": captured_raw(output),
            "cut": is_cut(output),
            "total_bytes": output.total_bytes,
            "path": output.path,
        })
    })
}

/// A node's part in a phase as JSON.
pub(crate) fn report_json(report: &NodeReport) -> Json {
    let result = report.result.clone().unwrap_or_default();
    let skipped = result
        .skipped
        .iter()
        .map(|entry| json!({ "name": entry.name, "reason": words::skip_reason(entry.reason()) }));
    json!({
        "node": report.node,
        "duration_ms": report.duration_ms,
        "not_reached": report.not_reached,
        "lost": report.lost,
        "failure": result.failure,
        "scripts": result.scripts.iter().map(script_json).collect::<Vec<_>>(),
        "skipped": skipped.collect::<Vec<_>>(),
    })
}

/// A reason to deny as JSON.
pub(crate) fn objection_json(objection: &Objection) -> Json {
    json!({
        "node": objection.node,
        "script": objection.script.as_ref().map(script_json),
        "reason": objection.reason,
    })
}
