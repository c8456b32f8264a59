//! Laws of placement on the examples of all operations, and the claims of running jobs.

use std::sync::Arc;

use crate::{
    model::{Cluster, Instance},
    ops::{CheckInput, all_examples, examples},
    placement::{Guest, Host, Hosts, Ledger, Nodes, Severity, committed},
};

#[test]
fn every_operation_that_puts_more_on_a_node_has_placement_options() {
    let mut growing = 0;
    for (cluster, context, op) in
        all_examples().into_iter().filter(|(_, context, _)| context.new_cluster.is_none())
    {
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        let Ok(Some(after)) = op.claim(given) else { continue };
        let before = cluster.instances.values().find(|it| it.uuid == after.uuid);
        let grows = cluster.nodes.keys().any(|node| {
            let is_on = |it: &&Instance| it.primary == *node || it.secondaries().contains(node);
            let [old, new] =
                [before, Some(&after)].map(|it| committed(&cluster, node, it.into_iter().filter(is_on)));
            new.memory > old.memory || new.disk > old.disk || new.vcpus > old.vcpus
        });
        // A guest of Ganeti is on its nodes already.
        let is_there = matches!(op, crate::ops::Op::GanetiInstanceImport(_));
        assert!(!grows || is_there || op.placement().is_some(), "{}", op.row().op_id);
        growing += usize::from(grows);
    }
    assert!(growing >= 15, "{growing}");
}

/// Returns the most memory that a new instance could have on a node.
fn room(ledger: &mut Ledger, cluster: &Cluster, claims: &[Instance], node: &str) -> String {
    let mut probe = cluster.instances[&examples::instance_name("web1")].clone();
    (probe.name, probe.params.be) = (examples::instance_name("probe"), examples::overrides("memory=1T"));
    let nodes = Nodes { primary: node.to_owned(), secondary: None };
    let model = ledger.model(cluster, claims.iter());
    model.check(&Guest::of(cluster, &probe), &nodes, false, Severity::None).unwrap_err()
}

#[test]
fn a_moving_instance_counts_on_both_nodes_until_its_job_ends() {
    let cluster = examples::cluster();
    let facts = crate::facts::NodeFacts { memory_mib: Some(3000), ..examples::node_facts() };
    let host = Arc::new(Host {
        cpu: None,
        facts,
        disk_mib: Some(1 << 20),
        lacks_shared_storage: false,
        is_too_full_for_trash: false,
        lacks_firewall: Default::default(),
        pools: Default::default(),
    });
    let mut ledger = Ledger::default();
    ledger.set_hosts(Hosts {
        known: cluster.nodes.keys().map(|name| (name.clone(), host.clone())).collect(),
        ..Hosts::default()
    });
    let [source, target] = ["node1", "node3"].map(|node| room(&mut ledger, &cluster, &[], node));
    let web1 = cluster.instances[&examples::instance_name("web1")].clone();
    let claims = [Instance { primary: examples::node_name("node3"), ..web1 }];
    assert_eq!(room(&mut ledger, &cluster, &claims, "node1"), source);
    assert_ne!(room(&mut ledger, &cluster, &claims, "node3"), target);
    assert_eq!(["node1", "node3"].map(|node| room(&mut ledger, &cluster, &[], node)), [source, target]);
}
