//! Limits on concurrent jobs. Instance jobs are limited in total and per node. Node and cluster jobs wait only for their
//! locks, because they are the remedy when one node stalls all other jobs. The master's repairs have slots of their own,
//! which long copies cannot fill.
//!
//! The members of each project form a *party*, and all other callers form one more. A party can always run [`RUNNING_SHARE`]
//! jobs, even beyond the limits, and a free slot goes to the party that runs the fewest.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Engine, RUNNING_MAX, RUNNING_ON_NODE_MAX, RUNNING_SHARE, Submission};
use crate::{
    locks::{LockMode, Locks, Slot},
    names::{InstanceName, NodeName},
    ops::ObjectKind,
};

/// Bounds the shares of many projects.
const RUNNING_WITH_SHARES_MAX: usize = 10 * RUNNING_MAX;

/// The number of running jobs.
#[derive(Debug, Default)]
pub(super) struct TakenSlots {
    all: usize,
    repairs: usize,
    on_nodes: BTreeMap<NodeName, usize>,
    of_parties: BTreeMap<Option<Uuid>, usize>,
}

impl Slot {
    pub(super) fn node(&self) -> Option<&NodeName> {
        match self {
            Slot::Node(node) => Some(node),
            Slot::Team(_, node) => node.as_ref(),
            Slot::Free | Slot::Any | Slot::Repair => None,
        }
    }

    fn party(&self) -> Option<Uuid> {
        if let Slot::Team(project, _) = self { Some(*project) } else { None }
    }
}

impl TakenSlots {
    /// Returns the number of jobs that the slot's party runs, or `None` if the slot is not free.
    pub(super) fn load(&self, slot: &Slot) -> Option<usize> {
        let running = self.of_parties.get(&slot.party()).copied().unwrap_or(0);
        let is_free = match slot {
            Slot::Free => true,
            Slot::Repair => self.repairs < RUNNING_MAX,
            Slot::Any | Slot::Node(_) | Slot::Team(..) => {
                let is_within_limits =
                    self.all < RUNNING_MAX && slot.node().is_none_or(|node| !self.are_all_of(node));
                is_within_limits || (running < RUNNING_SHARE && self.all < RUNNING_WITH_SHARES_MAX)
            }
        };
        is_free.then_some(running)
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
                Slot::Any | Slot::Node(_) | Slot::Team(..) => {
                    taken.all += 1;
                    *taken.of_parties.entry(slot.party()).or_default() += 1;
                    if let Some(node) = slot.node() {
                        *taken.on_nodes.entry(node.clone()).or_default() += 1;
                    }
                }
            }
        }
        taken
    }

    /// What an operation needs besides its locks.
    pub(super) fn slot(&self, job: &Submission, locks: &Locks) -> Slot {
        if let Some(project) = job.context.confined_to()
            && (job.op.row().object == ObjectKind::Instance || job.op.properties().is_copy)
        {
            return Slot::Team(project.uuid, self.node_of(locks));
        }
        let is_bounded = locks.is_empty() || locks.iter().any(|(_, mode)| mode == LockMode::Exclusive);
        match job.op.row().object {
            // It mostly waits for a lease to expire. The master limits how many it submits.
            ObjectKind::Instance if job.op.is_recovery() => Slot::Free,
            // The master limits its batches, and their uploads wait for each other.
            ObjectKind::Instance if job.op.batch().is_some() => Slot::Free,
            ObjectKind::Instance if job.is_short_repair() => Slot::Repair,
            ObjectKind::Instance => self.node_of(locks).map_or(Slot::Any, Slot::Node),
            ObjectKind::Node
            | ObjectKind::Cluster
            | ObjectKind::Group
            | ObjectKind::Network
            | ObjectKind::SecurityGroup
                if is_bounded =>
            {
                Slot::Free
            }
            ObjectKind::Node
            | ObjectKind::Cluster
            | ObjectKind::Group
            | ObjectKind::Network
            | ObjectKind::SecurityGroup => Slot::Any,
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
