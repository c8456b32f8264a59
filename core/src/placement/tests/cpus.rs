//! Migrations between nodes whose CPUs differ.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    cpu::tests::host,
    facts::NodeFacts,
    model::{Cluster, Instance},
    ops::examples,
    placement::{BalanceOptions, Candidates, Guest, Host, Hosts, Model, Request, Severity, balance},
};

/// Returns a cluster with six running guests on node1, which all nodes can reach, and its model. Only node2 lacks SHA.
fn cluster(hv: &str) -> (Cluster, Model) {
    let mut cluster = examples::shared(true);
    let mut web = Instance::clone(&cluster.instances[&examples::instance_name("web1")]);
    web.params.hv = examples::overrides(hv);
    let copy = |index| {
        let name = examples::instance_name(&format!("web{index}"));
        (name.clone(), Instance { name, ..web.clone() })
    };
    cluster.instances = (1..=6).map(copy).collect();
    let known = cluster.nodes.keys().map(|name| {
        let facts = NodeFacts { memory_mib: Some(16 << 10), cpus: Some(8), ..examples::node_facts() };
        let cpu = Some(Arc::new(host(if name.as_str() == "node2" { &["sha-ni"] } else { &[] })));
        (name.clone(), Arc::new(Host { facts, disk_mib: Some(1 << 20), cpu, ..Host::default() }))
    });
    let model = Model::of(&cluster, &Hosts { known: known.collect(), ..Hosts::default() });
    (cluster, model)
}

#[test]
fn only_a_live_migration_avoids_a_node_that_lacks_features() {
    let (cluster, mut model) = cluster("cpu_type=host");
    let guest = Guest::of(&cluster, &cluster.instances[&examples::instance_name("web1")]);
    let mut choose = |guest: &Guest, is_live, nodes: &[&str]| {
        let primaries = nodes.iter().map(ToString::to_string).collect();
        let tolerated = Severity::Required;
        let candidates = vec![Candidates { primaries, secondaries: None, is_last_resort: false, tolerated }];
        let request = Request { guest: guest.clone(), is_live, candidates, excluded: BTreeMap::new() };
        model.choose(&request, 1).map(|choice| choice.nodes.primary)
    };
    assert_eq!(choose(&guest, true, &["node2", "node3"]).unwrap(), "node3");
    let error = choose(&guest, true, &["node2"]).unwrap_err();
    assert!(error.contains("lacks CPU features that the guest has on node1: sha-ni"), "{error}");
    assert_eq!(choose(&guest, false, &["node2"]).unwrap(), "node2");
    assert_eq!(choose(&guest.ignoring_cpu(true), true, &["node2"]).unwrap(), "node2");
}

#[test]
fn the_balancer_moves_guests_only_where_they_keep_their_features() {
    for (hv, uses_node2) in [("cpu_type=host", false), ("cpu_type=New", false), ("cpu_type=Middle", true)] {
        let plan = balance(&cluster(hv).1, &BalanceOptions::default()).unwrap();
        let targets = Vec::from_iter(plan.moves.iter().map(|it| it.to.primary.as_str()));
        assert!(targets.contains(&"node3"), "{hv}: {targets:?}");
        assert_eq!(targets.contains(&"node2"), uses_node2, "{hv}: {targets:?}");
    }
}
