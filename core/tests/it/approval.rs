//! Laws of approvals (hook rule W7). `tests/it/rules/approval.rs` changes the effects of real jobs.

use std::sync::Arc;

use muster_core::{
    access::{Caller, CallerKind},
    engine::{Input, Stage},
    hooks::DirectoryPolicy,
    ops::{InstanceAdd, Op, examples},
    placement::{Host, Hosts},
};

use crate::drive::{Case, Drive, Faults, JOB, cases};

/// Submits a case to a cluster whose global guard asks for an approval; `None` if the job does not wait for it.
fn deferred(mut case: Case, hosts: Hosts) -> Option<Drive> {
    let policy = DirectoryPolicy { defer: Some(true), ..DirectoryPolicy::default() };
    case.cluster.as_mut()?.hooks.directories.insert("global-pre.d".to_owned(), policy);
    let mut drive = Drive::new(&case, Faults { needs_approval: true, ..Faults::default() });
    drive.handle(Input::Hosts(hosts));
    drive.submit(JOB, case.op.clone(), case.context.clone());
    drive.perform_all();
    drive.job().is_deferred().then_some(drive)
}

fn retry(drive: &mut Drive) {
    drive.handle(Input::RetryJob { job: JOB, caller: Box::new(Caller::new(CallerKind::Local, "bob")) });
}

/// Returns the reports of a case's nodes, without which the master chooses none of them.
fn hosts_of(case: &Case) -> Hosts {
    let host = Arc::new(Host { facts: examples::node_facts(), disk_mib: Some(1 << 20), ..Host::default() });
    let nodes = case.cluster.iter().flat_map(|cluster| cluster.nodes.keys());
    Hosts { known: nodes.map(|name| (name.clone(), Arc::clone(&host))).collect(), ..Hosts::default() }
}

fn restart_with_hosts(drive: &mut Drive) {
    drive.recover();
    drive.handle(Input::Hosts(hosts_of(&drive.case)));
}

/// Returns a deferred addition of an instance whose node the master has chosen.
fn placed_addition() -> Drive {
    let automatic = |mut case: Case| {
        let Op::InstanceAdd(add) = case.op else { return None };
        case.op = InstanceAdd { primary: None, secondary: None, ..add }.into();
        let hosts = hosts_of(&case);
        deferred(case, hosts)
    };
    cases().into_iter().find_map(automatic).expect("an addition is an example")
}

#[test]
fn w7_one_retry_approves_unchanged_effects_also_after_a_restart() {
    let mut approved = 0;
    for mut drive in cases().into_iter().filter_map(|case| deferred(case, Hosts::default())) {
        drive.recover();
        retry(&mut drive);
        drive.finish();
        drive.assert_done();
        approved += 1;
    }
    assert!(approved > 100, "only {approved} jobs were deferred");
}

#[test]
fn w7_one_retry_approves_an_unchanged_choice_of_nodes() {
    let mut drive = placed_addition();
    restart_with_hosts(&mut drive);
    retry(&mut drive);
    drive.finish();
    drive.assert_done();
}

#[test]
fn w7_a_master_that_cannot_compare_the_effects_asks_again() {
    let mut drive = placed_addition();
    retry(&mut drive);
    assert!(matches!(drive.job().stage(), Some(Stage::Placing(_))));
    restart_with_hosts(&mut drive);
    drive.perform_all();
    assert!(drive.job().is_deferred());

    // The first of these tells the user that the approval was void.
    for is_deferred in [true, false] {
        retry(&mut drive);
        drive.perform_all();
        assert_eq!(drive.job().is_deferred(), is_deferred);
    }
    drive.assert_done();
}
