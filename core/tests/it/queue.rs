//! Jobs that wait for jobs, priorities, the pause, and jobs that would wait for ever.

use std::collections::BTreeSet;

use muster_core::{
    engine::{
        CallId, Dependency, ENDING_MAX, Effect, Ending, Engine, ErrorKind, Input, JobPhase, Now, Outcome,
        Priority, QUEUED_MAX, Status, Stored, Submission, WaitReason,
    },
    hooks::{HookResult, NodeAnswer, NodeReport},
    model::Instance,
    names::{InstanceName, NodeName},
    ops::{InstanceModify, MirrorsSettle, NodeModify, Op, examples},
    params::ParamChange,
};

fn node(name: &str) -> NodeName {
    NodeName::parse(name).expect("tests use good names")
}

/// A job that changes the memory of db1, and has hooks.
fn modify(id: u64) -> Submission {
    let instance = InstanceName::parse("db1").expect("it is a good name");
    let be = ParamChange::parse(&format!("maxmem={}", 100 + id)).expect("it is a valid size");
    let op = InstanceModify { be, ..InstanceModify::new(instance) };
    Submission::example(id, Op::InstanceModify(op))
}

/// A job without steps or hooks of its own: it is over as soon as its global scripts have passed.
fn drain(id: u64, name: &str) -> Submission {
    let marks = NodeModify {
        name: node(name),
        offline: None,
        drained: Some(true),
        master_candidate: None,
        primary_ip: None,
        secondary_ip: None,
    };
    Submission::example(id, Op::NodeModify(marks))
}

fn after(job: u64, endings: &[Ending], submission: Submission) -> Submission {
    let dependency = Dependency { job, endings: endings.iter().copied().collect() };
    Submission { depends: vec![dependency], ..submission }
}

struct Queue {
    engine: Engine,
    effects: Vec<Effect>,
}

impl Queue {
    fn new() -> Self {
        let cluster = examples::cluster();
        Queue { engine: Engine::new(cluster.master.clone(), Some(cluster)), effects: Vec::new() }
    }

    fn handle(&mut self, input: Input) {
        for effect in self.engine.handle(input, Now::default()).effects {
            if let Effect::RunEffectHooks { call, .. } = effect {
                self.handle(call.without_scripts());
            } else {
                self.effects.push(effect);
            }
        }
    }

    fn submit(&mut self, submission: Submission) {
        self.handle(Input::Submit(Box::new(submission)));
    }

    /// Lets all scripts of a job pass, in both phases.
    fn pass(&mut self, job: u64) {
        self.pass_calls(|id| id.job == job);
    }

    fn pass_calls(&mut self, wanted: impl Fn(&CallId) -> bool) {
        while let Some(at) =
            self.effects.iter().position(|e| matches!(e, Effect::RunHooks(c) if wanted(&c.id)))
        {
            let Effect::RunHooks(call) = self.effects.remove(at) else { unreachable!() };
            let answer = NodeAnswer::Answered(HookResult::default());
            let report = NodeReport { node: call.node.clone(), answer, duration_ms: 1 };
            self.handle(Input::HooksAnswered(call.id, report));
        }
    }

    fn status(&self, job: u64) -> Status {
        let waits = self.engine.wait_reason(job).is_some_and(|reason| reason.blocks());
        self.engine.job(job).expect("it was submitted").status(waits)
    }
}

#[test]
fn a_job_starts_when_the_one_it_depends_on_is_over_as_wanted() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    queue.submit(after(1, &[Ending::Success], drain(2, "node2")));
    queue.submit(after(2, &[Ending::Success], drain(3, "node3")));
    assert_eq!(
        (queue.status(1), queue.status(2), queue.status(3)),
        (Status::Running, Status::Waiting, Status::Waiting)
    );
    let Some(WaitReason::Job(dependency)) = queue.engine.wait_reason(2) else { panic!("it waits for a job") };
    assert_eq!(dependency.job, 1);
    assert!(!queue.engine.locks().knows(2), "it holds nobody up while it waits for a job");
    queue.pass(1);
    queue.pass(2);
    queue.pass(3);
    assert_eq!((queue.status(2), queue.status(3)), (Status::Success, Status::Success));
}

#[test]
fn a_job_whose_dependency_ends_otherwise_ends_too() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    queue.submit(after(1, &[Ending::Success], drain(2, "node2")));
    queue.submit(after(1, &[Ending::Error, Ending::Canceled], drain(3, "node3")));
    queue.submit(after(3, &[Ending::Error], drain(4, "node3")));
    queue.handle(Input::Kill(1));
    for job in 2..=4 {
        queue.pass(job);
    }
    assert_eq!(
        (queue.status(1), queue.status(2), queue.status(3)),
        (Status::Canceled, Status::Canceled, Status::Success)
    );
    let JobPhase::Done { outcome: Outcome::Error(error), .. } = &queue.engine.job(4).unwrap().phase else {
        panic!("{:?}", queue.engine.job(4))
    };
    assert_eq!(error.kind, ErrorKind::Refused);
    assert_eq!(
        error.message,
        "job 3, which this job depends on, finished with status success (required: error)"
    );
}

/// If `global-pre.d` could deny this operation, a replica that misses writes would stay marked as consistent.
#[test]
fn what_is_so_already_is_recorded_without_asking() {
    let mut queue = Queue::new();
    let instance = InstanceName::parse("mail1").unwrap();
    queue.submit(Submission::example(1, Op::MirrorsSettle(MirrorsSettle { instance, wait: false })));
    assert!(queue.engine.job(1).unwrap().committed, "{:?}", queue.engine.job(1));
    queue.pass(1);
    assert_eq!(queue.status(1), Status::Success);
}

#[test]
fn ends_that_nobody_waits_for_hold_up_no_job() {
    let mut queue = Queue::new();
    queue.engine.set_paused(true);
    for id in 1..=200 {
        queue.submit(modify(id));
        queue.handle(Input::Cancel(id));
    }
    queue.engine.set_paused(false);
    queue.submit(modify(201));
    assert_eq!(queue.status(201), Status::Running, "no end of a job that never began was told");
}

#[test]
fn a_chain_as_long_as_the_queue_ends_at_once() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    for id in 2..=9_000 {
        queue.submit(after(id - 1, &[Ending::Success], drain(id, "node2")));
    }
    queue.handle(Input::Cancel(1));
    queue.pass(1);
    assert!((1..=9_000).all(|id| queue.status(id) == Status::Canceled));
}

#[test]
fn a_restart_keeps_who_waits_for_whom_and_who_goes_first() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    queue.submit(modify(2));
    queue.submit(Submission { priority: Priority::HIGH, ..modify(3) });
    queue.submit(after(3, &[Ending::Success], drain(4, "node2")));
    let jobs = queue.engine.jobs().cloned().collect();
    let cluster = queue.engine.cluster().cloned();
    let (engine, output) = Engine::recover(node("node1"), Stored::new(cluster, jobs), Now::default());
    let mut queue = Queue { engine, effects: output.effects };
    queue.pass(1);
    assert_eq!((queue.status(3), queue.status(2)), (Status::Running, Status::Waiting));
    queue.pass(3);
    queue.pass(4);
    assert_eq!((queue.status(4), queue.status(2)), (Status::Success, Status::Running));
}

#[test]
fn a_paused_queue_starts_nothing_and_lets_go_on_what_runs() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    queue.engine.set_paused(true);
    queue.submit(drain(2, "node2"));
    assert_eq!(queue.engine.wait_reason(2), Some(WaitReason::Paused));
    queue.pass(1);
    assert_eq!((queue.status(1), queue.status(2)), (Status::Success, Status::Waiting));
    queue.engine.set_paused(false);
    queue.handle(Input::Retry);
    queue.pass(2);
    assert_eq!(queue.status(2), Status::Success);
}

/// Jobs on twelve instances of node2 and one of node3.
fn two_nodes() -> Queue {
    let mut cluster = examples::cluster();
    let known = cluster.instances.values().next().expect("the example has instances").clone();
    for number in 1..=13 {
        let name = InstanceName::parse(&format!("i{number}")).expect("tests use good names");
        let primary = node(if number == 13 { "node3" } else { "node2" });
        cluster.instances.insert(name.clone(), Instance { name, primary, ..known.clone() });
    }
    let mut queue = Queue { engine: Engine::new(cluster.master.clone(), Some(cluster)), effects: Vec::new() };
    for id in 1..=13 {
        let instance = InstanceName::parse(&format!("i{id}")).expect("tests use good names");
        let be = ParamChange::parse("maxmem=100").expect("it is a valid size");
        let op = InstanceModify { be, ..InstanceModify::new(instance) };
        queue.submit(Submission::example(id, Op::InstanceModify(op)));
    }
    queue
}

#[test]
fn a_node_that_never_answers_holds_up_only_jobs_on_its_own_instances() {
    let mut queue = two_nodes();
    assert_eq!((queue.status(10), queue.status(13)), (Status::Running, Status::Running));
    assert_eq!(queue.engine.wait_reason(11), Some(WaitReason::Node(node("node2"))));
    // What helps needs no place among those that are held up.
    queue.submit(drain(14, "node2"));
    assert_eq!(queue.status(14), Status::Running);
    // Nor does a restart change who waits for what.
    let jobs = queue.engine.jobs().cloned().collect();
    let cluster = queue.engine.cluster().cloned();
    let (engine, output) = Engine::recover(node("node1"), Stored::new(cluster, jobs), Now::default());
    let mut queue = Queue { engine, effects: output.effects };
    assert_eq!(queue.engine.wait_reason(12), Some(WaitReason::Node(node("node2"))));
    queue.pass(1);
    assert_eq!(queue.status(11), Status::Running);
    assert_eq!(queue.engine.wait_reason(12), Some(WaitReason::Node(node("node2"))));
}

#[test]
fn a_job_behind_too_many_end_hooks_says_so() {
    let mut queue = Queue::new();
    let last = u64::try_from(ENDING_MAX).unwrap() + 1;
    for id in 1..=last {
        queue.submit(modify(id));
        queue.pass_calls(|id| !id.tells_of_end());
    }
    assert_eq!(
        (queue.status(last), queue.engine.wait_reason(last)),
        (Status::Queued, Some(WaitReason::EndHooks))
    );
    queue.pass(1);
    assert_eq!(queue.status(last), Status::Running);
}

#[test]
fn a_full_queue_has_room_for_admins() {
    let mut queue = Queue::new();
    queue.engine.set_paused(true);
    for id in 1..=u64::try_from(QUEUED_MAX).unwrap() {
        assert!(queue.engine.admit(false).is_ok());
        queue.submit(drain(id, "node2"));
    }
    assert!(queue.engine.admit(false).is_err() && queue.engine.admit(true).is_ok());
}

#[test]
fn a_way_back_to_the_asking_job_is_found() {
    let mut queue = Queue::new();
    let followed = BTreeSet::new();
    queue.submit(modify(1));
    let locks = modify(9).locks();
    let waits = queue.engine.would_wait_for(Priority::default(), &locks, &[]);
    assert_eq!(
        queue.engine.way(&waits, 1, &followed),
        Some(vec![1]),
        "a script of 1 asks for the same instance"
    );
    queue.submit(modify(2));
    queue.submit(after(2, &[Ending::Success], drain(3, "node2")));
    assert_eq!(queue.engine.way(&queue.engine.waits_for(3), 1, &followed), Some(vec![2, 1]));
    let free = queue.engine.would_wait_for(Priority::default(), &drain(9, "node3").locks(), &[]);
    assert_eq!(queue.engine.way(&free, 1, &followed), None);
    // By a script: 1 waits for nothing, but its script follows 7, which does not exist any more, and 5 follows 3.
    let followed = BTreeSet::from([(2, 5), (1, 7)]);
    assert_eq!(queue.engine.way(&[3], 5, &followed), Some(vec![3, 2, 5]));
}

#[test]
fn what_is_not_over_or_left_something_is_not_archived() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    assert!(queue.engine.forget(1).unwrap_err().contains("has not finished"));
    assert!(queue.engine.forget(7).unwrap_err().contains("there is no job 7"));
    assert!(queue.engine.put_away(1).is_none());
    queue.pass(1);
    assert!(queue.engine.forget(1).unwrap_err().contains("still being updated"));
    let (job, brief) = queue.engine.put_away(1).unwrap();
    assert_eq!((job.id(), &*brief), (1, &job.brief()));
    assert!(queue.engine.job(1).is_none() && queue.engine.knows(1));
    assert_eq!(queue.engine.forget(1).unwrap().id, 1);
    assert!(!queue.engine.knows(1));
}

#[test]
fn a_job_that_was_put_away_is_still_over_for_others() {
    let mut queue = Queue::new();
    queue.submit(modify(1));
    queue.pass(1);
    queue.engine.put_away(1).unwrap();
    let over = Some("job 1 has already finished".to_owned());
    assert_eq!((queue.engine.cancel_refused(1), queue.engine.kill_refused(1)), (over.clone(), over));
    queue.submit(after(1, &[Ending::Success], modify(2)));
    assert!(queue.engine.job(2).unwrap().started_ms.is_some());
    queue.submit(after(1, &[Ending::Error], modify(3)));
    assert_eq!(queue.engine.job(3).unwrap().ending(), Some(Ending::Error));
}

#[test]
fn priorities_have_bounds() {
    assert_eq!(Priority::try_from(-20).unwrap(), Priority::FIRST);
    for wrong in [-21, 20, 1000] {
        let text = Priority::try_from(wrong).unwrap_err().to_string();
        assert_eq!(text, format!("priority {wrong} is not between -20 (first) and 19 (last)"));
    }
}
