//! Placement in the simulator: small hosts, requests that name no node, and the capacity checker.

use std::sync::Arc;

use muster_core::{
    facts::NodeFacts,
    model::Cluster,
    names::{AllocatorName, NodeName},
    ops::{Op, PlacementOptions},
    placement::{Host, Hosts},
};

use super::{check::Checker, mutation::Mutation, world::Simulation};

/// The memory for instances on each node, in MiB. The instances of the example cluster fit, and a few more.
const MEMORY_MIB: u64 = 2_000;

impl Simulation {
    /// Returns the hosts as a starting master knows them.
    pub(crate) fn hosts(&self) -> Hosts {
        let factor = if self.context.mutated(Mutation::OverstatesMemory) { 2 } else { 1 };
        let facts = NodeFacts {
            memory_mib: Some(factor * MEMORY_MIB),
            cpus: Some(64),
            ..muster_core::ops::examples::node_facts()
        };
        let host = Arc::new(Host {
            cpu: None,
            facts,
            disk_mib: Some(1 << 20),
            lacks_shared_storage: false,
            is_too_full_for_trash: false,
            lacks_firewall: Default::default(),
            pools: Default::default(),
        });
        let nodes = self.nodes.iter().filter(|_| self.options.placement);
        Hosts { known: nodes.map(|node| (node.name.clone(), host.clone())).collect(), ..Hosts::default() }
    }

    /// Leaves the choice of most nodes to placement, and makes new instances large enough to compete for memory.
    pub(crate) fn open_nodes(&mut self, op: &mut Op) {
        let random = &mut self.context.random;
        let site = AllocatorName::parse("site").ok().filter(|_| random.permille(200));
        let options = PlacementOptions {
            allocator: site.or(PlacementOptions::built_in().allocator),
            ..Default::default()
        };
        if let Op::InstanceAdd(add) = op {
            add.be =
                super::workload::change(random.pick::<&str>(&["memory=300", "memory=700", "memory=1100"]));
            if random.permille(800) {
                (add.primary, add.secondary, add.placement) =
                    (add.primary.take().filter(|_| random.permille(100)), None, options);
            }
        } else if let Op::InstanceMove(moving) = op {
            (moving.node, moving.placement) = (None, options);
        } else if let Op::DisksReplace(replace) = op {
            (replace.new_secondary, replace.placement) = (None, options);
        }
    }

    /// Checks that no commit takes a node's configured memory beyond its limit.
    pub(crate) fn check_capacity(&mut self, after: &Cluster) {
        let used = |cluster: &Cluster, node: &NodeName| -> u64 {
            let primaries = cluster.instances.values().filter(|it| it.primary == *node && !it.offline);
            primaries
                .map(|it| cluster.be_of(it).memory_mib() + cluster.hypervisor.memory_overhead_mib())
                .sum()
        };
        let mut online = after
            .nodes
            .values()
            .filter(|node| self.options.placement && !node.offline)
            .map(|node| &node.name);
        if let Some(node) = online.find(|node| used(after, node) > used(&self.seen, node).max(MEMORY_MIB)) {
            let what = format!("the instances of {node} have {} MiB", used(after, node));
            self.context.violate(Checker::NoNodeIsOverfull, what);
        }
    }
}
