//! Nodes that do not answer: refused, silent, frozen. Each costs its limit and no more.

use std::{net::TcpStream, sync::Arc, time::Duration};

use muster_core::{
    calls::{CallAnswer, NodeCall},
    hooks::ScriptOutcome,
};
use muster_proto::transport::Keepalive;
use rustix::net::{AddressFamily, SocketType, bind, getsockname, listen, socket};
use uuid::Uuid;

use crate::driver::hook_progress::HookUpdate;

use super::{
    super::{CallError, Limits, OnHookUpdate},
    fixture::{answered, name, not_reached, outcomes, patient, pre, registry, short, within},
    proxy::Proxy,
    server::TestNode,
    tls::master_tls,
};
use muster_proto::v1::Trust;

#[tokio::test]
async fn r3_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let registry = registry(&path, Limits::default());
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), None)).await;
    let (reason, scripts) = not_reached(&report);
    assert!(reason.contains("connection refused"), "{reason}");
    assert_eq!(scripts, []);
    let call = NodeCall::DiskRemove { disk: Uuid::nil().into() };
    let answer = within(registry.execute(&name("node1"), "17/1/1", 17, &call, None)).await;
    assert!(matches!(&answer, CallAnswer::NotReached(why) if why.contains("refused")), "{answer:?}");
    assert!(registry.not_reached(&name("node1")).unwrap().contains("connection refused"));

    let stranger = registry.run_hooks(&name("node9"), &pre("17/pre/1"), None).await;
    assert_eq!(not_reached(&stranger).0, "node9 is offline or not a node of the cluster");
}

#[tokio::test]
async fn r3_accepted_but_silent_with_the_real_limit() {
    let folder = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = registry(&folder.path().join("none"), Limits::default());
    registry.set_trust(vec![master_tls()], Trust::default());
    let address = listener.local_addr().unwrap();
    let client = registry.provisional(name("node2"), address, Uuid::from_u128(2), &[]);
    // Two callers wait one limit together, not one after the other.
    let (run, probe) = (pre("17/pre/1"), pre("17/pre/2"));
    let (one, two) =
        within(async { tokio::join!(client.run_hooks(&run, None), client.run_hooks(&probe, None)) }).await;
    for report in [&one, &two] {
        let (reason, _) = not_reached(report);
        assert!(reason.contains("no answer within"), "{reason}");
    }
    listener.set_nonblocking(true).unwrap();
    // Each caller on its own would have made as many again. How many there is time for depends on how busy the machine is.
    let connections = std::iter::from_fn(|| listener.accept().ok()).count();
    assert!((1..=2).contains(&connections), "{connections} connections");
}

#[tokio::test]
async fn r3_full_backlog() {
    let folder = tempfile::tempdir().unwrap();
    let listener = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    bind(&listener, &std::net::SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    listen(&listener, 0).unwrap();
    let address: std::net::SocketAddr = getsockname(&listener).unwrap().try_into().unwrap();
    // Filled until the kernel takes no more.
    let mut fill = Vec::new();
    while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(200)) {
        fill.push(stream);
    }
    let registry = registry(&folder.path().join("none"), short());
    registry.set_trust(vec![master_tls()], Trust::default());
    let client = registry.provisional(name("node2"), address, Uuid::from_u128(2), &[]);
    let report = within(client.run_hooks(&pre("17/pre/1"), None)).await;
    let (reason, _) = not_reached(&report);
    assert!(reason.contains("no answer within"), "{reason}");
}

#[tokio::test]
async fn r3_frozen_in_the_middle_of_a_script_is_given_up_with_the_real_limits() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    node.script("10-a", 9);
    let _serving = node.serve(&socket);
    let proxy = Arc::new(Proxy::new(&through, &socket));
    let registry = registry(&through, Limits::default());
    let on_news: OnHookUpdate = {
        let proxy = proxy.clone();
        Arc::new(move |news| {
            if let HookUpdate::Ended(_) = news {
                proxy.freeze();
            }
        })
    };
    let report = within(registry.run_hooks(&name("node1"), &pre("17/pre/1"), Some(&on_news))).await;
    let (reason, scripts) = not_reached(&report);
    let (lost, again) = reason.split_once("; reconnecting: ").unwrap();
    assert!(lost.ends_with("no answer to pings for 3 s"), "{reason}");
    // Several limits end the attempt, and any of them may be the first.
    assert!(again.contains("no answer within"), "{reason}");
    assert_eq!(scripts, [("10-a".to_owned(), ScriptOutcome::Failed { code: 9 })]);
    // Not before the node itself would take such a silence for a freeze.
    assert!(report.duration_ms > 7_000, "{report:?}");
}

#[tokio::test]
async fn a_quiet_script_is_waited_for_while_pings_are_answered() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let proxy = Proxy::new(&through, &socket);
    let keepalive = Keepalive { interval: Duration::from_millis(100), limit: Duration::from_secs(1) };
    let registry = registry(&through, Limits { keepalive, ..patient() });
    let run = tokio::spawn(async move { registry.run_hooks(&name("node1"), &pre("17/pre/1"), None).await });
    node.called("run_hooks 17/pre/1", 1).await;
    // Pings and answers: about 2 s of quiet, with a limit of 1 s.
    proxy.forwarded(40).await;
    node.script("10-a", 0);
    node.finish();
    let report = within(run).await.unwrap();
    assert_eq!(outcomes(answered(&report)), [("10-a".to_owned(), ScriptOutcome::Passed)]);
    assert_eq!(node.calls(), ["hello", "run_hooks 17/pre/1"]);
}

#[tokio::test]
async fn an_idle_connection_that_froze_costs_a_ping_and_a_reconnect() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    node.finish();
    let _serving = node.serve(&socket);
    let proxy = Proxy::new(&through, &socket);
    let registry = registry(&through, short());
    within(registry.run_hooks(&name("node1"), &pre("1/pre/1"), None)).await;
    proxy.freeze();
    let report = within(registry.run_hooks(&name("node1"), &pre("2/pre/1"), None)).await;
    let (reason, _) = not_reached(&report);
    assert_eq!(reason, "no answer to a ping within 1.5 s; reconnecting: no answer within 1.5 s");
    // Silent before: only a probe is waited for.
    let mut again = pre("2/pre/2");
    again.probe = true;
    let report = within(registry.run_hooks(&name("node1"), &again, None)).await;
    let (reason, _) = not_reached(&report);
    assert_eq!(reason, "no answer within 1.5 s");
    assert_eq!(node.calls(), ["hello", "run_hooks 1/pre/1"]);
}

#[tokio::test]
async fn the_state_of_a_node_that_was_given_up_is_waited_for_briefly() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, through) = (folder.path().join("node.sock"), folder.path().join("proxy.sock"));
    let node = TestNode::new();
    node.finish();
    let _serving = node.serve(&socket);
    let proxy = Proxy::new(&through, &socket);
    let (connect, again) = (Limits::default().connect, Duration::from_millis(500));
    let registry = registry(&through, Limits { connect, again, ..short() });
    within(registry.run_hooks(&name("node1"), &pre("1/pre/1"), None)).await;
    proxy.freeze();
    let report = within(registry.run_hooks(&name("node1"), &pre("2/pre/1"), None)).await;
    assert!(not_reached(&report).0.contains("no answer"), "{report:?}");
    let live = within(registry.refresh_live(&[name("node1")])).await;
    let silent = CallError::NotReached("no answer within 500 ms".to_owned());
    assert_eq!(live[&name("node1")].as_ref().unwrap_err(), &silent);
}

#[tokio::test]
async fn a_node_found_silent_is_waited_for_again_once_a_probe_answers() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.finish();
    let registry = registry(&socket, patient());
    let mut run = pre("1/pre/1");
    let silent = within(registry.run_hooks(&name("node1"), &run, None)).await;
    assert!(not_reached(&silent).0.contains("the socket does not exist"), "{silent:?}");
    let _serving = node.serve(&socket);
    run.probe = true;
    let report = within(registry.run_hooks(&name("node1"), &run, None)).await;
    assert_eq!(answered(&report).failure, None);
}

#[tokio::test]
async fn a_greeting_without_answer_has_a_limit() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.hang("hello");
    let _serving = node.serve(&socket);
    let registry = registry(&socket, short());
    let error = within(registry.local().hello(false)).await.unwrap_err();
    assert_eq!(error, CallError::NotReached("no answer to the handshake within 3 s".to_owned()));
}

#[tokio::test]
async fn the_end_of_a_job_has_a_limit_of_its_own() {
    let Limits { unary, end_job, .. } = Limits::default();
    assert!(unary > Duration::from_secs(12), "a node may take 12 s");
    assert!(unary < end_job && end_job <= Duration::from_secs(20));

    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    node.hang("end_job");
    let _serving = node.serve(&socket);
    let registry = registry(&socket, Limits { end_job: Duration::from_millis(500), ..patient() });
    let error = within(registry.end_job(&name("node1"), 4, &[])).await.unwrap_err();
    assert_eq!(error, CallError::NotReached("the job's runs did not terminate within 500 ms".to_owned()));
}
