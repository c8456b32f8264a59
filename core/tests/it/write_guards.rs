//! Which mirrors get a write guard, and what a failover from an offline primary may conclude from one.

use muster_core::{
    calls::{Call, CallAnswer, MirrorCall, MirrorStatus, NodeCall, Output},
    engine::{Effect, Engine, Input, Now, Outcome, Submission},
    hooks::{HookResult, NodeAnswer, NodeReport},
    model::{Cluster, CopyState, Instance, Unconfirmed},
    names::InstanceName,
    ops::{InstanceFailover, InstanceShutdown, InstanceStart, MirrorsSync, Op, examples},
    params::Overrides,
    recovery::Guard,
};

use crate::undone::{outcome, run};

const MAY_BE_MISSING: &str = "writes may be missing";

fn name() -> InstanceName {
    InstanceName::parse("mail1").expect("it is a valid name")
}

fn mail(cluster: &mut Cluster) -> &mut Instance {
    cluster.instances.get_mut(&name()).expect("it is an example")
}

/// Returns three candidates, and mirrors without guards from the offline node2.
fn unguarded() -> Cluster {
    let mut cluster = examples::fenced("mail1");
    cluster.nodes.update(|node| node.master_candidate = true);
    cluster
}

fn engine(cluster: Cluster) -> Engine {
    Engine::new(cluster.master.clone(), Some(cluster))
}

fn failover() -> InstanceFailover {
    InstanceFailover { fenced: true, ..InstanceFailover::new(name()) }
}

fn shutdown() -> Op {
    InstanceShutdown { instance: name(), timeout_s: None, fenced: true, force: false }.into()
}

/// Answers as a secondary that has noticed nothing wrong.
fn vouch(call: &Call) -> CallAnswer {
    let replicas = match call {
        Call::Node(_, NodeCall::Mirror(MirrorCall::Served { copies, .. })) => copies.clone(),
        Call::Node(_, NodeCall::Mirror(MirrorCall::Revoke { copies, .. })) => {
            copies.iter().map(|(replica, _)| *replica).collect()
        }
        Call::Node(..) | Call::Master(_) => Vec::new(),
    };
    let mirrors = replicas.into_iter().map(|replica| (replica, MirrorStatus::Ready)).collect();
    CallAnswer::Done(Output { mirrors, ..Output::default() })
}

fn is_revoke(call: &Call) -> bool {
    matches!(call, Call::Node(_, NodeCall::Mirror(MirrorCall::Revoke { .. })))
}

fn log(engine: &Engine, id: u64) -> String {
    format!("{:?}", engine.job(id).expect("it was submitted").log)
}

#[track_caller]
fn assert_fails(engine: &Engine, id: u64, words: &str) {
    let Outcome::Error(error) = outcome(engine, id) else { panic!("{:?}", outcome(engine, id)) };
    assert!(error.message.contains(words), "{}", error.message);
    assert_eq!(engine.cluster().expect("there is one").instances[&name()].primary.as_str(), "node2");
}

#[test]
fn three_candidates_guard_a_mirror_unless_that_is_off_or_an_upgrade_is_under_way() {
    for (candidates, is_upgrading, be, is_guarded) in [
        (3, false, &[][..], true),
        (3, false, &[("on_failure", "restart")], true),
        (3, false, &[("write_guard", "no")], false),
        (3, false, &[("write_guard", "no"), ("on_failure", "recover")], true),
        (2, false, &[], false),
        (3, true, &[], false),
        (3, true, &[("on_failure", "recover")], true),
    ] {
        let mut cluster = Cluster { is_upgrading, ..unguarded() };
        cluster.nodes.update(|node| node.master_candidate = candidates == 3 || node.name.as_str() != "node3");
        cluster.defaults.be = Overrides::from_pairs(be.iter().copied()).unwrap();
        let guard = Guard::next(&cluster, &cluster.instances[&name()]);
        assert_eq!(guard.is_some(), is_guarded, "{candidates} {is_upgrading} {be:?}");
    }
}

#[test]
fn a_failover_proves_guarded_replicas_complete_and_does_not_warn() {
    let mut engine = engine(examples::guarded("mail1"));
    let calls = run(&mut engine, 1, failover().into(), vouch);
    assert_eq!(outcome(&engine, 1), &Outcome::Success);
    assert!(calls.iter().any(is_revoke) && !log(&engine, 1).contains(MAY_BE_MISSING));
}

#[test]
fn a_replica_that_lacks_its_guard_is_refused_also_after_a_shutdown() {
    let mut engine = engine(unguarded());
    run(&mut engine, 1, failover().into(), vouch);
    assert_fails(&engine, 1, "may be missing writes, because its mirror has no write guard yet");
    run(&mut engine, 2, shutdown(), vouch);
    run(&mut engine, 3, failover().into(), vouch);
    assert_fails(&engine, 3, "is stale");
    run(&mut engine, 4, InstanceFailover { ignore_consistency: true, ..failover() }.into(), vouch);
    assert_eq!(outcome(&engine, 4), &Outcome::Success);
}

#[test]
fn without_guards_a_failover_and_a_shutdown_say_that_writes_may_be_missing() {
    let mut turned_off = unguarded();
    mail(&mut turned_off).params.be = Overrides::from_pairs([("write_guard", "false")]).unwrap();
    for (cluster, why) in [
        (examples::fenced("mail1"), "fewer than three master candidates"),
        (turned_off, "write_guard is off"),
        (Cluster { is_upgrading: true, ..unguarded() }, "the upgrade of the cluster is not complete"),
    ] {
        for op in [failover().into(), shutdown()] {
            let mut engine = engine(cluster.clone());
            run(&mut engine, 1, op, vouch);
            assert_eq!(outcome(&engine, 1), &Outcome::Success);
            let log = log(&engine, 1);
            assert!(log.contains(MAY_BE_MISSING) && log.contains(why), "{log}");
        }
    }
}

#[test]
fn a_restored_configuration_proves_nothing_even_about_an_instance_that_it_lists_as_down() {
    for (mut cluster, up) in [(examples::guarded("mail1"), true), (examples::fenced("mail1"), false)] {
        mail(&mut cluster).up = up;
        cluster.unconfirmed = Unconfirmed::all(&cluster).into();
        let mut engine = engine(cluster);
        run(&mut engine, 1, failover().into(), vouch);
        assert_fails(&engine, 1, "the restored configuration has not been confirmed");
    }
}

#[test]
fn a_guest_that_a_failed_start_could_not_stop_may_have_written() {
    let mut cluster = unguarded();
    mail(&mut cluster).up = false;
    cluster.nodes.update(|node| node.offline = false);
    let mut engine = engine(cluster);
    run(&mut engine, 1, InstanceStart::new(name()).into(), |call| match call {
        Call::Node(_, NodeCall::GuestResume { .. } | NodeCall::GuestStop { .. }) => {
            CallAnswer::NotReached("no answer".to_owned())
        }
        Call::Node(..) | Call::Master(_) => vouch(call),
    });
    let mut cluster = engine.cluster().unwrap().clone();
    cluster.nodes.update(|node| node.offline = node.name.as_str() == "node2");
    let stored =
        muster_core::engine::Stored::new(Some(cluster.clone()), vec![engine.job(1).unwrap().clone()]);
    let (mut engine, _) = Engine::recover(cluster.master, stored, Now::default());
    run(&mut engine, 2, failover().into(), vouch);
    assert_fails(&engine, 2, "may be missing writes");
}

#[test]
fn a_guard_that_ends_while_the_primary_is_being_fenced_fails_the_failover() {
    let mut engine = engine(examples::guarded("mail1"));
    let submission = Submission::example(1, InstanceFailover::new(name()).into());
    let mut effects = engine.handle(submission.into(), Now::default()).effects;
    while let Some(effect) = effects.pop() {
        let input = if let Effect::RunHooks(call) = effect {
            let answer = NodeAnswer::Answered(HookResult::default());
            Input::HooksAnswered(call.id, NodeReport { node: call.node, answer, duration_ms: 1 })
        } else if let Effect::Execute { id, call } = effect {
            if call.text() == "fence node2" {
                // It releases the guards as a permit does, for which the node would have to be online.
                engine.handle(Input::CommitsLost, Now::default());
            }
            Input::CallAnswered(id, vouch(&call))
        } else {
            continue;
        };
        effects.extend(engine.handle(input, Now::default()).effects);
    }
    assert_fails(&engine, 1, "may be out of sync");
}

#[test]
fn a_resync_ends_the_record_of_a_guard_that_the_node_has_dropped_without_a_permit() {
    let mut cluster = examples::guarded("mail1");
    cluster.nodes.update(|node| node.offline = false);
    mail(&mut cluster).disks.iter_mut().for_each(|disk| disk.mirrors[0].state = CopyState::Stale);
    let mut engine = engine(cluster);
    run(&mut engine, 1, MirrorsSync { instance: name() }.into(), vouch);
    let instance = &engine.cluster().unwrap().instances[&name()];
    assert!(instance.replicas().all(|replica| instance.has_permit_for(replica)));
}
