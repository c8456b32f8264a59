//! Adds and removes silences. They are not jobs, so they work while the queue is paused, but they ask the guards.

use std::collections::BTreeMap;

use muster_core::{
    engine::DirectChange,
    hooks::timestamp,
    model::Cluster,
    names::{self, InstanceName},
    ops::{EffectKind, JobEffect, ObjectChange},
    problems::Silence,
    text::{duration, visible_line},
    verify::VerifyCode,
};
use muster_host::wall_clock_ms;
use muster_proto::{convert::operation, v1};
use serde_json::json;
use tonic::Status;

use crate::{
    leader::{events::problems::Silences, state::LeaderState},
    services::access::{ClientRequest, change_hooks},
};

const SILENCES_MAX: usize = 1_000;
const DAYS_MAX: u64 = 365;
const REASON_CHARS_MAX: usize = 500;

pub(super) fn to_wire(cluster: &Cluster, silence: &Silence) -> v1::Silence {
    let Silence { id, code, object_type, object, instance, until_ms, user, reason } = silence.clone();
    let named = InstanceName::parse(&object).ok().and_then(|name| cluster.instances.get(&name));
    let current = instance
        .and_then(|uuid| named.into_iter().chain(cluster.instances.values()).find(|it| it.uuid == uuid));
    let object = current.map_or(object, |it| it.name.to_string());
    v1::Silence {
        id,
        code: code.map_or("", VerifyCode::as_str).to_owned(),
        object_type,
        object,
        until_ms,
        user,
        reason,
    }
}

fn parse(term: &LeaderState, cluster: &Cluster, request: v1::AddSilenceRequest) -> Result<Silence, String> {
    let v1::AddSilenceRequest { code: text, object_type, object, duration_ms, reason } = request;
    let code = VerifyCode::parse(&text.to_uppercase());
    if code.is_none() && !text.is_empty() {
        return Err(format!("there is no code {text:.80}; gnt-cluster status shows each problem's code"));
    } else if !(1..=DAYS_MAX * 86_400_000).contains(&duration_ms) {
        return Err(format!("a silence cannot last {}; the limit is {DAYS_MAX} days", duration(duration_ms)));
    } else if reason.chars().count() > REASON_CHARS_MAX {
        return Err(format!("the reason is longer than {REASON_CHARS_MAX} characters"));
    }
    let targets = term.notifier.names();
    let tokens = Vec::from_iter(cluster.access.tokens.values().map(|it| format!("{}/{}", it.user, it.name)));
    let consoles = term.problems.consoles.reported();
    let known: Vec<&str> = match object_type.as_str() {
        "" if code.is_some() && object.is_empty() => vec![""],
        "" => return Err("a silence needs a code, or an object with its type".to_owned()),
        "cluster" => vec![cluster.name.as_str()],
        "node" => cluster.nodes.keys().map(|it| it.as_str()).collect(),
        "instance" => cluster.instances.keys().map(|it| it.as_str()).collect(),
        "target" => targets.iter().map(String::as_str).collect(),
        "client" => cluster.clients.keys().map(|it| it.as_str()).collect(),
        "token" => tokens.iter().map(String::as_str).collect(),
        "console" => consoles.keys().map(String::as_str).collect(),
        other => return Err(format!("there is no object type {other:.80}")),
    };
    if !known.contains(&&*object) {
        return Err(names::unknown(&object_type, &format!("{object:.255}"), known.into_iter()));
    }
    let named = cluster.instances.values().find(|it| object_type == "instance" && it.name.as_str() == object);
    let (instance, until_ms) = (named.map(|it| it.uuid), wall_clock_ms() + duration_ms);
    Ok(Silence {
        code,
        object_type,
        object,
        instance,
        until_ms,
        reason: visible_line(&reason),
        ..Silence::default()
    })
}

pub(super) async fn add(
    term: &LeaderState,
    call: &ClientRequest,
    request: v1::AddSilenceRequest,
) -> Result<v1::Silence, Status> {
    let cluster = term.handle.cluster()?;
    let new = parse(term, &cluster, request).map_err(Status::invalid_argument)?;
    call.audit_reason(&new.reason);
    change_hooks::ask(call, &described(true, to_wire(&cluster, &new), &new.reason)).await?;
    let change = |Silences { last_id, all }: &mut Silences| {
        let is_same = |it: &Silence| {
            (it.code, &it.object_type, it.instance) == (new.code, &new.object_type, new.instance)
                && (it.instance.is_some() || it.object == new.object)
        };
        all.retain(|it| it.until_ms > wall_clock_ms() && !is_same(it));
        if all.len() >= SILENCES_MAX {
            return Err(Status::failed_precondition(format!("there are already {SILENCES_MAX} silences")));
        }
        *last_id += 1;
        let silence = Silence { id: *last_id, user: call.user(), ..new.clone() };
        all.push(silence.clone());
        Ok(audited(call, to_wire(&cluster, &silence)))
    };
    term.problems.silences.update(&term.handle, change).await
}

pub(super) async fn remove(
    term: &LeaderState,
    call: &ClientRequest,
    request: v1::RemoveSilenceRequest,
) -> Result<v1::Silence, Status> {
    let (id, reason) = (request.id, operation::reason(request.reason)?);
    call.audit_reason(&reason);
    let cluster = term.handle.cluster()?;
    let find = |all: &[Silence]| {
        let index = all.iter().position(|it| it.id == id && it.until_ms > wall_clock_ms());
        index.ok_or_else(|| Status::not_found(format!("there is no silence {id}")))
    };
    let known = term.problems.silences.get().all.clone();
    let silence = to_wire(&cluster, &known[find(&known)?]);
    change_hooks::ask(call, &described(false, silence, &reason)).await?;
    let change = |Silences { all, .. }: &mut Silences| {
        let index = find(all)?;
        let removed = audited(call, to_wire(&cluster, &all.remove(index)));
        call.audit_reason(&reason);
        Ok(removed)
    };
    term.problems.silences.update(&term.handle, change).await
}

/// Describes a change for the guards.
fn described(is_new: bool, silence: v1::Silence, reason: &str) -> DirectChange {
    let v1::Silence { code, object_type, object, until_ms, .. } = silence;
    let request = [
        ("code", code),
        ("object_type", object_type),
        ("object", object.clone()),
        ("until", timestamp(until_ms)),
    ];
    let state = json!(BTreeMap::from(request.clone()));
    let (op_id, verb, before, after) = match is_new {
        true => ("OP_SILENCE_ADD", "add", None, Some(state)),
        false => ("OP_SILENCE_REMOVE", "remove", Some(state), None),
    };
    let change = ObjectChange { r#type: "silence", name: String::new(), before, after };
    let effect = JobEffect::of_object(EffectKind::ChangeCluster, change);
    DirectChange {
        op_id,
        target: object,
        project: None,
        request: request.map(|(name, value)| (name.to_owned(), value)).into(),
        reason: reason.to_owned(),
        effects: vec![JobEffect { text: format!("{verb} a silence"), ..effect }],
    }
}

fn audited(call: &ClientRequest, it: v1::Silence) -> v1::Silence {
    call.audit(|entry| {
        entry.target.clone_from(&it.object);
        entry.detail =
            format!("id={} code={} until={} reason={}", it.id, it.code, timestamp(it.until_ms), it.reason);
    });
    it
}
