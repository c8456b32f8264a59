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
        let Some(cluster) = &self.cluster else { return };
        let mut losses = Vec::new();
        for instance in cluster.instances.values() {
            if instance.replicas().any(|replica| replica.volume == *disk) {
                losses.push(ReplicaLoss::new(instance, disk.name, CopyState::Stale));
            }
        }
        self.replicas_lost(losses);
    }

    pub(super) fn replicas_lost(&mut self, losses: Vec<ReplicaLoss>) {
        let Some(cluster) = self.cluster.clone() else { return };
        let mut edits = Vec::new();
        for ReplicaLoss { instance, serial, replica, state } in losses {
            let Some(instance) = cluster.instances.get(&instance) else { continue };
            // A job has committed since the observation, and may have repaired the replica.
            if instance.serial != serial {
                continue;
            }
            let is_worse = instance.replicas().any(|it| it.volume.name == replica && it.state < state);
            if !is_worse {
                continue;
            }
            // A running job was planned with the old state, and would commit it again.
            for (job, name) in self.uncommitted_writers(instance) {
                self.job_mut(job).extra_edits.push(Edit::ReplicaLost { instance: name, replica, state });
            }
            edits.push(Edit::ReplicaLost { instance: instance.name.clone(), replica, state });
        }
        if !edits.is_empty() {
            self.apply(edits);
        }
    }

    /// Lists the running jobs that will commit the states of an instance's replicas, each with its name for the instance.
    fn uncommitted_writers(&self, instance: &Instance) -> Vec<(u64, InstanceName)> {
        let mut writers = Vec::new();
        for job in self.jobs.values() {
            if job.stage().is_none() || job.committed {
                continue;
            }
            let Some(prepared) = job.prepared() else { continue };
            if let Some(name) = written_as(&prepared.plan, instance) {
                writers.push((job.id(), name.clone()));
            }
        }
        writers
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
    for edit in &plan.edits {
        // A rename puts the instance under its new name.
        if let Edit::InstancePut { instance } = edit
            && instance.uuid == of.uuid
        {
            return Some(&instance.name);
        }
        if let Edit::CopiesSettle { instance, .. } = edit
            && *instance == of.name
        {
            return Some(instance);
        }
    }
    None
}
