//! The master dies at every point and goes on from its records: the end is the same.

use muster_core::{
    engine::{Engine, ErrorKind, Input, JobPhase, Now, Outcome, Stage, Stored, Submission},
    hooks::HookPhase,
    names::InstanceName,
    ops::{InstanceStart, Op, StepKind, examples},
};

use crate::drive::{CallFault, Drive, Faults, Interrupt, cases};

#[test]
fn a_restart_at_every_point_gives_the_same_end() {
    let mut restarts = 0;
    for case in cases() {
        let plain = Drive::run(&case, Faults::default());
        for point in 0.. {
            let faults = Faults { interrupt: Some((point, Interrupt::Restart)), ..Faults::default() };
            let drive = Drive::run(&case, faults);
            if !drive.interrupted {
                break;
            }
            restarts += 1;
            drive.assert_done();
            assert_eq!(drive.engine.cluster(), plain.engine.cluster(), "{} point {point}", case.name);
            assert_eq!(drive.world, plain.world, "{} point {point}", case.name);
            for phase in [HookPhase::Pre, HookPhase::Post] {
                let ran = |drive: &Drive| drive.hook_runs.iter().filter(|call| call.phase == phase).count();
                assert_eq!(ran(&drive), ran(&plain), "{} point {point}: no script ran twice", case.name);
            }
        }
    }
    assert!(restarts > 200, "only {restarts} restarts");
}

#[test]
fn a_job_that_had_not_begun_ends_when_no_master_ran_for_too_long() {
    let cluster = examples::cluster();
    let limit_ms = cluster.resume_limit_ms;
    assert!(limit_ms > 0, "there is a limit by default");
    let instance = InstanceName::parse("db1").unwrap();
    let op = Op::InstanceStart(InstanceStart::new(instance));
    let now = |wall_ms| Now { wall_ms, mono_ms: 5 };
    let mut before = Engine::new(cluster.master.clone(), Some(cluster.clone()));
    // The second waits for the first.
    for id in [1, 2] {
        before.handle(Input::Submit(Box::new(Submission::example(id, op.clone()))), now(1));
    }
    let job = before.job(2).unwrap().clone();
    assert!(matches!(job.phase, JobPhase::Waiting), "{:?}", job.phase);

    // By when the last master was alive, and when the next one starts.
    let ends = |alive_ms: u64, start_ms: u64| {
        let (local, cluster) = (cluster.master.clone(), Some(cluster.clone()));
        let (engine, _) = Engine::recover(
            local,
            Stored { alive_ms, ..Stored::new(cluster, vec![job.clone()]) },
            now(start_ms),
        );
        let job = engine.job(2).unwrap();
        let Some(Outcome::Error(error)) = job.phase.outcome() else {
            assert_eq!(job.stage(), Some(&Stage::PreHooks));
            return false;
        };
        assert_eq!(error.kind, ErrorKind::Interrupted);
        assert!(error.message.starts_with("there was no master for 1 h, "), "{}", error.message);
        true
    };
    let taken_ms = job.submission.context.now_ms;
    // Days after the job came, but the master ran until a moment ago.
    let later_ms = taken_ms + 3 * 86_400_000;
    assert!(!ends(later_ms - 1_000, later_ms));
    assert!(!ends(later_ms - limit_ms, later_ms));
    assert!(ends(later_ms - limit_ms - 1, later_ms));
    // A note that is older than the job: whoever took the job was alive then.
    assert!(!ends(0, taken_ms + limit_ms));
    assert!(ends(0, taken_ms + limit_ms + 1));
}

mod long {
    use super::*;

    #[test]
    fn a_job_interrupted_too_often_in_one_place_is_undone_or_carried_on() {
        let (mut given_up, mut carried_on) = (0, 0);
        for case in cases() {
            for point in 0.. {
                let interrupt = Some((point, Interrupt::RestartOften));
                let drive = Drive::run(&case, Faults { interrupt, ..Faults::default() });
                if !drive.interrupted {
                    break;
                }
                match drive.outcome() {
                    Outcome::Success => {
                        drive.assert_done();
                        carried_on += 1;
                    }
                    Outcome::Error(error) => {
                        assert_eq!(error.kind, ErrorKind::Interrupted, "{} point {point}", case.name);
                        drive.assert_unchanged();
                        given_up += 1;
                    }
                    Outcome::Canceled => panic!("{} point {point}: nobody canceled", case.name),
                }
            }
        }
        assert!(given_up > 100 && carried_on > 20, "{given_up} given up, {carried_on} carried on");
    }

    #[test]
    fn m9_after_a_change_of_master_at_every_point_each_job_ends_as_it_would() {
        let (mut done, mut refused) = (0, 0);
        for case in cases() {
            let nodes = case.cluster.iter().flat_map(|cluster| cluster.nodes.values());
            let others = nodes.filter(|node| node.name != case.local && !node.offline);
            for elected in others.map(|node| &node.name) {
                for point in 0.. {
                    let interrupt = Some((point, Interrupt::Elect));
                    let drive = Drive::elect(&case, elected, Faults { interrupt, ..Faults::default() });
                    if !drive.interrupted {
                        break;
                    }
                    let place = format!("{} point {point}: {elected} is elected", case.name);
                    match drive.outcome() {
                        Outcome::Success => {
                            drive.check_world();
                            done += 1;
                        }
                        // It would have taken the new master away, or was a failover itself.
                        Outcome::Error(error) => {
                            assert!(error.message.contains(elected.as_str()), "{place}: {}", error.message);
                            assert!(!drive.job().committed, "{place}");
                            refused += 1;
                        }
                        Outcome::Canceled => panic!("{place}: nobody canceled"),
                    }
                    // Whoever is the master when the pre phase ends was heard as such (hook rule R5).
                    let Some(master) = drive.asked_as_master() else { continue };
                    let heard = drive.hook_runs.iter().any(|call| {
                        call.node == master && call.phase == HookPhase::Pre && call.global.is_some()
                    });
                    assert!(heard || !case.op.asks_global_scripts(), "{place}: {master} was not asked");
                }
            }
        }
        assert!(done > 200 && refused > 5, "{done} done, {refused} refused");
    }

    #[test]
    fn a_restart_while_a_failed_job_is_undone_gives_the_same_end() {
        for case in cases() {
            let plan = Drive::run(&case, Faults::default()).prepared().plan.clone();
            let Some(last) =
                plan.steps.iter().rposition(|step| matches!(step.kind, StepKind::Undoable { .. }))
            else {
                continue;
            };
            let calls = [(last.to_string(), CallFault::FailAfter)];
            for point in 0.. {
                let interrupt = Some((point, Interrupt::Restart));
                let drive =
                    Drive::run(&case, Faults { calls: calls.clone().into(), interrupt, ..Faults::default() });
                if !drive.interrupted {
                    break;
                }
                assert!(matches!(drive.outcome(), Outcome::Error(_)), "{} point {point}", case.name);
                drive.assert_unchanged();
            }
        }
    }
}
