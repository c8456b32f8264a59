//! Another master goes on with what an earlier one began.

use muster_core::{
    calls::CallAnswer,
    engine::{
        Effect, Engine, ErrorKind, HooksCall, Input, Job, Now, Outcome, Stage, Status, Stored, Submission,
    },
    hooks::{HookResult, NodeAnswer, NodeReport, NotReached},
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{InstanceRemove, InstanceStart, MasterFailover, NodeModify, NodeRemove, Op, examples},
};

fn node(name: &str) -> NodeName {
    NodeName::parse(name).expect("tests use good names")
}

/// Three master candidates, and no copies on node3.
fn candidates() -> Cluster {
    let mut cluster = examples::node3_empty();
    cluster.nodes.update(|node| node.master_candidate = true);
    cluster
}

fn failover(id: u64, to: &str) -> Submission {
    Submission::example(id, Op::MasterFailover(MasterFailover { new_master: node(to) }))
}

fn modify(name: &str) -> NodeModify {
    NodeModify {
        name: node(name),
        offline: None,
        drained: None,
        master_candidate: None,
        primary_ip: None,
        secondary_ip: None,
    }
}

struct Master {
    engine: Engine,
    effects: Vec<Effect>,
}

impl Master {
    fn new(cluster: Cluster) -> Master {
        Master { engine: Engine::new(cluster.master.clone(), Some(cluster)), effects: Vec::new() }
    }

    fn handle(&mut self, input: Input) {
        self.effects.extend(self.engine.handle(input, Now::default()).effects);
    }

    /// All scripts that are going allow what is asked.
    fn scripts_pass(&mut self) {
        while let Some(at) = self.effects.iter().position(|effect| matches!(effect, Effect::RunHooks(_))) {
            let Effect::RunHooks(call) = self.effects.remove(at) else { unreachable!() };
            let answer = NodeAnswer::Answered(HookResult::default());
            let report = NodeReport { node: call.node.clone(), answer, duration_ms: 1 };
            self.handle(Input::HooksAnswered(call.id, report));
        }
    }

    /// This master is gone, and a node is elected.
    fn succeeded_by(&self, name: &str) -> Master {
        let jobs: Vec<Job> = self.engine.jobs().cloned().collect();
        let cluster = self.engine.cluster().cloned();
        let (engine, output) = Engine::recover(node(name), Stored::new(cluster, jobs), Now::default());
        Master { engine, effects: output.effects }
    }

    fn status(&self, job: u64) -> Status {
        self.engine.job(job).expect("it was submitted").status(false)
    }

    /// Kind and message of a job's error.
    fn error(&self, job: u64) -> (ErrorKind, &str) {
        match self.engine.job(job).expect("it was submitted").phase.outcome() {
            Some(Outcome::Error(error)) => (error.kind, &error.message),
            other => panic!("job {job}: {other:?}"),
        }
    }
}

#[test]
fn a_failover_waits_for_nobody_and_nobody_waits_for_it() {
    let mut master = Master::new(candidates());
    master.handle(NodeRemove { name: node("node3") }.submitted(1));
    master.handle(failover(2, "node2").into());
    master.handle(NodeModify { drained: Some(true), ..modify("node2") }.submitted(3));
    assert!((1..=3).all(|job| master.status(job) == Status::Running));
}

#[test]
fn a_failover_that_leaves_the_old_master_in_place_has_failed() {
    let mut master = Master::new(candidates());
    master.handle(failover(1, "node2").into());
    master.scripts_pass();
    assert!(matches!(master.engine.job(1).unwrap().stage(), Some(Stage::Step { .. })));
    assert!(master.engine.cancel_refused(1).is_some(), "it may have happened");
    for elected in ["node1", "node3"] {
        let after = master.succeeded_by(elected);
        assert_eq!(after.engine.cluster().unwrap().master, node(elected));
        let message = format!("could not make node2 the master: {elected} was elected");
        assert_eq!(after.error(1), (ErrorKind::Failed, message.as_str()));
    }
}

#[test]
fn of_two_failovers_at_once_one_succeeds() {
    let mut master = Master::new(candidates());
    master.handle(failover(1, "node2").into());
    master.handle(failover(2, "node3").into());
    master.scripts_pass();
    let after = master.succeeded_by("node3");
    assert_eq!(after.error(1).1, "could not make node2 the master: node3 was elected");
    assert_eq!(after.status(2), Status::Running, "it is asked whether it is done");
}

#[test]
fn no_job_takes_the_new_master_away() {
    // At its step when the master changed.
    let mut master = Master::new(candidates());
    master.handle(NodeModify { master_candidate: Some(false), ..modify("node2") }.submitted(1));
    master.handle(NodeRemove { name: node("node3") }.submitted(2));
    master.scripts_pass();
    let after = master.succeeded_by("node2");
    assert_eq!(after.error(1).1, "node node2 has become the master, so it remains a master candidate");
    assert_eq!(after.status(2), Status::Running);
    assert!(master.succeeded_by("node3").error(2).1.contains("node3 has become the master"));
}

trait Submitted {
    fn submitted(self, id: u64) -> Input;
}

impl<O: Into<Op>> Submitted for O {
    fn submitted(self, id: u64) -> Input {
        Submission::example(id, self.into()).into()
    }
}

/// A node's call among those that are going.
fn call_on<'a>(master: &'a Master, name: &str) -> Option<&'a HooksCall> {
    let calls = master
        .effects
        .iter()
        .filter_map(|effect| if let Effect::RunHooks(call) = effect { Some(&**call) } else { None });
    calls.into_iter().find(|call| call.node == node(name))
}

/// The removal of an instance asks the master alone.
fn removal() -> Master {
    let mut master = Master::new(candidates());
    let instance = InstanceName::parse("web1").expect("tests use good names");
    master.handle(InstanceRemove { instance, shutdown_timeout_s: None }.submitted(1));
    assert!(call_on(&master, "node1").is_some() && call_on(&master, "node2").is_none());
    master
}

#[test]
fn m9_the_new_masters_node_is_asked_in_place_of_the_old_ones() {
    let mut after = removal().succeeded_by("node2");
    assert!(call_on(&after, "node1").is_none(), "it is gone, and was asked as the master alone");
    let call = call_on(&after, "node2").expect("the guard is asked");
    assert_eq!(call.prefix, "instance-remove");
    assert_eq!(call.env, call_on(&removal(), "node1").expect("it was asked").env, "R8");
    after.scripts_pass();
    assert!(matches!(after.engine.job(1).unwrap().stage(), Some(Stage::Step { .. })));
}

#[test]
fn m9_r5_a_job_fails_where_the_new_masters_own_node_is_silent() {
    let mut after = removal().succeeded_by("node2");
    let id = call_on(&after, "node2").expect("the guard is asked").id;
    let why = NotReached::new("connection refused".to_owned());
    let answer = NodeAnswer::NotReached { why, partial: HookResult::default() };
    after.handle(Input::HooksAnswered(id, NodeReport { node: node("node2"), answer, duration_ms: 1 }));
    let (kind, message) = after.error(1);
    assert_eq!(kind, ErrorKind::Failed);
    assert!(message.starts_with("could not run the hooks on the master's node: node node2"), "{message}");
}

#[test]
fn m9_a_node_that_was_asked_before_runs_the_global_directory_after_that() {
    let mut master = Master::new(examples::cluster());
    let instance = InstanceName::parse("db1").expect("tests use good names");
    master.handle(InstanceStart::new(instance).submitted(1));
    assert!(call_on(&master, "node3").expect("it has the copy").global.is_none());
    let mut after = master.succeeded_by("node3");
    // What they were asked before, so that they join the run or repeat its answer.
    for name in ["node1", "node3"] {
        assert_eq!(call_on(&after, name), call_on(&master, name), "{name}");
    }
    let id = call_on(&after, "node3").expect("it is asked").id;
    let answer = NodeAnswer::Answered(HookResult::default());
    after.effects.clear();
    after.handle(Input::HooksAnswered(id, NodeReport { node: node("node3"), answer, duration_ms: 1 }));
    let next = call_on(&after, "node3").expect("it is the master");
    assert!(next.global.is_some() && next.prefix.is_empty() && next.id != id);
}

#[test]
fn before_its_steps_a_job_against_the_new_master_is_refused() {
    let mut master = Master::new(candidates());
    master.handle(NodeRemove { name: node("node3") }.submitted(1));
    master.handle(failover(2, "node2").into());
    let after = master.succeeded_by("node3");
    assert_eq!(after.error(1).0, ErrorKind::Refused);
    assert!(after.error(1).1.contains("node node3 is the master"), "{}", after.error(1).1);
    assert_eq!(after.error(2).1, "node node3 has become the master in the meantime");
}

#[test]
fn what_a_former_master_was_asked_ends_with_the_job_also_where_it_is_the_master_again() {
    let mut second = removal().succeeded_by("node2");
    second.scripts_pass();
    // node1 was not asked again, and still runs the guard of its first time.
    let mut third = second.succeeded_by("node1");
    let is_call = |effect: &Effect| matches!(effect, Effect::Execute { .. });
    while let Some(at) = third.effects.iter().position(is_call) {
        let Effect::Execute { id, .. } = third.effects.remove(at) else { unreachable!() };
        third.handle(Input::CallAnswered(id, CallAnswer::Failed("no".to_owned())));
    }
    let is_ended = |effect: &Effect| matches!(effect, Effect::EndJob { job: 1, nodes, .. } if nodes.contains(&node("node1")));
    assert!(third.effects.iter().any(is_ended), "{:?}", third.effects);
}
