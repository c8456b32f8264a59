//! The parts of a restored configuration that have not been compared with the nodes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{CleanupId, Cluster, Instance};
use crate::names::NodeName;

/// The objects on which nothing may act, because later commits about them may be lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unconfirmed {
    pub instances: BTreeSet<Uuid>,
    /// The nodes on which no backup is pruned.
    pub backups: BTreeSet<NodeName>,
    pub cleanups: BTreeSet<CleanupId>,
    /// Whether the store still has the unfinished jobs of before.
    pub jobs: bool,
}

impl Unconfirmed {
    /// The reason why an unconfirmed instance is left alone.
    pub const REASON: &str =
        "the restored configuration has not been confirmed by the nodes: see gnt-cluster reconcile";

    /// Returns everything in a configuration that may lack commits.
    pub fn all(cluster: &Cluster) -> Self {
        Unconfirmed {
            instances: cluster.instances.values().map(|it| it.uuid).collect(),
            backups: cluster.nodes.values().filter(|it| !it.hooks_only).map(|it| it.name.clone()).collect(),
            cleanups: cluster
                .cleanups
                .iter()
                .filter(|(_, it)| it.call.destroys_data())
                .map(|(id, _)| *id)
                .collect(),
            jobs: true,
        }
    }

    pub fn instance(uuid: Uuid) -> Self {
        Unconfirmed { instances: [uuid].into(), ..Unconfirmed::default() }
    }

    pub fn is_empty(&self) -> bool {
        *self == Unconfirmed::default()
    }

    pub(crate) fn remove(&mut self, confirmed: &Unconfirmed) {
        self.instances.retain(|it| !confirmed.instances.contains(it));
        self.backups.retain(|it| !confirmed.backups.contains(it));
        self.cleanups.retain(|it| !confirmed.cleanups.contains(it));
        self.jobs &= !confirmed.jobs;
    }
}

impl Cluster {
    pub fn is_unconfirmed(&self, instance: &Instance) -> bool {
        self.unconfirmed.instances.contains(&instance.uuid)
    }
}
