//! What a master asks of a node: a byte that chooses the message.

use std::mem::discriminant;

use muster_core::{
    calls::{Call, CallAnswer, NodeCall, Output},
    engine::Submission,
    hooks::{HookSet, SetEntry},
    rehearse::HookCase,
};
use muster_hooksrv::HookRequest;
use muster_node::{Facts, MasterContext};
use muster_proto::{convert::hookset::parse_entry, v1};
use prost::Message;

use crate::{
    drive::{Nodes, drive},
    examples,
};

pub(crate) fn read(data: &[u8]) {
    let [kind, data @ ..] = data else { return };
    match kind % 5 {
        0 => drop(v1::RunHooksRequest::decode(data).map(HookRequest::try_from)),
        1 => call(data),
        2 => set(data),
        3 => drop(v1::HookCase::decode(data).map(HookCase::try_from)),
        _ => drop(v1::PutFactsRequest::decode(data).map(|request| {
            (MasterContext::parse(request.context).is_ok(), Facts::parse(request.facts).is_ok())
        })),
    }
}

fn call(data: &[u8]) {
    let Ok(request) = v1::ExecuteRequest::decode(data) else { return };
    let Some(Ok(call)) = request.call.map(NodeCall::try_from) else { return };
    // The digest of a repeated call is made of what is sent.
    assert_eq!(NodeCall::try_from(v1::NodeCall::from(call.clone())).expect("it was read before"), call);
}

/// The list of the cluster's hook set.
fn set(data: &[u8]) {
    let Ok(list) = v1::HookSetEntries::decode(data) else { return };
    let entries: Result<Vec<(String, SetEntry)>, _> = list.entries.into_iter().map(parse_entry).collect();
    if let Some(Ok(set)) = entries.ok().map(HookSet::try_from) {
        assert!(
            set.entries()
                .all(|(path, _)| set.target(path).is_some() && path.split('/').all(|name| name != ".."))
        );
    }
}

/// Notes one call of each kind that jobs make.
#[derive(Default)]
struct Asked(Vec<NodeCall>);

impl Nodes for Asked {
    fn execute(&mut self, call: &Call) -> CallAnswer {
        if let Call::Node(_, call) = call
            && self.0.iter().all(|known| discriminant(known) != discriminant(call))
        {
            self.0.push(call.clone());
        }
        CallAnswer::Done(Output::default())
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut asked = Asked::default();
    for (_, (cluster, context, op)) in examples() {
        let submission = Submission { context: context.clone(), ..Submission::example(2, op.clone()) };
        drive(cluster, submission, &mut asked);
    }
    let request =
        |call: NodeCall| v1::ExecuteRequest { call: Some(call.into()), ..v1::ExecuteRequest::default() };
    let calls = asked.0.into_iter().map(|call| [&[1][..], &request(call).encode_to_vec()].concat());
    let env = v1::EnvVariable { name: "GANETI_OP_CODE".to_owned(), value: "OP_INSTANCE_START".to_owned() };
    let run = v1::RunHooksRequest {
        call_id: "17/pre/1".to_owned(),
        phase: v1::HookPhase::Pre.into(),
        prefix: "instance-start".to_owned(),
        global: Some(v1::GlobalRun {
            effects: vec![v1::EffectRun { prefix: "effect-start".to_owned(), policy: None }],
            phase: v1::HookPhase::Pre.into(),
            env: vec![env.clone()],
            policy: None,
            effects_only: false,
        }),
        env: vec![env],
        ..v1::RunHooksRequest::default()
    };
    let link = v1::HookSetEntry {
        path: "node-add-pre.d/10-x".to_owned(),
        target: Some("../lib/x".to_owned()),
        ..v1::HookSetEntry::default()
    };
    let file =
        v1::HookSetEntry { path: "lib/x".to_owned(), sha256: vec![1; 32], ..v1::HookSetEntry::default() };
    let set = v1::HookSetEntries { entries: vec![link, file] };
    let others = [[&[0][..], &run.encode_to_vec()].concat(), [&[2][..], &set.encode_to_vec()].concat()];
    calls.chain(others).collect()
}
