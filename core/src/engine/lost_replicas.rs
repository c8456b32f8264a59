//! Records that replicas are out of sync.
//!
//! A failover relies on the recorded state, so this is not a job: no lock, filter, drain or hook delays it. It only ever
//! lowers a state. Raising one remains a job, which asks the primary while it holds the instance's lock.

use uuid::Uuid;

use super::{Engine, Job, Stage};
use crate::{
    calls::{Call, CopyEndpoint, MasterCall, MirrorCall, NodeCall},
    edit::Edit,
    model::{CopyState, Instance},
    names::InstanceName,
    ops::Plan,
};

/// The observation that a replica lacks writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLoss {
    instance: InstanceName,
    /// The instance's serial number before the observation. A job that has committed since may have repaired the replica.
    serial: u32,
    replica: Uuid,
    state: CopyState,
}

impl ReplicaLoss {
    /// Describes a replica that is at best in this state. `instance` must have been read before the node's report.
    pub fn new(instance: &Instance, replica: Uuid, state: CopyState) -> Self {
        ReplicaLoss { instance: instance.name.clone(), serial: instance.serial, replica, state }
    }
}

impl Engine {
    /// Records the loss of a replica that a call has overwritten in part. Its job may never commit.
    pub(super) fn copy_failed(&mut self, call: &Call) {
        let Call::Master(MasterCall::CopyImage { to: CopyEndpoint::Disk { disk }, .. }) = call else {
            return;
        };
        let instances = self.cluster.iter().flat_map(|cluster| cluster.instances.values());
        let owners = instances.filter(|it| it.replicas().any(|replica| replica.volume == *disk));
        self.replicas_lost(owners.map(|it| ReplicaLoss::new(it, disk.name, CopyState::Stale)).collect());
    }

    pub(super) fn replicas_lost(&mut self, losses: Vec<ReplicaLoss>) {
        let Some(cluster) = self.cluster.clone() else { return };
        let mut edits = Vec::new();
        for ReplicaLoss { instance, serial, replica, state } in losses {
            let Some(instance) = cluster.instances.get(&instance).filter(|it| it.serial == serial) else {
                continue;
            };
            if !instance.replicas().any(|it| it.volume.name == replica && it.state < state) {
                continue;
            }
            let edit = |name: &InstanceName| Edit::ReplicaLost { instance: name.clone(), replica, state };
            // A running job was planned with the old state, and would commit it again.
            let uncommitted = self.jobs.values().filter(|job| job.stage().is_some() && !job.committed);
            let writers = uncommitted
                .filter_map(|job| Some((job.id(), edit(written_as(&job.prepared()?.plan, instance)?))));
            for (id, edit) in writers.collect::<Vec<_>>() {
                self.job_mut(id).extra_edits.push(edit);
            }
            edits.push(edit(&instance.name));
        }
        if !edits.is_empty() {
            self.apply(edits);
        }
    }
}

impl Job {
    /// Lists the replicas that were lost since the job was planned, and that it will commit as such.
    pub fn lost_replicas(&self) -> Vec<Uuid> {
        let lost = self.extra_edits.iter().filter_map(|edit| {
            let Edit::ReplicaLost { replica, .. } = edit else { return None };
            Some(*replica)
        });
        lost.collect()
    }

    /// Keeps the current step from telling the primary that a replica is in sync although the copy to it has failed.
    pub(super) fn distrust_lost_replicas(&mut self) {
        let lost = self.lost_replicas();
        let (prepared, Stage::Step { index, .. }) = self.work_mut() else { return };
        let call = prepared.plan.steps.get_mut(*index).map(|step| &mut step.call);
        if let Some(Call::Node(_, NodeCall::Mirror(MirrorCall::Trust { copies, disks, .. }))) = call {
            let pairs = copies.iter().zip(&*disks);
            *disks = pairs.filter(|(copy, _)| !lost.contains(copy)).map(|(_, disk)| *disk).collect();
            copies.retain(|copy| !lost.contains(copy));
        }
    }
}

/// Returns the name under which a plan commits the states of an instance's replicas, if it does.
fn written_as<'a>(plan: &'a Plan, of: &Instance) -> Option<&'a InstanceName> {
    plan.edits.iter().find_map(|edit| {
        if let Edit::InstancePut { instance } = edit {
            (instance.uuid == of.uuid).then_some(&instance.name)
        } else if let Edit::CopiesSettle { instance, .. } = edit {
            (*instance == of.name).then_some(instance)
        } else {
            None
        }
    })
}
