//! Jobs that no client has submitted do nothing before they are admitted.

use muster_core::{
    engine::{Admitted, Effect, Engine, Input, MASTER_USER, Now, Output, Priority, Stored, Submission},
    names::InstanceName,
    ops::{InstanceStart, Op, Refusal, SubmitContext, examples},
};

use crate::drive::{Drive, Faults, cases};

fn start() -> Op {
    InstanceStart::new(InstanceName::parse("web1").expect("it is a valid name")).into()
}

fn child(id: u64) -> Submission {
    let context = SubmitContext { awaits_admission: true, ..examples::context() };
    Submission { context, parent: Some(1), ..Submission::example(id, start()) }
}

/// Lists the jobs whose admission begins, and whether each is urgent.
fn asked(output: &Output) -> Vec<(u64, bool)> {
    let of = |it: &Effect| {
        if let Effect::Admit { job, is_urgent, .. } = it { Some((*job, *is_urgent)) } else { None }
    };
    output.effects.iter().filter_map(of).collect()
}

#[test]
fn every_child_job_awaits_its_admission() {
    let mut count = 0;
    for case in cases() {
        let drive = Drive::run(&case, Faults::default());
        for asked in drive.asked.clone() {
            let children =
                asked.submissions(&drive.job().submission, || (9, Default::default(), examples::context()));
            assert!(children.iter().all(|it| it.context.awaits_admission), "{}", case.name);
            count += children.len();
        }
    }
    assert!(count > 10, "only {count} children");
}

#[test]
fn siblings_are_admitted_in_order_and_delay_no_repair() {
    let (cluster, now) = (examples::cluster(), Now::default());
    let mut engine = Engine::new(cluster.master.clone(), Some(cluster.clone()));
    let mut handle = |input| asked(&engine.handle(input, now));
    assert_eq!(Vec::from_iter((2..=6).flat_map(|id| handle(child(id).into()))), [(2, false)]);
    let repair =
        Submission { parent: None, user: MASTER_USER.to_owned(), priority: Priority::FIRST, ..child(7) };
    assert_eq!(handle(repair.into()), [(7, true)]);
    handle(Input::Cancel(2));
    handle(Input::Cancel(3));
    assert_eq!(handle(Input::Admitted(2, Ok(Admitted::as_is(start())))), [(4, false)]);
    assert_eq!(handle(Input::Admitted(4, Err(Refusal::other("no QEMU".to_owned())))), [(5, false)]);
    assert_eq!(engine.job(4).unwrap().brief().error.unwrap().message, "no QEMU");
    assert_eq!(engine.locks().holders().count(), 0);

    let stored = Stored::new(Some(cluster.clone()), engine.jobs().cloned().collect());
    let (mut engine, output) = Engine::recover(cluster.master, stored, now);
    assert_eq!(asked(&output), [(5, false), (7, true)]);
    engine.handle(Input::Admitted(5, Ok(Admitted::as_is(start()))), now);
    assert_eq!(Vec::from_iter(engine.locks().holders().map(|(id, _)| id)), [5]);
}
