//! What a job's undo could not do is made good before another job builds on it.

use muster_core::{
    calls::{Call, CallAnswer, MigrationCall, MirrorCall, MirrorStatus, NodeCall, Output},
    engine::{Effect, Engine, Input, JobPhase, Now, Outcome, Stored, Submission},
    hooks::{HookResult, NodeAnswer, NodeReport},
    names::InstanceName,
    ops::{InstanceFailover, InstanceMigrate, InstanceStart, Op, examples},
};

/// Runs an operation to its end; hooks allow all, `answer` answers the calls. Returns the calls in order.
pub(crate) fn run(engine: &mut Engine, id: u64, op: Op, answer: impl Fn(&Call) -> CallAnswer) -> Vec<Call> {
    let submission = Submission::example(id, op);
    let mut calls = Vec::new();
    let mut effects = engine.handle(Input::Submit(Box::new(submission)), Now::default()).effects;
    while !effects.is_empty() {
        let input = match effects.remove(0) {
            Effect::RunHooks(call) => {
                let answer = NodeAnswer::Answered(HookResult::default());
                Input::HooksAnswered(call.id, NodeReport { node: call.node, answer, duration_ms: 1 })
            }
            Effect::Execute { id, call } | Effect::ExecuteAfter { id, call, .. } => {
                calls.push(call.clone());
                Input::CallAnswered(id, answer(&call))
            }
            Effect::RunEffectHooks { call, .. } => call.without_scripts(),
            Effect::Admit { .. }
            | Effect::EndJob { .. }
            | Effect::Redeliver { .. }
            | Effect::StopCall { .. }
            | Effect::GrantPermits { .. }
            | Effect::RunAllocator(_) => continue,
        };
        effects.extend(engine.handle(input, Now::default()).effects);
    }
    calls
}

pub(crate) fn outcome(engine: &Engine, id: u64) -> &Outcome {
    let JobPhase::Done { outcome, .. } = &engine.job(id).expect("the job was submitted").phase else {
        panic!("job {id} is not over")
    };
    outcome
}

fn done() -> CallAnswer {
    CallAnswer::Done(Output::default())
}

fn silent() -> CallAnswer {
    CallAnswer::NotReached("connection refused".to_owned())
}

#[test]
fn a_start_first_stops_the_guest_where_an_undo_left_it() {
    let cluster = examples::cluster();
    let instance = InstanceName::parse("mail1").unwrap();
    let mail1 = &cluster.instances[&instance];
    let (old, new) = (mail1.primary.clone(), mail1.secondaries()[0].clone());
    let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
    // The new primary dies while it starts the guest: neither the start's end nor its undo is known.
    let failover = InstanceFailover {
        instance: instance.clone(),
        node: None,
        ignore_consistency: true,
        fenced: false,
        shutdown_timeout_s: None,
        placement: Default::default(),
        recover_generation: None,
    };
    let is_check = |call: &Call| matches!(call, Call::Node(_, NodeCall::DiskPresent { .. }));
    let new_is_silent =
        |call: &Call| if call.node() == Some(&new) && !is_check(call) { silent() } else { done() };
    run(&mut engine, 1, Op::InstanceFailover(failover), new_is_silent);
    assert!(matches!(outcome(&engine, 1), Outcome::Error(_)));
    assert!(engine.job(1).unwrap().failed_undos.iter().all(|undo| !undo.repaired));

    let start = || Op::InstanceStart(InstanceStart::new(instance.clone()));
    let is_start =
        |call: &Call| matches!(call, Call::Node(node, NodeCall::GuestStart { .. }) if *node == old);
    let calls = run(&mut engine, 2, start(), new_is_silent);
    assert!(!calls.iter().any(is_start), "it may still run on {new}: {calls:?}");
    assert!(matches!(outcome(&engine, 2), Outcome::Error(_)));

    // The same after a restart of the master: the records say it.
    let jobs = engine.jobs().cloned().collect();
    let (mut engine, _) =
        Engine::recover(old.clone(), Stored::new(engine.cluster().cloned(), jobs), Now::default());
    let calls = run(&mut engine, 3, start(), |_| done());
    let stop = calls
        .iter()
        .position(|call| matches!(call, Call::Node(node, NodeCall::GuestStop { .. }) if *node == new));
    assert!(stop.is_some() && stop < calls.iter().position(is_start), "{calls:?}");
    assert_eq!(*outcome(&engine, 3), Outcome::Success);
    let left = engine.job(1).unwrap().failed_undos.iter().filter(|undo| !undo.repaired).count();
    assert_eq!(left, 0, "the start on {old} has made good the undo that was held back, too");

    let calls = run(&mut engine, 4, start(), |_| done());
    assert_eq!(calls.len(), 1, "nothing is left to make good: {calls:?}");
}

#[test]
fn the_error_of_a_failed_migration_quotes_its_receiver() {
    let cluster = examples::in_sync("mail1");
    let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
    let instance = InstanceName::parse("mail1").unwrap();
    let migrate = InstanceMigrate {
        instance,
        node: None,
        ignore_cpu_mismatch: false,
        allow_failover: false,
        placement: Default::default(),
        copy_disks: false,
        pool: None,
    };
    let answer = |call: &Call| {
        if let Call::Node(_, NodeCall::Migration(MigrationCall::Finish { .. })) = call {
            return CallAnswer::Failed("broken pipe".to_owned());
        }
        let mut output = Output::default();
        if let Call::Node(_, NodeCall::GuestStop { .. }) = call {
            output.warnings.push("the receiving QEMU said: no".to_owned());
        }
        if let Call::Node(_, NodeCall::Mirror(MirrorCall::Check { copies, .. })) = call {
            output.mirrors = copies.iter().map(|copy| (*copy, MirrorStatus::Ready)).collect();
        }
        CallAnswer::Done(output)
    };
    run(&mut engine, 1, Op::InstanceMigrate(migrate), answer);
    let Outcome::Error(error) = outcome(&engine, 1) else { panic!("the migration succeeded") };
    assert!(error.message.ends_with("broken pipe; the receiving QEMU said: no"), "{}", error.message);
}
