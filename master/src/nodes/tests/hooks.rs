//! Hook calls on a node that can be reached: what comes back, what is sent before, what a loss in the middle does.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{
    calls::{CallAnswer, MirrorStatus, NodeCall},
    hooks::{HookPolicy, NodeAnswer, SCRIPTS_MAX, ScriptOutcome},
};
use muster_proto::{
    transport::EPOCH_SEEN,
    v1::{self, execute_event, run_hooks_event::Event},
};
use tonic::Status;
use uuid::Uuid;

use crate::driver::hook_progress::HookUpdate;

use super::{
    super::{CallError, Leadership, Limits, OnHookUpdate, OnProgress, Progress, RunHooks},
    fixture::{answered, facts, name, not_reached, outcomes, patient, pre, registry, short, within},
    proxy::Proxy,
    server::TestNode,
};

#[tokio::test]
async fn results_travel_script_by_script_and_every_call_has_its_context() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits::default());
    let told = Arc::new(Mutex::new(Vec::new()));
    let on_news: OnHookUpdate = {
        let (told, node) = (told.clone(), node.clone());
        Arc::new(move |news| {
            let HookUpdate::Ended(script) = news else { return };
            told.lock().unwrap().push(script.name.clone());
            // The run goes on only after its first script was heard of.
            if script.name == "10-a" {
                node.script("20-b", 3);
                node.finish();
            }
        })
    };
    node.script("10-a", 0);
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), Some(&on_news))).await;
    let expected =
        [("10-a".to_owned(), ScriptOutcome::Passed), ("20-b".to_owned(), ScriptOutcome::Failed { code: 3 })];
    assert_eq!(outcomes(answered(&report)), expected);
    assert_eq!(*told.lock().unwrap(), ["10-a", "20-b"]);
    assert_eq!(node.calls(), ["hello", "run_hooks 17/pre/1"]);
    for context in node.contexts.lock().unwrap().iter() {
        let expected = v1::CallContext {
            cluster_uuid: super::fixture::CLUSTER.to_owned(),
            epoch: 3,
            serial: 7,
            master: super::fixture::MASTER.to_string(),
        };
        assert_eq!(*context, expected);
    }
    let info = registry.info(&name("node1")).unwrap();
    assert_eq!((info.version.as_str(), info.serial_seen, info.epoch_seen), ("0.9.0", 6, 2));
    assert!((9_000..=11_000).contains(&info.skew_ms), "{info:?}");
}

/// A node that says for ever that its scripts still run would hold the job, its locks and its slot.
#[tokio::test]
async fn a_run_that_takes_longer_than_its_scripts_may_is_ended() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits { scripts: Duration::from_millis(50), ..patient() });
    let policy = HookPolicy { kill_ms: 10, ..HookPolicy::default() };
    let run = RunHooks { policy, ..pre("17/pre/1") };
    let report = within(registry.run_hooks(&name("node1"), &run, None)).await;
    let failure = answered(&report).failure.as_deref().unwrap();
    assert!(failure.contains("which exceeds the sum of their timeouts"), "{failure}");
    let mut calls = node.calls();
    // The listing follows a timer, so it comes first if connecting takes longer than that.
    calls[1..3].sort();
    assert_eq!(calls, ["hello", "list_hooks", "run_hooks 17/pre/1", "end_job 17"]);
}

/// What it said was kept in memory until the master had none left.
#[tokio::test]
async fn a_node_that_tells_of_scripts_without_end_has_failed() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    for number in 0..=SCRIPTS_MAX {
        node.script(&format!("{number:04}"), 0);
    }
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    let result = answered(&report);
    assert_eq!(result.scripts.len(), SCRIPTS_MAX);
    assert!(result.failure.as_deref().unwrap().contains("more than 1000 scripts"), "{:?}", result.failure);
}

#[tokio::test]
async fn global_scripts_do_not_count_towards_the_limit_of_the_operations_directory() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    node.script("global-pre.d/10-all", 0);
    for number in 0..SCRIPTS_MAX {
        node.script(&format!("{number:04}"), 0);
    }
    node.finish();
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    let result = answered(&report);
    assert_eq!((result.scripts.len(), result.failure.as_deref()), (SCRIPTS_MAX + 1, None));
}

#[tokio::test]
async fn r3_a_daemon_that_answers_with_an_error_is_a_failure() {
    for status in [
        Status::internal("can't spawn"),
        Status::already_exists("another call has this id"),
        Status::permission_denied("not the master's role"),
        Status::failed_precondition("cluster: this node belongs to another one"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("node.sock");
        let node = TestNode::new();
        node.refuse("run_hooks", status.clone());
        let _serving = node.serve(&socket);
        let registry = registry(&socket, Limits::default());
        let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
        assert_eq!(answered(&report).failure.as_deref(), Some(status.message()));
        assert_eq!(node.calls(), ["hello", "run_hooks 17/pre/1"]);
    }
}

/// How a node refuses a master when it has seen a newer one.
fn over(seen: u64) -> Status {
    let mut refusal = Status::failed_precondition("epoch: 3 is over");
    refusal.metadata_mut().insert(EPOCH_SEEN, seen.into());
    refusal
}

#[tokio::test]
async fn r3_a_node_that_refuses_the_epoch_has_failed_and_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits::default());
    node.refuse("run_hooks", over(u64::MAX));
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    // The operation must not go on: a failure denies.
    let failure = answered(&report).failure.as_deref().unwrap();
    let expected = "has accepted a newer master (epoch 18446744073709551615) than this one (epoch 3)";
    assert!(failure.starts_with(expected) && failure.contains("muster-noded trust-master KEY"), "{failure}");
    node.refuse("*", over(9));
    registry.local().reset();
    assert_eq!(registry.newer_epoch(&name("node1")), None);
    let greeted = within(registry.local().hello(true)).await;
    assert!(matches!(greeted, Err(CallError::Refused { newer_epoch: Some(9), .. })), "{greeted:?}");
    assert_eq!(registry.newer_epoch(&name("node1")), Some(9));
    assert!(registry.not_reached(&name("node1")).unwrap().contains("epoch 9"));
    let call = NodeCall::DiskRemove { disk: Uuid::nil().into() };
    let answer = within(registry.execute(&name("node1"), "17/1/1", 17, &call, None)).await;
    assert!(matches!(answer, CallAnswer::Failed(_)), "{answer:?}");
}

#[tokio::test]
async fn r3_a_node_with_another_protocol_has_failed_and_gets_no_calls() {
    for (protocols, found, advice) in [
        (Some(v1::ProtocolRange { oldest: 98, newest: 99 }), "protocol 98", "upgrade the master"),
        (Some(v1::ProtocolRange { oldest: 2, newest: 4 }), "protocol 4", "upgrade node1"),
        (None, "no protocol", "upgrade node1"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("node.sock");
        let node = TestNode::new();
        *node.protocols.lock().unwrap() = protocols;
        let _serving = node.serve(&socket);
        let registry = registry(&socket, Limits::default());
        let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
        let failure = answered(&report).failure.as_deref().unwrap();
        assert!(failure.contains(found) && failure.ends_with(advice), "{failure}");
        let call = NodeCall::DiskRemove { disk: Uuid::nil().into() };
        let answer = within(registry.execute(&name("node1"), "17/1/1", 17, &call, None)).await;
        assert!(matches!(answer, CallAnswer::Failed(_)), "{answer:?}");
        assert!(node.calls().iter().all(|call| call == "hello"), "{:?}", node.calls());
    }
}

#[tokio::test]
async fn a_refusal_of_this_masters_own_earlier_epoch_names_no_newer_master() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits::default());
    let own = 9;
    registry.set_office(Leadership { cluster: Some(Uuid::nil()), epoch: own, ..Leadership::default() });
    for (seen, expected) in [(own, None), (own - 1, None), (own + 1, Some(own + 1))] {
        node.refuse("*", over(seen));
        let answer = within(registry.local().hello(true)).await;
        assert_eq!(answer.unwrap_err().newer_epoch(), expected, "{seen}");
    }
}

#[tokio::test]
async fn a_node_whose_scripts_wait_for_newer_facts_gets_them_first() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.finish();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits { facts: Duration::from_secs(1), ..patient() });
    // What the node said it has.
    registry.set_facts(facts(5));
    within(registry.run_hooks(&name("node1"), &pre("1/pre/1"), None)).await;
    registry.set_facts(facts(6));
    registry.set_facts(facts(7));
    within(registry.run_hooks(&name("node1"), &pre("2/pre/1"), None)).await;
    within(registry.run_hooks(&name("node1"), &pre("3/pre/1"), None)).await;
    let expected = [
        "hello",
        "run_hooks 1/pre/1",
        "run_hooks 2/pre/1",
        "put_facts 7",
        "run_hooks 2/pre/1",
        "run_hooks 3/pre/1",
    ];
    assert_eq!(node.calls(), expected);
    // A node that does not take them in time runs its hooks all the same.
    node.hang("put_facts");
    registry.set_facts(facts(8));
    let report = within(registry.run_hooks(&name("node1"), &pre("4/pre/1"), None)).await;
    assert_eq!(answered(&report).failure, None);
    assert_eq!(node.calls()[6..], ["run_hooks 4/pre/1", "put_facts 8", "run_hooks 4/pre/1"]);
}

#[tokio::test]
async fn a_lost_connection_is_made_again_and_the_run_joined_by_its_call_id() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let proxy = Arc::new(Proxy::new(&through, &socket));
    let registry = registry(&through, patient());
    let told = Arc::new(Mutex::new(Vec::new()));
    let on_news: OnHookUpdate = {
        let (told, proxy) = (told.clone(), proxy.clone());
        Arc::new(move |news| {
            let HookUpdate::Ended(script) = news else { return };
            told.lock().unwrap().push(script.name.clone());
            if script.name == "10-a" {
                proxy.cut();
            }
        })
    };
    node.script("10-a", 1);
    let run =
        tokio::spawn(
            async move { registry.run_hooks(&name("node1"), &pre("17/pre/1"), Some(&on_news)).await },
        );
    node.called("run_hooks 17/pre/1", 2).await;
    node.script("20-b", 0);
    node.finish();
    let report = within(run).await.unwrap();
    let expected =
        [("10-a".to_owned(), ScriptOutcome::Failed { code: 1 }), ("20-b".to_owned(), ScriptOutcome::Passed)];
    assert_eq!(outcomes(answered(&report)), expected);
    assert_eq!(*told.lock().unwrap(), ["10-a", "20-b"]);
    assert_eq!(node.calls(), ["hello", "run_hooks 17/pre/1", "hello", "run_hooks 17/pre/1"]);
}

#[tokio::test]
async fn a_daemon_restarted_between_and_within_calls_is_no_lost_node() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let registry = registry(&socket, Limits::default());
    let serving = node.serve(&socket);
    node.finish();
    let first = within(registry.run_hooks(&name("node1"), &pre("1/pre/1"), None)).await;
    assert_eq!(answered(&first).failure, None);
    serving.stop().await;
    let serving = node.serve(&socket);
    let second = within(registry.run_hooks(&name("node1"), &pre("2/pre/1"), None)).await;
    assert_eq!(answered(&second).failure, None);

    node.hooks.send_replace(Vec::new());
    node.script("10-a", 0);
    let run = tokio::spawn(async move { registry.run_hooks(&name("node1"), &pre("3/pre/1"), None).await });
    node.called("run_hooks 3/pre/1", 1).await;
    serving.stop().await;
    // For a moment nobody listens: a refusal is not the end yet.
    std::fs::remove_file(&socket).unwrap();
    let _serving = node.serve(&socket);
    node.called("run_hooks 3/pre/1", 2).await;
    node.finish();
    let third = within(run).await.unwrap();
    assert_eq!(outcomes(answered(&third)), [("10-a".to_owned(), ScriptOutcome::Passed)]);
}

#[tokio::test]
async fn r3_scripts_reported_before_a_loss_are_kept() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.script("10-a", 7);
    let serving = node.serve(&socket);
    let registry = registry(&socket, short());
    let (heard, mut hearing) = tokio::sync::mpsc::unbounded_channel();
    let on_news: OnHookUpdate = Arc::new(move |news| {
        if let HookUpdate::Ended(script) = news {
            heard.send(script.name.clone()).unwrap();
        }
    });
    let run =
        tokio::spawn(
            async move { registry.run_hooks(&name("node1"), &pre("17/pre/1"), Some(&on_news)).await },
        );
    assert_eq!(within(hearing.recv()).await.as_deref(), Some("10-a"));
    serving.stop().await;
    let report = within(run).await.unwrap();
    let (reason, scripts) = not_reached(&report);
    assert_eq!(scripts, [("10-a".to_owned(), ScriptOutcome::Failed { code: 7 })]);
    assert!(reason.contains("lost") && reason.contains("reconnecting"), "{reason}");
}

#[tokio::test]
async fn a_run_that_the_node_lost_track_of_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.hook_event(Event::Lost(v1::RunLost {}));
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    assert_eq!(report.answer, NodeAnswer::Lost);
}

#[tokio::test]
async fn calls_report_progress_and_are_joined_after_a_loss() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let proxy = Arc::new(Proxy::new(&through, &socket));
    let registry = registry(&through, patient());
    let told = Arc::new(Mutex::new(Vec::new()));
    let on_progress: OnProgress = {
        let (told, proxy) = (told.clone(), proxy.clone());
        Arc::new(move |progress| {
            told.lock().unwrap().push(progress);
            if told.lock().unwrap().len() == 1 {
                proxy.cut();
            }
        })
    };
    let event = |event| v1::ExecuteEvent { event: Some(event) };
    let half = v1::Progress { text: "half".to_owned(), percent: Some(50), copy: None };
    node.execution.send_modify(|events| events.push(event(execute_event::Event::Progress(half))));
    let call = NodeCall::ExportPublish { export: Uuid::nil(), manifest: "{}".to_owned() };
    let run = tokio::spawn(async move {
        registry.execute(&name("node1"), "17/2/1", 17, &call, Some(&on_progress)).await
    });
    node.called("execute 17/2/1", 2).await;
    let copy = Uuid::from_u128(7);
    let ready = v1::MirrorStatus::Ready.into();
    let output = v1::Output {
        path: "/srv/x".to_owned(),
        ports: [(copy.to_string(), 40_000)].into(),
        mirrors: [(copy.to_string(), ready)].into(),
        ..v1::Output::default()
    };
    let done = v1::answer::Answer::Done(output);
    let answer = v1::Answer { answer: Some(done) };
    node.execution.send_modify(|events| events.push(event(execute_event::Event::Answer(answer))));
    let CallAnswer::Done(output) = within(run).await.unwrap() else { panic!("the call did not succeed") };
    assert_eq!(output.path.as_deref(), Some("/srv/x"));
    assert_eq!(output.ports, [(copy, 40_000)].into());
    assert_eq!(output.mirrors, [(copy, MirrorStatus::Ready)].into());
    let half = Progress { text: "half".to_owned(), percent: Some(50), copy: None };
    assert_eq!(*told.lock().unwrap(), [half.clone(), half]);
}

#[tokio::test]
async fn an_answer_of_unknown_outcome_is_a_failure() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    let lost = v1::Answer { answer: Some(v1::answer::Answer::Lost(v1::ExecuteGoing {})) };
    let event = v1::ExecuteEvent { event: Some(execute_event::Event::Answer(lost)) };
    node.execution.send_modify(|events| events.push(event));
    let call = NodeCall::DiskRemove { disk: Uuid::nil().into() };
    let answer = within(registry.execute(&name("node1"), "17/2/1", 17, &call, None)).await;
    assert!(
        matches!(&answer, CallAnswer::Failed(why) if why.contains("the outcome is unknown")),
        "{answer:?}"
    );
}

/// The library gives a connection up after about a thousand streams that were dropped before their end.
#[tokio::test]
async fn one_connection_carries_any_number_of_calls() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits::default());
    node.finish();
    for round in 0..8_000 {
        let report = within(registry.run_hooks(&name("node1"), &pre(&format!("{round}/pre/1")), None)).await;
        assert_eq!(outcomes(answered(&report)), Vec::new(), "round {round}");
    }
    let greetings = node.calls().iter().filter(|call| *call == "hello").count();
    assert_eq!(greetings, 1, "the connection was made anew");
}
