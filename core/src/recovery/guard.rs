//! Write guards and degrade permits.
//!
//! A guard is a primary node's durable promise that its guest completes no write without a replica. The node takes it on
//! when the mirror is in sync, and only a degrade permit ends it. The masters commit a permit before they send it, so a
//! guard that they have on record as unreleased still holds. The only exception is `muster-noded release-guests`.

use uuid::Uuid;

use super::conditions::{CANDIDATES_MIN, candidates};
use crate::{
    calls::Guard,
    model::{Cluster, CopyState, GuardRecord, Instance, Mirror},
    names::NodeName,
    params::ParamValue,
};

/// How long a guarded guest may run after its node sent the last probe that the replica's server answered.
pub const LEASE_MS: u64 = 6_000;
/// The interval at which a node checks its leases.
pub const LEASE_CHECK_MS: u64 = 250;
/// How long after the end of the replica's server the old guest is frozen for certain.
pub const FREEZE_WAIT_MS: u64 = 8_000;

// The node's clock may be 10 % slow while the master's is 10 % fast.
const _: () = assert!((LEASE_MS + LEASE_CHECK_MS) * 11 < FREEZE_WAIT_MS * 9);

/// A node's report of a guard that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuardReport {
    pub instance: Uuid,
    pub replica: Uuid,
    pub guard: Guard,
    pub wants_permit: bool,
}

/// The permission to continue without a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permit {
    pub replica: Uuid,
    pub guard: Guard,
}

/// The master's reaction to a [`GuardReport`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardAction {
    /// Record the guard, so that a failover can rely on it.
    Record,
    /// Commit a permit, and send it.
    Release,
}

impl Cluster {
    /// Whether an instance's mirrors must have write guards.
    pub fn wants_guard(&self, instance: &Instance) -> bool {
        self.why_unguarded(instance).is_none()
    }

    /// Returns the reason why an instance's mirrors get no write guards, as a clause.
    pub fn why_unguarded(&self, instance: &Instance) -> Option<&'static str> {
        if self.wants_recovery(instance) {
            return None;
        }
        // This is cheaper than resolving all parameters.
        let value = instance.params.be.get("write_guard").or_else(|| self.defaults.be.get("write_guard"));
        if value.and_then(<bool as ParamValue>::parse) == Some(false) {
            Some("its parameter write_guard is off")
        } else if candidates(self) < CANDIDATES_MIN {
            // The death of the master's host could then stop guests on other hosts.
            Some("the cluster has fewer than three master candidates")
        } else if self.is_upgrading {
            // A master of the previous release would release the guards again.
            Some("the upgrade of the cluster is not complete")
        } else {
            None
        }
    }
}

impl Guard {
    /// Returns the guard for mirrors that a job starts now, if the instance needs one.
    pub fn next(cluster: &Cluster, instance: &Instance) -> Option<Guard> {
        // After a restore, the serial may be below a run that a node has reported.
        let runs = instance.replicas().filter_map(|replica| Some(replica.guard?.guard.run));
        let run = runs.fold(cluster.serial, u64::max).saturating_add(1);
        cluster.wants_guard(instance).then_some(Guard { generation: instance.generation, run })
    }
}

impl GuardReport {
    /// Decides how to react to this report by `node`. `instance` is `None` if it is not in the configuration.
    pub fn action(
        &self,
        cluster: &Cluster,
        instance: Option<&Instance>,
        node: &NodeName,
    ) -> Option<GuardAction> {
        // The guests of an offline node may be starting elsewhere.
        cluster.nodes.get(node).filter(|node| !node.offline)?;
        let on_request = self.wants_permit.then_some(GuardAction::Release);
        // Jobs that add an instance, a generation or a replica start its mirror before they commit.
        let Some(instance) = instance.filter(|it| self.guard.generation <= it.generation) else {
            return on_request;
        };
        if instance.primary != *node {
            return None;
        }
        let replica = instance.replicas().find(|replica| replica.volume.name == self.replica);
        let Some(replica) = replica.filter(|_| self.guard.generation == instance.generation) else {
            return on_request;
        };
        let held = Some(GuardRecord { guard: self.guard, released: false });
        let is_released = replica.guard > held && replica.guard.is_some_and(|record| record.released);
        // A running mirror loses its guard by a restart, one instance at a time.
        let is_obsolete = !instance.up && !cluster.wants_guard(instance);
        if self.wants_permit || is_released || is_obsolete {
            return Some(GuardAction::Release);
        }
        (replica.guard < held).then_some(GuardAction::Record)
    }
}

impl Instance {
    /// Returns the guard that protects a replica, if a failover may rely on it.
    pub fn guard_of(&self, replica: &Mirror) -> Option<Guard> {
        let record = replica.guard.filter(|it| !it.released && it.guard.generation == self.generation)?;
        (replica.state == CopyState::Consistent).then_some(record.guard)
    }

    /// Whether the current primary has been permitted to continue without a replica.
    pub fn has_permit_for(&self, replica: &Mirror) -> bool {
        replica.guard.is_some_and(|record| record.released && record.guard.generation == self.generation)
    }

    /// Advances a replica's record. A permit makes the replica of a running instance stale.
    pub(crate) fn record_guard(&mut self, volume: Uuid, record: GuardRecord) {
        let degrades = record.released && self.up && record.guard.generation == self.generation;
        let replicas = self.disks.iter_mut().flat_map(|disk| &mut disk.mirrors);
        for replica in replicas.filter(|it| it.volume.name == volume && it.guard < Some(record)) {
            replica.guard = Some(record);
            if degrades && replica.state == CopyState::Consistent {
                replica.state = CopyState::Stale;
            }
        }
    }
}
