//! Converts records of format 2 (release 5759b74) to format 1 (release 8560023).
//!
//! New fields get the value that matches the old release's behaviour. A record that lacks an expected part is passed on
//! unchanged, and rejected when it is decoded.

use serde_json::{Map, Value, json};

use super::{
    super::{keys, value::ValueError},
    json::{add, convert_data, each, rename, take, within},
};

/// The default of release 8560023. Release 5759b74 had no such limit.
const RESUME_LIMIT_MS: u64 = 3_600_000;

pub(super) fn convert(key: &str, text: &str) -> Result<String, ValueError> {
    let convert: fn(&mut Value) = match key {
        keys::CLUSTER => globals,
        _ if key.starts_with(keys::CLIENT) => client,
        _ if key.starts_with(keys::CLEANUP) => call_record,
        _ if key.starts_with(keys::HOST_FACTS) => |data| within(data, "/facts", facts),
        _ if key.starts_with(keys::PENDING) => |data| within(data, "/host", facts),
        _ if key.starts_with(keys::JOB) => job,
        _ => return Ok(text.to_owned()),
    };
    convert_data(key, text, convert)
}

fn globals(cluster: &mut Value) {
    add(cluster, "resume_limit_ms", RESUME_LIMIT_MS);
}

fn client(client: &mut Value) {
    add(client, "is_gateway", false);
}

fn facts(facts: &mut Value) {
    add(facts, "missing_programs", json!([]));
}

/// Converts a cleanup or a failed undo. Its description is filled in once the whole record can be decoded.
fn call_record(record: &mut Value) {
    within(record, "/call", call);
    add(record, "what", "");
}

fn job(job: &mut Value) {
    within(job, "/submission", submission);
    let killed_undo = take(job, "killed_undo");
    let global_env = take(job, "global_env").filter(|env| !env.is_null());
    within(job, "/phase/prepared", |prepared| {
        within(prepared, "/plan", plan);
        // An operation without hooks of its own kept the environment of the global hooks apart.
        if let (Some(env), Some(own)) = (global_env, prepared.get_mut("env")) {
            *own = env;
        }
    });
    within(job, "/phase", |old| phase(old, killed_undo.as_ref()));
    each(job, "/failed_undos", |undo| {
        call_record(undo);
        rename(undo, "made_good", "repaired");
    });
    within(job, "/extra_edits", edits);
    rename(job, "worked_ms", "work_ended_ms");
    add(job, "left_out", json!([]));
    add(job, "masters", json!([]));
}

fn submission(submission: &mut Value) {
    within(submission, "/op", operation);
    rename(submission, "fresh", "context");
    within(submission, "/context/new_cluster", globals);
    within(submission, "/context/node_facts", facts);
    each(submission, "/context/repair/calls", call);
}

fn operation(op: &mut Value) {
    match op.get("operation").and_then(Value::as_str) {
        Some("ClusterInit") => add(op, "hooks_version", "1"),
        Some("CertificatesRenew") => add(op, "new_ca", false),
        Some("ClientCertificateSign") => add(op, "is_gateway", false),
        Some(_) | None => {}
    }
}

/// Nests the phases in which a job holds its locks under `working`.
fn phase(phase: &mut Value, killed_undo: Option<&Value>) {
    let field = |name: &str| phase.get(name).cloned().unwrap_or_default();
    let stage = match phase.get("phase").and_then(Value::as_str) {
        Some("pre_hooks") => json!("pre_hooks"),
        Some("running") => json!({ "step": { "index": field("step"), "outputs": field("outputs") } }),
        Some("cleaning") => json!({ "cleanup": { "index": field("index") } }),
        Some("post_hooks") => json!("post_hooks"),
        Some("undoing") => {
            let is_stopped = killed_undo == phase.get("step");
            json!({ "undo": { "index": field("step"), "outcome": field("outcome"), "is_stopped": is_stopped } })
        }
        Some("blocked") => json!({ "blocked": { "index": field("step") } }),
        Some(_) | None => return,
    };
    let prepared = take(phase, "prepared").unwrap_or_default();
    *phase = Value::Object(Map::from_iter([
        ("phase".to_owned(), "working".into()),
        ("prepared".to_owned(), prepared),
        ("stage".to_owned(), stage),
    ]));
}

fn plan(plan: &mut Value) {
    each(plan, "/steps", |step| {
        within(step, "/call", call);
        within(step, "/kind", step_kind);
    });
    within(plan, "/edits", edits);
    each(plan, "/cleanups", |cleanup| within(cleanup, "/0", call));
    each(plan, "/settled", call);
    each(plan, "/follow_ups", |follow_up| within(follow_up, "/op", operation));
}

fn step_kind(kind: &mut Value) {
    within(kind, "/undo", call);
    within(kind, "/edits", edits);
    match kind.get("kind").and_then(Value::as_str) {
        Some("relies") => {
            within(kind, "/kind", |name| *name = "checks_copies".into());
            rename(kind, "on", "check");
        }
        // Only the renewal of certificates had such steps.
        Some("kept") => add(kind, "advice", "run gnt-cluster renew-certs again"),
        Some(_) | None => {}
    }
}

fn edits(edits: &mut Value) {
    let Some(edits) = edits.as_array_mut() else { return };
    // This edit changed nothing: it only had a group's record written again.
    edits.retain(|edit| edit["edit"] != "group_record");
    for edit in edits {
        match edit["edit"].as_str() {
            Some("cluster_create") => within(edit, "/cluster", globals),
            Some("client_put") => within(edit, "/client", client),
            Some(_) | None => {}
        }
    }
}

fn call(call: &mut Value) {
    within(call, "/node/1", |call| {
        if call["call"] == "disk_create" {
            add(call, "template", "file");
        }
        if call["migration"] == "send" {
            add(call, "sees_disks", false);
        }
    });
    // Only new nodes are checked against the hypervisor, and the fake one needs nothing of a host.
    let hypervisor = || json!({ "kind": "fake", "accel": "auto", "nic": "user" });
    within(call, "/master", |call| match call["call"].as_str() {
        Some("local_node_sign") => {
            add(call, "hypervisor", hypervisor());
            add(call, "hooks_version", "1");
        }
        Some("pending_deliver") => add(call, "hypervisor", hypervisor()),
        Some("client_sign") => add(call, "is_gateway", false),
        Some(_) | None => {}
    });
}
