//! The promises of a plan. Ganeti's own programs judge larger ones, in the black-box tests.

use super::{model, random_model};
use crate::placement::{BalanceOptions, BalancePlan, Guest, Model, ProblemKind, Severity, balance, text};

fn failing(model: &Model) -> usize {
    let problems = model.problems().into_iter().filter(|it| it.kind == ProblemKind::Redundancy);
    std::collections::BTreeSet::from_iter(problems.map(|it| it.object)).len()
}

/// Checks each step as its job would, and that a plan cut short anywhere leaves N+1 no worse.
fn replay(start: &Model, plan: &BalancePlan) {
    let mut model = start.clone();
    for step in &plan.moves {
        let entry = model.entry(&step.instance).unwrap();
        assert_eq!(model.nodes(entry.at), step.from);
        let (guest, before) = (Guest::clone(&entry.guest), failing(&model));
        assert_eq!(model.check(&guest, &step.to, true, Severity::None), Ok(Vec::new()), "{step:?}");
        model.put(guest, &step.to);
        assert!(failing(&model) <= before, "{step:?}");
    }
    assert_eq!(model.score().to_bits(), plan.end.score().to_bits());
}

#[test]
fn every_step_passes_the_check_of_its_job_and_a_second_run_moves_nothing() {
    for seed in 0..4 {
        let (start, options) = (random_model(seed), BalanceOptions::default());
        let plan = balance(&start, &options).unwrap();
        assert!(plan.end.score() < start.score() && !plan.moves.is_empty(), "seed {seed}");
        replay(&start, &plan);
        assert_eq!(balance(&plan.end, &options).unwrap().moves, [], "seed {seed}");
    }
}

#[test]
fn a_seed_gives_the_same_plan_every_time() {
    let options = BalanceOptions { seed: 7, ..Default::default() };
    let plan = || balance(&random_model(9), &options).unwrap().moves;
    assert_eq!(plan(), plan());
}

#[test]
fn plans_keep_their_limits() {
    let start = random_model(1);
    let plan = balance(&start, &BalanceOptions { max_steps: Some(2), ..Default::default() }).unwrap();
    assert!((1..=2).contains(&plan.moves.len()), "{:?}", plan.moves);
    replay(&start, &plan);
    let plan = balance(&start, &BalanceOptions { max_copied_mib: Some(50), ..Default::default() }).unwrap();
    assert!(
        (1..=50).contains(&plan.moves.iter().map(|step| step.copied_mib).sum::<u64>()),
        "{:?}",
        plan.moves
    );
    assert_eq!(
        balance(&start, &BalanceOptions { max_steps: Some(0), ..Default::default() }).unwrap().moves,
        []
    );
}

#[test]
fn only_violations_mends_rules_and_leaves_the_imbalance() {
    let instances = ["db1 10 a* service:db", "db2 20 a* service:db", "x 200 a*", "y 200 a*"];
    let start = model(&["a 1000", "b 1000"], &instances, &["htools:iextags:service"]);
    let options = BalanceOptions { only_violations: true, ..Default::default() };
    let plan = balance(&start, &options).unwrap();
    assert_eq!(Vec::from_iter(plan.moves.iter().map(|step| &step.instance)), ["db1"]);
    assert_eq!((plan.problems_before.len(), plan.end.problems().len()), (2, 0));
    assert!(!balance(&plan.end, &BalanceOptions::default()).unwrap().moves.is_empty());
}

#[test]
fn offline_nodes_are_emptied_and_local_disks_stay() {
    let start =
        model(&["a! 100", "b 100", "c 100"], &["one 10 a:b", "two 10 b:a", "three 10 a*", "four 10 a"], &[]);
    let left = balance(&start, &BalanceOptions::default()).unwrap().end.problems();
    assert_eq!(
        Vec::from_iter(left.iter().map(|it| (it.kind, it.object.as_str()))),
        [(ProblemKind::Offline, "four")]
    );
}

#[test]
fn an_unknown_group_is_an_error() {
    let options = BalanceOptions { group: Some("defualt".to_owned()), ..Default::default() };
    let error = balance(&random_model(1), &options).unwrap_err();
    assert!(error.contains("defualt") && error.contains("default"), "{error}");
}

#[test]
fn a_stopped_instance_sends_no_memory() {
    let running = text::write(&model(&["a 1000", "b 1000"], &["x 200 a*", "y 200 a*"], &[]));
    let stopped = running.replace("running", "ADMIN_down").replace("|600|", "|1000|");
    let copied = |state: &str| {
        balance(&text::read(state).unwrap(), &BalanceOptions::default()).unwrap().moves[0].copied_mib
    };
    assert_eq!([copied(&running), copied(&stopped)], [200, 0]);
}

#[test]
fn no_step_of_a_plan_leads_to_a_vetoed_node() {
    let (mut start, options) = (random_model(0), BalanceOptions::default());
    let first = balance(&start, &options)
        .unwrap()
        .moves
        .into_iter()
        .find(|it| it.from.primary != it.to.primary)
        .unwrap();
    let node = &first.to.primary;
    let vetoed = [crate::names::NodeName::parse(node).unwrap()];
    for name in crate::placement::movable(&start, &options) {
        start.veto(&name, &vetoed, &vetoed);
    }
    assert!(start.is_vetoed(&first));
    let plan = balance(&start, &options).unwrap();
    assert!(!plan.moves.is_empty());
    for step in &plan.moves {
        let had = step.from.primary == *node || step.from.secondary.as_ref() == Some(node);
        assert!(step.to.primary != *node || step.from.primary == *node, "{step:?}");
        assert!(step.to.secondary.as_ref() != Some(node) || had, "{step:?}");
    }
    replay(&start, &plan);
}
