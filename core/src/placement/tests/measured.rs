//! Balancing by measured load.

use super::{model, random_model};
use crate::placement::{BalanceOptions, BalancePlan, Guest, MeasuredLoad, Model, Severity, balance};

fn load(nodes: &[(&str, u32)], instances: &[(&str, u32)]) -> MeasuredLoad {
    let named =
        |pairs: &[(&str, u32)]| pairs.iter().map(|(name, load)| ((*name).to_owned(), *load)).collect();
    MeasuredLoad { nodes: named(nodes), instances: named(instances) }
}

fn plan(start: &Model, load: &MeasuredLoad) -> BalancePlan {
    let mut model = start.clone();
    model.weigh_load(load, None).unwrap();
    balance(&model, &BalanceOptions::default()).unwrap()
}

fn even_model() -> Model {
    model(&["a 500", "b 500"], &["i0 10 a*", "i1 10 a*", "i2 10 b*", "i3 10 b*"], &[])
}

#[test]
fn busy_guests_are_spread_over_nodes_that_are_even_by_size() {
    assert_eq!(plan(&even_model(), &MeasuredLoad::default()).moves, []);
    let plan = plan(&even_model(), &load(&[], &[("i0", 1000), ("i1", 1000), ("i2", 0), ("i3", 0)]));
    assert_eq!(plan.end.peak_load_permille(), 500, "{:?}", plan.moves);
    assert_eq!(balance(&plan.end, &BalanceOptions::default()).unwrap().moves, []);
}

#[test]
fn a_busy_guest_leaves_a_host_that_is_busy_itself() {
    let load = load(&[("a", 1500), ("b", 0)], &[("i0", 1000), ("i1", 0), ("i2", 0), ("i3", 0)]);
    assert_eq!(plan(&even_model(), &load).end.peak_load_permille(), 750);
}

#[test]
fn an_unmeasured_node_does_not_attract_guests() {
    let load = load(&[("a", 300)], &[("i0", 1000), ("i1", 1000)]);
    assert_eq!(plan(&even_model(), &load).moves, []);
    let unmeasured = even_model().weigh_load(&load, None).unwrap();
    assert_eq!(unmeasured.nodes, ["b"]);
    assert_eq!(unmeasured.instances, ["i2", "i3"]);
}

#[test]
fn no_load_makes_a_step_break_a_rule() {
    for (seed, unit) in [(0, 300), (1, 5_000), (2, u32::MAX / 4)] {
        let mut model = random_model(seed);
        let instances = (0..14).map(|index| (format!("i{index}"), index % 4 * unit)).collect();
        let plan = plan(&model, &MeasuredLoad { instances, ..MeasuredLoad::default() });
        assert!(plan.end.problems().len() <= model.problems().len(), "seed {seed}");
        for step in &plan.moves {
            let guest = Guest::clone(&model.entry(&step.instance).unwrap().guest);
            assert_eq!(model.check(&guest, &step.to, true, Severity::None), Ok(Vec::new()), "{step:?}");
            model.put(guest, &step.to);
        }
    }
}
