//! Limits on concurrent jobs. Instance jobs are limited in total and per node. Node and cluster jobs wait only for their
//! locks, because they are the remedy when one node stalls all other jobs. The master's repairs have slots of their own,
//! which long copies cannot fill.

use std::collections::BTreeMap;

use super::{Engine, RUNNING_MAX, RUNNING_ON_NODE_MAX, Submission};
use crate::{
    locks::{LockMode, Locks, Slot},
    names::{InstanceName, NodeName},
    ops::ObjectKind,
};

/// The number of running jobs.
#[derive(Debug, Default)]
pub(super) struct TakenSlots {
    all: usize,
    repairs: usize,
    on_nodes: BTreeMap<NodeName, usize>,
}

impl TakenSlots {
    pub(super) fn leave_room(&self, slot: &Slot) -> bool {
        match slot {
            Slot::Free => true,
            Slot::Repair => self.repairs < RUNNING_MAX,
            Slot::Any => self.all < RUNNING_MAX,
            Slot::Node(node) => self.all < RUNNING_MAX && !self.are_all_of(node),
        }
    }

    /// Whether a node has as many as it may.
    pub(super) fn are_all_of(&self, node: &NodeName) -> bool {
        self.on_nodes.get(node).is_some_and(|count| *count >= RUNNING_ON_NODE_MAX)
    }
}

impl Engine {
    pub(super) fn taken_slots(&self) -> TakenSlots {
        let mut taken = TakenSlots::default();
        // Blocked jobs hold locks, but do nothing.
        for (_, slot) in self.locks.slots().filter(|(job, _)| !self.blocked.contains(job)) {
            match slot {
                Slot::Free => {}
                Slot::Repair => taken.repairs += 1,
                Slot::Any => taken.all += 1,
                Slot::Node(node) => {
                    taken.all += 1;
                    *taken.on_nodes.entry(node.clone()).or_default() += 1;
                }
            }
        }
        taken
    }

    /// What an operation needs besides its locks.
    pub(super) fn slot(&self, job: &Submission, locks: &Locks) -> Slot {
        let is_bounded = locks.is_empty() || locks.iter().any(|(_, mode)| mode == LockMode::Exclusive);
        match job.op.row().object {
            // It mostly waits for a lease to expire. The master limits how many it submits.
            ObjectKind::Instance if job.op.is_recovery() => Slot::Free,
            // The master limits its batches, and their uploads wait for each other.
            ObjectKind::Instance if job.op.batch().is_some() => Slot::Free,
            ObjectKind::Instance if job.is_short_repair() => Slot::Repair,
            ObjectKind::Instance => self.node_of(locks).map_or(Slot::Any, Slot::Node),
            ObjectKind::Node | ObjectKind::Cluster | ObjectKind::Group | ObjectKind::Network
                if is_bounded =>
            {
                Slot::Free
            }
            ObjectKind::Node | ObjectKind::Cluster | ObjectKind::Group | ObjectKind::Network => Slot::Any,
        }
    }

    /// The node on which an operation on an instance does most. One that is marked offline is not asked for anything.
    fn node_of(&self, locks: &Locks) -> Option<NodeName> {
        let cluster = self.cluster.as_ref()?;
        let named = |kind: &'static str| locks.iter().filter_map(move |(lock, _)| lock.strip_prefix(kind));
        let instances = named("instance:").filter_map(|name| InstanceName::parse(name).ok());
        let primary = instances
            .filter_map(|name| cluster.instances.get(&name))
            .map(|known| known.primary.clone())
            .next();
        // Of one that is to be made, a node that it gets.
        let node = primary.or_else(|| NodeName::parse(named("node:").next()?).ok())?;
        cluster.nodes.get(&node).is_some_and(|node| !node.offline).then_some(node)
    }
}
