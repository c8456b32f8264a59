//! Laws of the guards on the master's node: they hold for every operation, and for the jobs that it submits.

use std::collections::BTreeSet;

use muster_core::{
    engine::{ErrorKind, Outcome},
    hooks::{DirectoryPolicy, HookPhase, HooksVersion, OnUnreachable},
    names::NodeName,
    ops::{ClusterModify, DirectoryChange, HookLimitsChange},
};

use crate::drive::{Case, Drive, Faults, HookFault, cases};

const GLOBAL: &str = "global-pre.d";
/// The operations that `global-pre.d` cannot deny. `docs/hooks/writing.md` lists them.
const UNGUARDED: [&str; 1] = ["OP_INSTANCE_MIRRORS_SETTLE"];
/// The operations that record where a guest already is. `docs/guests/placement.md` lists them.
const ADOPTING: [&str; 2] = ["OP_CLUSTER_RECONCILE", "OP_GANETI_INSTANCE_IMPORT"];

fn is_denied(drive: &Drive) -> bool {
    matches!(drive.outcome(), Outcome::Error(error) if error.kind == ErrorKind::Denied)
}

fn unreachable(policy: OnUnreachable) -> DirectoryPolicy {
    DirectoryPolicy { unreachable: Some(policy), ..DirectoryPolicy::default() }
}

fn silent<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> Faults {
    let hooks = nodes.into_iter().map(|node| ((node.clone(), HookPhase::Pre), HookFault::Unreachable));
    Faults { hooks: hooks.collect(), ..Faults::default() }
}

/// Returns the cases that have a cluster, with `unreachable=deny` on the global directory.
fn failing_closed(version: HooksVersion) -> impl Iterator<Item = Case> {
    cases().into_iter().filter_map(move |mut case| {
        let hooks = &mut case.cluster.as_mut()?.hooks;
        hooks.version = version;
        hooks.directories.insert(GLOBAL.to_owned(), unreachable(OnUnreachable::Deny));
        Some(case)
    })
}

/// Asserts that all operations but the listed ones are denied, and have no effect.
fn assert_all_denied(drives: impl Iterator<Item = Drive>) {
    let mut passed = BTreeSet::new();
    for drive in drives {
        if is_denied(&drive) {
            drive.assert_unchanged();
            assert!(drive.calls.is_empty() && drive.asked.is_empty(), "{}", drive.case.name);
        } else {
            passed.insert(drive.case.op.row().op_id);
        }
    }
    assert_eq!(passed, BTreeSet::from(UNGUARDED));
}

#[test]
fn r1_with_a_denying_global_guard_nothing_changes() {
    let all = cases().into_iter().chain(failing_closed(HooksVersion::V2));
    assert_all_denied(all.map(|case| Drive::run(&case, Faults { global_denies: true, ..Faults::default() })));
}

#[test]
fn r11_with_an_unreachable_global_guard_that_fails_closed_nothing_changes() {
    let all = HooksVersion::ALL.into_iter().flat_map(failing_closed);
    assert_all_denied(all.map(|case| Drive::run(&case, silent([&case.local]))));
}

#[test]
fn r11_other_nodes_still_deny_nothing() {
    for case in failing_closed(HooksVersion::V1) {
        let others = case.cluster.iter().flat_map(|it| it.nodes.keys()).filter(|node| **node != case.local);
        assert!(!is_denied(&Drive::run(&case, silent(others))), "{}", case.name);
    }
}

#[test]
fn r11_only_the_bare_lifting_of_the_policy_is_exempt() {
    let change = DirectoryChange {
        directory: GLOBAL.to_owned(),
        reset: false,
        set: unreachable(OnUnreachable::Allow),
    };
    let hook_limits = HookLimitsChange { directories: vec![change], ..HookLimitsChange::default() };
    let lift = ClusterModify { hook_limits, ..ClusterModify::default() };
    for version in HooksVersion::ALL {
        let case = Case { op: lift.clone().into(), ..failing_closed(version).next().unwrap() };
        Drive::run(&case, silent([&case.local])).assert_done();
        assert!(is_denied(&Drive::run(&case, Faults { global_denies: true, ..Faults::default() })));
        let case = Case { op: ClusterModify { ganeti_compat: Some(true), ..lift.clone() }.into(), ..case };
        assert!(is_denied(&Drive::run(&case, silent([&case.local]))));
    }
}

/// Lists the nodes that have become an instance's primary, or have got their first copy of it.
fn arrivals(drive: &Drive) -> BTreeSet<NodeName> {
    let mut nodes = BTreeSet::new();
    for after in drive.engine.cluster().iter().flat_map(|it| it.instances.values()) {
        let before =
            drive.case.cluster.iter().flat_map(|it| it.instances.values()).find(|it| it.uuid == after.uuid);
        let had =
            |node: &NodeName| before.is_some_and(|it| it.primary == *node || it.secondaries().contains(node));
        nodes.extend(before.is_none_or(|it| it.primary != after.primary).then(|| after.primary.clone()));
        nodes.extend(after.secondaries().into_iter().filter(|node| !had(node)));
    }
    nodes
}

#[test]
fn p4_no_job_and_no_child_job_puts_an_instance_on_a_vetoed_node() {
    let mut stopped = BTreeSet::new();
    for case in cases().into_iter().filter(|case| !ADOPTING.contains(&case.op.row().op_id)) {
        let run = |vetoed| Drive::run(&case, Faults { vetoed, follow: true, ..Faults::default() });
        for node in arrivals(&run(None)) {
            assert!(!arrivals(&run(Some(node.clone()))).contains(&node), "{}: {node}", case.name);
            stopped.insert(case.op.row().op_id);
        }
    }
    for op_id in ["OP_INSTANCE_ADD", "OP_INSTANCE_FAILOVER", "OP_NODE_EVACUATE", "OP_NODE_MAINTENANCE"] {
        assert!(stopped.contains(op_id), "no example of {op_id} moves an instance: {stopped:?}");
    }
}

#[test]
fn r14_guards_that_cannot_run_deny_every_change_but_no_repair() {
    let mut repairs = 0;
    for case in cases().into_iter().filter(|case| case.cluster.is_some()) {
        let run = |has_guards, is_repair| {
            Drive::run(&case, Faults { has_guards, is_repair, ..silent([&case.local]) })
        };
        let (unguarded, guarded) = (run(false, false), run(true, false));
        if unguarded.prepared().effects.changes_nothing || UNGUARDED.contains(&case.op.row().op_id) {
            assert_eq!(guarded.outcome(), unguarded.outcome(), "{}", case.name);
        } else {
            assert!(is_denied(&guarded), "{}", case.name);
        }
        let repair = run(true, true);
        assert_eq!(repair.outcome(), run(false, true).outcome(), "{}", case.name);
        repairs += u32::from(is_denied(&guarded) && *repair.outcome() == Outcome::Success);
    }
    assert!(repairs > 0);
}
