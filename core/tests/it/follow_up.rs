//! Laws of jobs that a job asks for.

use muster_core::{
    engine::{Engine, ErrorKind, Input, Job, JobPhase, Now, Outcome, Submission},
    hooks::{self, HookPhase, HookResult, NodeAnswer, NodeReport},
    names::{InstanceName, NodeName},
    ops::{BalanceStep, ClusterBalance, ClusterVerify, FollowUp, InstanceFailover, Op, examples},
};

use crate::drive::{CallFault, Case, Drive, Faults, Interrupt, JOB, cases};

fn asking() -> Vec<Case> {
    let all = cases().into_iter();
    let asks = |case: &Case| {
        let drive = Drive::run(case, Faults::default());
        drive.job().prepared().is_some_and(|prepared| !prepared.plan.follow_ups.is_empty())
    };
    let asking: Vec<Case> = all.filter(asks).collect();
    assert!(asking.len() > 3, "only {} examples ask for jobs", asking.len());
    asking
}

fn outcome(job: &Job) -> &Outcome {
    let JobPhase::Done { outcome, .. } = &job.phase else { panic!("job {} is in {:?}", job.id(), job.phase) };
    outcome
}

#[test]
fn what_a_job_asks_for_can_be_done_and_is_known_by_both() {
    for case in asking() {
        let drive = Drive::run(&case, Faults { follow: true, ..Faults::default() });
        drive.assert_done();
        let wanted = &drive.prepared().plan.follow_ups;
        let parent = drive.job();
        assert_eq!(parent.children.len(), wanted.len(), "{}", case.name);
        for (id, FollowUp { op, after, stage, .. }) in parent.children.iter().zip(wanted) {
            let child = drive.engine.job(*id).expect("it was submitted");
            let submission = &child.submission;
            assert_eq!(outcome(child), &Outcome::Success, "{}: {op:?}", case.name);
            assert_eq!((&submission.op, submission.parent), (op, Some(JOB)));
            assert_eq!(
                (&submission.user, &submission.reason),
                (&parent.submission.user, &parent.submission.reason)
            );
            let depends: Vec<u64> = submission.depends.iter().map(|dependency| dependency.job).collect();
            let previous = stage.and_then(|stage| stage.checked_sub(1));
            let earlier = (0..wanted.len()).filter(|at| previous.is_some() && wanted[*at].stage == previous);
            assert_eq!(depends, Vec::from_iter(earlier.chain(*after).map(|index| parent.children[index])));
        }
    }
}

#[test]
fn jobs_are_asked_for_once_and_only_with_the_commit() {
    for case in asking() {
        for point in 0..20 {
            for interrupt in [Interrupt::Restart, Interrupt::Cancel, Interrupt::Kill, Interrupt::RestartOften]
            {
                let drive =
                    Drive::run(&case, Faults { interrupt: Some((point, interrupt)), ..Faults::default() });
                let expected = usize::from(drive.job().committed);
                assert_eq!(drive.asked.len(), expected, "{}: {interrupt:?} at {point}", case.name);
            }
        }
        let drive = Drive::run(&case, Faults { dry_run: true, ..Faults::default() });
        assert_eq!(drive.asked.is_empty(), !drive.prepared().plan.awaits_follow_ups, "{}", case.name);
        let mut asked = drive.asked.iter().flat_map(|asked| &asked.operations);
        assert!(asked.all(|job| job.dry_run), "{}: a dry run", case.name);
    }
}

#[test]
fn a_job_whose_forerunner_failed_is_refused() {
    let is_ordered = |case: &Case| {
        let drive = Drive::run(case, Faults::default());
        drive.prepared().plan.follow_ups.iter().any(|job| job.after.is_some())
    };
    let case = asking().into_iter().find(is_ordered).expect("an evacuation of a primary is an example");
    let fails = Faults { calls: [("0".to_owned(), CallFault::FailBefore)].into(), ..Faults::default() };
    let drive = Drive::run(&case, Faults { follow: true, ..fails });
    assert_eq!(drive.outcome(), &Outcome::Success, "what was asked for is asked for");
    let kinds: Vec<ErrorKind> = drive
        .job()
        .children
        .iter()
        .map(|id| match outcome(drive.engine.job(*id).expect("it was submitted")) {
            Outcome::Error(error) => error.kind,
            other @ (Outcome::Success | Outcome::Canceled) => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(kinds, [ErrorKind::Failed, ErrorKind::Refused]);
}

#[test]
fn a_workflow_ends_after_its_children_and_as_they_do_at_every_interruption() {
    let mut workflows = asking();
    workflows.retain(|case| Drive::run(case, Faults::default()).prepared().plan.awaits_follow_ups);
    assert!(workflows.len() >= 3);
    for case in workflows {
        for interrupt in [Interrupt::Restart, Interrupt::CancelAndRestart, Interrupt::Kill] {
            let faults =
                |point| Faults { follow: true, interrupt: Some((point, interrupt)), ..Faults::default() };
            let drives = (0..).map(|point| Drive::run(&case, faults(point))).take_while(|it| it.interrupted);
            let mut stopped = 0;
            for drive in drives.filter(|drive| drive.job().committed) {
                let children = || drive.job().children.iter().map(|id| drive.engine.job(*id).unwrap());
                assert!(children().all(|child| child.ended_ms <= drive.job().ended_ms), "{}", case.name);
                let is_complete = children().all(|child| *outcome(child) == Outcome::Success);
                let expected = if is_complete { Outcome::Success } else { Outcome::Canceled };
                assert_eq!(drive.outcome(), &expected, "{}: {interrupt:?}", case.name);
                stopped += usize::from(!is_complete);
            }
            assert_eq!(stopped == 0, interrupt == Interrupt::Restart, "{}: {interrupt:?}", case.name);
        }
    }
}

#[test]
fn a_plan_too_long_for_one_commit_continues_in_a_child_that_one_cancel_reaches() {
    let case = cases().into_iter().find(|case| matches!(case.op, Op::ClusterBalance(_))).unwrap();
    let step = |batch: u32| {
        let [from, to] =
            [batch, batch + 1].map(|turn| NodeName::parse(&format!("node{}", 2 + turn % 2)).unwrap());
        BalanceStep {
            instance: InstanceName::parse("mail1").unwrap(),
            from_primary: from.clone(),
            from_secondary: Some(to.clone()),
            primary: to,
            secondary: Some(from),
            batch,
        }
    };
    let mut drive = Drive::new(&case, Faults { follow: true, ..Faults::default() });
    drive.submit(JOB, ClusterBalance { steps: (0..1_005).map(step).collect() }.into(), case.context.clone());
    let rest =
        |drive: &Drive| drive.engine.job(*drive.job().children.last()?).map(|job| job.children.clone());
    while rest(&drive).is_none_or(|children| children.is_empty()) {
        assert!(drive.perform_one(), "the rest never starts: {:?}", drive.job().phase.outcome());
    }
    let (own, rest) = (drive.job().children.clone(), rest(&drive).unwrap());
    assert_eq!((own.len(), rest.len()), (1_000, 6));
    drive.handle(Input::Cancel(JOB));
    drive.finish();
    let all_end =
        |ids: &[u64], wanted| ids.iter().all(|id| *outcome(drive.engine.job(*id).unwrap()) == wanted);
    assert!(all_end(&own[..999], Outcome::Success));
    assert!(all_end(&rest, Outcome::Canceled) && all_end(&[own[999], JOB], Outcome::Canceled));
}

/// A verification in version 2 whose only post script, on node2, ends in this way; and the nodes that heard of its failure.
fn verified(outcome: hooks::ScriptOutcome) -> (Job, Vec<String>) {
    let mut told = Vec::new();
    let now = Now { wall_ms: 1_900_000_000_000, mono_ms: 0 };
    let mut cluster = examples::cluster();
    cluster.hooks.version = hooks::HooksVersion::V2;
    let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
    let submission = Submission::example(1, Op::ClusterVerify(ClusterVerify {}));
    let mut effects = engine.handle(Input::Submit(Box::new(submission)), now).effects;
    while let Some(effect) = effects.pop() {
        let muster_core::engine::Effect::RunHooks(call) = effect else { continue };
        let is_failed = call.phase == HookPhase::Failed && call.prefix == "cluster-verify";
        told.extend(is_failed.then(|| call.node.to_string()));
        let is_it = !is_failed && call.prefix == "cluster-verify" && call.node.as_str() == "node2";
        let script = hooks::ScriptResult {
            name: "10-disks".to_owned(),
            outcome: outcome.clone(),
            duration_ms: 1,
            stdout: hooks::Captured::default(),
            stderr: hooks::Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        };
        let result =
            HookResult { scripts: is_it.then_some(script).into_iter().collect(), ..HookResult::default() };
        let report = NodeReport { node: call.node, answer: NodeAnswer::Answered(result), duration_ms: 1 };
        effects.extend(engine.handle(Input::HooksAnswered(call.id, report), now).effects);
    }
    (engine.job(1).expect("it was submitted").clone(), told)
}

#[test]
fn r7_post_scripts_are_a_part_of_a_verification() {
    let (good, told) = verified(hooks::ScriptOutcome::Passed);
    assert_eq!(told, [""; 0]);
    assert_eq!(outcome(&good), &Outcome::Success);
    assert_eq!(
        (good.pre.len(), good.post.len()),
        (1, 3),
        "all nodes are told; before, only the master's global scripts run"
    );
    let (bad, told) = verified(hooks::ScriptOutcome::Failed { code: 3 });
    let Outcome::Error(error) = outcome(&bad).clone() else { panic!("a script failed") };
    assert_eq!(told, ["node1"], "nobody was asked before: the master is told of the failure");
    assert_eq!(
        (error.kind, error.message.as_str()),
        (ErrorKind::Failed, "site-specific checks failed on node2")
    );
    let [objection] = &error.objections[..] else { panic!("{:?}", error.objections) };
    assert_eq!(objection.script.as_ref().map(|script| script.name.as_str()), Some("10-disks"));
}

#[test]
fn a_disk_that_is_there_is_not_made_anew() {
    let case =
        cases().into_iter().find(|case| matches!(case.op, Op::DisksRecreate(_))).expect("it has examples");
    let Op::DisksRecreate(op) = &case.op else { unreachable!("just found") };
    // Another operation's case of the same cluster: nothing is lost.
    let failover = InstanceFailover {
        instance: op.instance.clone(),
        node: None,
        ignore_consistency: false,
        fenced: false,
        shutdown_timeout_s: None,
        placement: Default::default(),
        recover_generation: None,
    };
    let whole = Case { op: Op::InstanceFailover(failover), ..case.clone() };
    let mut drive = Drive::new(&whole, Faults::default());
    drive.submit(JOB, case.op.clone(), case.context.clone());
    drive.finish();
    let Outcome::Error(error) = drive.outcome() else { panic!("the files are there") };
    assert!(error.message.contains("is still there"), "{}", error.message);
    drive.assert_unchanged();
}
