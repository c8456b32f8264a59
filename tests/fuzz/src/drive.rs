//! Takes a job through the engine to its end, and its record through the store.

use std::collections::VecDeque;

use muster_core::{
    calls::{Call, CallAnswer, Output},
    edit::ConfigPart,
    engine::{Admitted, Effect, Engine, Input, Job, Now, Submission},
    hooks::{HookResult, NodeAnswer, NodeReport},
    model::Cluster,
    ops::SubmitContext,
};
use muster_master::store::{Records, cluster_from, decode, encode, records_of};
use uuid::Uuid;

/// More effects than any job leads to.
const EFFECTS_MAX: usize = 10_000;

/// What nodes say to the job: that all is done.
pub(crate) trait Nodes {
    fn execute(&mut self, _call: &Call) -> CallAnswer {
        CallAnswer::Done(Output::default())
    }

    fn run_hooks(&mut self) -> HookResult {
        HookResult::default()
    }
}

pub(crate) fn drive(cluster: &Cluster, submission: Submission, nodes: &mut impl Nodes) {
    // An example with a cluster of its own makes a new one.
    let present = submission.context.new_cluster.is_none().then(|| cluster.clone());
    let mut engine = Engine::new(cluster.master.clone(), present);
    let (mut now, mut next_job) = (Now { wall_ms: 1_900_000_000_000, mono_ms: 0 }, submission.id);
    let mut inputs = VecDeque::from([Input::Submit(Box::new(submission))]);
    for _ in 0..EFFECTS_MAX {
        let Some(input) = inputs.pop_front() else { return check_records(&engine) };
        now = Now { wall_ms: now.wall_ms + 1, mono_ms: now.mono_ms + 1 };
        let output = engine.handle(input, now);
        for asked in output.follow_ups {
            let (id, parent) = (asked.job, engine.job(asked.job).expect("it asks").submission.clone());
            let draw = || {
                next_job += 1;
                let seed = Uuid::from_u128(u128::from(next_job) << 64);
                let context = SubmitContext { seed, new_cluster: None, ..parent.context.clone() };
                (next_job, Uuid::from_u128(next_job.into()), context)
            };
            // Their commit is one with the job's.
            inputs.push_front(Input::FollowUps(id, asked.submissions(&parent, draw)));
        }
        inputs.extend(output.effects.into_iter().filter_map(|effect| answer(effect, nodes)));
    }
    panic!("the job does not end");
}

fn answer(effect: Effect, nodes: &mut impl Nodes) -> Option<Input> {
    match effect {
        Effect::RunHooks(call) => {
            let answer = NodeAnswer::Answered(nodes.run_hooks());
            Some(Input::HooksAnswered(call.id, NodeReport { node: call.node, answer, duration_ms: 1 }))
        }
        Effect::Execute { id, call }
        | Effect::ExecuteAfter { id, call, .. }
        | Effect::StopCall { id, call } => Some(Input::CallAnswered(id, nodes.execute(&call))),
        Effect::Admit { job, op, .. } => Some(Input::Admitted(job, Ok(Admitted::as_is(*op)))),
        Effect::RunEffectHooks { call, .. } => Some(call.without_scripts()),
        Effect::RunAllocator(call) => Some(Input::AllocatorAnswered(call.id, Ok(call.question.candidates))),
        Effect::EndJob { .. } | Effect::Redeliver { .. } | Effect::GrantPermits { .. } => None,
    }
}

/// What a restarted master could not read, or would read otherwise, must never be written.
fn check_records(engine: &Engine) {
    for job in engine.jobs() {
        let read: Job = decode("job", &encode(job)).expect("a job's record can be read");
        assert_eq!(*job, read, "a job's record is the job");
    }
    if let Some(cluster) = engine.cluster() {
        let written = records_of(Some(cluster), [&ConfigPart::All]);
        let records: Records = written.puts.into_iter().collect();
        let read = cluster_from(&records).expect("the configuration's records can be read");
        assert_eq!(Some(cluster), read.as_ref(), "the records are the configuration");
    }
}
