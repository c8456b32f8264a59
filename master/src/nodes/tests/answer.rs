//! Nodes that say more than a healthy one.

use muster_core::calls::NodeCall;
use muster_proto::v1::{self, execute_event, run_hooks_event::Event};
use uuid::Uuid;

use super::{
    super::{Limits, NodeRegistry},
    background::{cluster, member, push, state_becomes},
    fixture::{answered, name, patient, pre, registry, within},
    server::TestNode,
    tls::{new_ca, tls_node},
};

/// Reading what one node said kept a processor of the master busy.
#[tokio::test]
async fn what_a_node_says_beyond_a_bound_is_read_slowly() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    // Greetings are within the bound, and the rest of a long answer would be read after minutes.
    let slow = registry(&socket, Limits { answer_bytes_per_s: 256, ..patient() });
    let usual = registry(&socket, patient());
    let long = "x".repeat(64 * 1024);

    node.script(&long, 0);
    node.finish();
    let hooks = async |registry: &NodeRegistry| {
        answered(&registry.run_hooks(&name("node1"), &pre("17/pre/1"), None).await);
    };
    is_later(hooks(&slow), async || hooks(&usual).await).await;

    let done = v1::answer::Answer::Done(v1::Output::default());
    let answer = execute_event::Event::Answer(v1::Answer { answer: Some(done) });
    let progress =
        execute_event::Event::Progress(v1::Progress { text: long.clone(), percent: None, copy: None });
    for event in [progress, answer] {
        node.execution.send_modify(|events| events.push(v1::ExecuteEvent { event: Some(event) }));
    }
    let execute = async |registry: &NodeRegistry| {
        registry
            .execute(&name("node1"), "17/2/1", 17, &NodeCall::DiskRemove { disk: Uuid::nil().into() }, None)
            .await;
    };
    is_later(execute(&slow), async || execute(&usual).await).await;

    push(&node, "first");
    let local = member(&tls_node(&new_ca(), 1).await, "node1");
    for registry in [&slow, &usual] {
        registry.update(&cluster(8, vec![local.clone()]));
        state_becomes(registry, "node1", "first").await;
    }
    for version in [&long, "last"] {
        push(&node, version);
        state_becomes(&usual, "node1", version).await;
    }
    assert_eq!(slow.state(&name("node1")).unwrap().0.version, "first");
}

#[tokio::test]
async fn a_new_connection_brings_no_new_burst() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    // A burst has room for one answer, which names the script twice, and not for two.
    let slow = registry(&socket, Limits { answer_bytes_per_s: 16 * 1024, ..patient() });
    let usual = registry(&socket, patient());
    node.script(&"x".repeat(110 * 1024), 0);
    node.finish();
    let hooks = async |registry: &NodeRegistry| {
        registry.local().reset();
        answered(&registry.run_hooks(&name("node1"), &pre("17/pre/1"), None).await);
    };
    within(hooks(&slow)).await;
    is_later(hooks(&slow), async || hooks(&usual).await).await;
}

/// Whether one thing goes on while another one is done some times.
async fn is_later(slow: impl Future<Output = ()>, usual: impl AsyncFn()) {
    let several = async {
        for _ in 0..3 {
            usual().await;
        }
    };
    tokio::select! {
        biased;
        () = slow => panic!("it was read as fast as ever"),
        () = within(several) => {}
    }
}

/// Each guest of which nothing was said took two bytes on the way and eighty in the master's memory, once for each list of nodes.
#[tokio::test]
async fn a_state_with_more_guests_than_a_node_can_have_is_not_kept() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    let many = v1::NodeState { guests: vec![v1::GuestState::default(); 40_000], ..v1::NodeState::default() };
    let long = v1::NodeState { version: "x".repeat(5 << 20), ..v1::NodeState::default() };
    for (state, expected) in
        [(many, "exceeds the limit of 30000 list items"), (long, "decoded message length too large")]
    {
        node.pushed.send_replace(state);
        let error = within(registry.refresh_live(&[name("node1")])).await.remove(&name("node1")).unwrap();
        let error = error.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(registry.state(&name("node1")).is_none());
    }
}

/// Each of its answers was followed by another call.
#[tokio::test]
async fn a_node_that_always_wants_facts_has_failed() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    node.hook_event(Event::FactsWanted(v1::FactsWanted {}));
    let registry = registry(&socket, patient());
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    let failure = answered(&report).failure.as_deref().unwrap();
    assert!(failure.contains("requested facts that it has already received"), "{failure}");
}
