//! Converts jobs, in any phase.

use serde_json::{Map, Value, json};

use super::{
    super::json::{add, each, pop, set, take, within},
    call::{self, Context},
    cluster, model, operation,
};

pub(super) fn convert(job: &mut Value) {
    let context = take_context(job);
    let mut refusal = None;
    within(job, "/submission/op", |op| refusal = operation::convert(op));
    within(job, "/submission/context", |submitted| {
        let seed = pop(submitted, "uuids").get(0).cloned();
        add(submitted, "seed", seed.unwrap_or_else(|| json!(uuid::Uuid::nil())));
        take(submitted, "mac");
        if submitted["new_cluster"].is_object() {
            within(submitted, "/new_cluster", cluster::convert);
        }
        each(submitted, "/repair/calls", |call| context.call(call));
    });
    within(job, "/phase/prepared/plan", |old| plan(old, &context));
    each(job, "/failed_undos", |undo| within(undo, "/call", |call| context.call(call)));
    within(job, "/extra_edits", edits);
    if let Some(message) = refusal.filter(|_| job["phase"]["phase"] == "waiting") {
        refuse(job, &message);
    }
}

/// Collects what the job says about its guests, and removes `machines` from the outputs of its steps.
fn take_context(job: &mut Value) -> Context {
    let mut machines = Map::new();
    each(job, "/phase/stage/step/outputs", |output| {
        if let Value::Object(found) = pop(output, "machines") {
            machines.extend(found);
        }
    });
    let edits = job["phase"]["prepared"]["plan"]["edits"].as_array().into_iter().flatten();
    let instances = edits.filter(|edit| edit["edit"] == "instance_put").map(|edit| edit["instance"].clone());
    Context { instances: instances.collect(), machines: machines.into() }
}

/// Ends a queued job that the old release would have refused. It must not run without the value that was left out.
fn refuse(job: &mut Value, message: &str) {
    let error = json!({ "kind": "refused", "message": message, "objections": [] });
    set(job, "phase", json!({ "phase": "done", "outcome": { "error": error }, "prepared": null }));
    let submitted_ms = job["submission"]["context"]["now_ms"].clone();
    set(job, "ended_ms", submitted_ms);
}

fn plan(plan: &mut Value, context: &Context) {
    let call = |call: &mut Value| context.call(call);
    each(plan, "/steps", |step| {
        within(step, "/call", call);
        within(step, "/kind/undo", call);
        within(step, "/kind/edits", edits);
    });
    within(plan, "/edits", edits);
    each(plan, "/cleanups", |cleanup| within(cleanup, "/0", call));
    each(plan, "/settled", call);
    each(plan, "/follow_ups", |follow_up| within(follow_up, "/op", |op| drop(operation::convert(op))));
}

fn edits(edits: &mut Value) {
    let Some(edits) = edits.as_array_mut() else { return };
    for mut edit in std::mem::take(edits) {
        match edit["edit"].as_str() {
            Some("cluster_create") => within(&mut edit, "/cluster", cluster::convert),
            Some("instance_put") => within(&mut edit, "/instance", model::instance),
            Some("export_put") => within(&mut edit, "/export", model::export),
            Some("cleanup_put") => within(&mut edit, "/cleanup", call::cleanup),
            Some("copy_set") => drop(take(&mut edit, "disk")),
            Some("hypervisor_set") => {
                let defaults = model::defaults(&pop(&mut edit, "hypervisor"));
                edits.push(json!({ "edit": "defaults_set", "defaults": defaults }));
                set(&mut edit, "edit", "fence_command_set");
            }
            Some(_) | None => {}
        }
        edits.push(edit);
    }
}
