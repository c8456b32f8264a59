//! Registries, calls and results that the tests share.

use std::{future::Future, path::Path, sync::Arc, time::Duration};

use muster_core::{
    engine::{Job, JobPhase, Outcome, Submission},
    hooks::{Env, HookPhase, HookPolicy, HookResult, NodeAnswer, NodeReport, ScriptOutcome},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{ClusterDestroy, Op, examples},
};
use muster_proto::{transport::Keepalive, v1};
use uuid::Uuid;

use super::super::{Leadership, Limits, NodeRegistry, RunHooks, Settings};
use crate::driver::view::View;

/// No wait of a test takes longer; a test that gets here has failed.
const TEST_LIMIT: Duration = Duration::from_secs(30);
pub(super) const CLUSTER: &str = "00000000-0000-0000-0000-0000000000c1";
/// The master candidate that these registries are of.
pub(super) const MASTER: Uuid = Uuid::from_u128(0xaa);

pub(super) fn name(text: &str) -> NodeName {
    NodeName::parse(text).unwrap()
}

pub(super) async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_LIMIT, work).await.expect("the test's limit has passed")
}

/// Short limits, so that silence is found out quickly; long enough for one that answers on a busy machine.
pub(super) fn short() -> Limits {
    Limits {
        connect: Duration::from_millis(1500),
        hello: Duration::from_secs(3),
        probe: Duration::from_millis(1500),
        again: Duration::from_millis(1500),
        recent: Duration::from_secs(60),
        fresh: Duration::ZERO,
        keepalive: Keepalive { interval: Duration::from_millis(100), limit: Duration::from_millis(1500) },
        reconnect: Duration::from_secs(2),
        scripts: Duration::from_secs(60),
        answer_bytes_per_s: Limits::default().answer_bytes_per_s,
        facts: Duration::from_millis(300),
        unary: Duration::from_secs(2),
        end_job: Duration::from_secs(10),
        outage: Duration::from_millis(300),
        watch_pause: (Duration::from_millis(50), Duration::from_millis(200)),
    }
}

/// The real limits where all goes well, so that a busy machine fails no test; only pauses are short.
pub(super) fn patient() -> Limits {
    let watch_pause = (Duration::from_millis(50), Duration::from_millis(200));
    Limits { fresh: Duration::ZERO, watch_pause, ..Limits::default() }
}

/// Two jobs, one of them at its end, and two instances.
fn view() -> View {
    let example = examples::cluster();
    let instances = example.instances.values().zip([(101, 3), (102, 0)]);
    let instances = instances.map(|(instance, (uuid, generation))| {
        (instance.name.clone(), Instance { uuid: Uuid::from_u128(uuid), generation, ..instance.clone() })
    });
    let cluster = Cluster { instances: instances.collect(), ..example.clone() };
    let destroy = Op::ClusterDestroy(ClusterDestroy { name: cluster.name.clone() });
    let mut jobs = [17, 18].map(|id| Job::new(Submission::example(id, destroy.clone())));
    jobs[1].phase = JobPhase::Ending {
        outcome: Outcome::Canceled,
        prepared: None,
        policy: HookPolicy::default(),
        env: Env::new(),
        files: Default::default(),
        failed_on: Vec::new(),
    };
    View::new(Some(cluster), jobs, &[])
}

/// A registry on `node1`.
pub(super) fn registry(socket: &Path, limits: Limits) -> NodeRegistry {
    let registry = NodeRegistry::new(Settings {
        local: name("node1"),
        local_socket: socket.to_owned(),
        local_hook_roots: Vec::new(),
        limits,
        level: Default::default(),
        view: Arc::new(view()),
        host_told: Arc::new(|_, _| {}),
    });
    registry.set_office(Leadership {
        cluster: Some(CLUSTER.parse().unwrap()),
        epoch: 3,
        serial: 7,
        master: MASTER,
    });
    registry
}

pub(super) fn pre(call_id: &str) -> RunHooks {
    RunHooks {
        call_id: call_id.to_owned(),
        job: 17,
        phase: HookPhase::Pre,
        prefix: "node-add".to_owned(),
        env: Env::new().set("CLUSTER", "dev"),
        policy: HookPolicy::default(),
        probe: false,
        global: None,
        files: Default::default(),
    }
}

pub(super) fn facts(serial: u64) -> v1::Facts {
    v1::Facts { serial, ..v1::Facts::default() }
}

/// The result of a node that answered.
pub(super) fn answered(report: &NodeReport) -> &HookResult {
    match &report.answer {
        NodeAnswer::Answered(result) => result,
        other @ (NodeAnswer::NotReached { .. } | NodeAnswer::Lost) => panic!("not answered: {other:?}"),
    }
}

/// The reason and the scripts of a node that was not reached.
pub(super) fn not_reached(report: &NodeReport) -> (&str, Vec<(String, ScriptOutcome)>) {
    match &report.answer {
        NodeAnswer::NotReached { why, partial } => (&why.reason, outcomes(partial)),
        other @ (NodeAnswer::Answered(_) | NodeAnswer::Lost) => panic!("reached: {other:?}"),
    }
}

pub(super) fn outcomes(result: &HookResult) -> Vec<(String, ScriptOutcome)> {
    result.scripts.iter().map(|script| (script.name.clone(), script.outcome.clone())).collect()
}
