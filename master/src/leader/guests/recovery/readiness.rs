//! Predicts whether an instance would be recovered if its primary died now, from the planner's own conditions and jobs.

use std::sync::Arc;

use muster_core::{
    engine::Job,
    model::{Cluster, Instance},
    ops::InstanceStart,
    recovery,
};
use muster_host::wall_clock_ms;
use muster_proto::v1;

use super::{
    planner::{Waits, exemption, failover_job, fence_job, loss_job},
    state::Recovery,
};
use crate::{
    driver::QueueRules,
    leader::{cluster_handle::ClusterHandle, guests::watcher::Watcher, reconcile::urgent},
};

/// The cluster-wide inputs of the prediction.
pub(crate) struct Readiness<'a> {
    cluster: &'a Cluster,
    hold: Option<String>,
    queue_rules: QueueRules,
    /// Blocked jobs that a recovery does not interrupt.
    blocked: Vec<Arc<Job>>,
    waits: Arc<Waits>,
}

impl<'a> Readiness<'a> {
    pub(crate) fn new(
        recovery: &Recovery,
        watcher: &Watcher,
        handle: &ClusterHandle,
        cluster: &'a Cluster,
    ) -> Self {
        let queue_rules = handle.view.queue_rules();
        let hold = recovery.hold(watcher, handle).or_else(|| queue_rules.pause());
        let jobs = handle.view.jobs().into_iter().map(|view| view.job);
        let blocked = jobs.filter(|job| job.is_blocked() && !job.yields_to_recovery()).collect();
        Readiness { cluster, hold, queue_rules, blocked, waits: recovery.waits() }
    }

    /// Describes the recovery of an instance that wants it.
    pub(crate) fn info(&self, instance: &Instance) -> Option<v1::RecoveryInfo> {
        (instance.up && self.cluster.wants_recovery(instance)).then(|| v1::RecoveryInfo {
            obstacle: self
                .check(instance)
                .err()
                .or_else(|| self.hold.clone())
                .or_else(|| self.queue_obstacle(instance)),
            waiting_for: self.waits.instances.get(&instance.name).cloned(),
            recovered_ms: instance.recovered_ms.first().copied(),
        })
    }

    fn check(&self, instance: &Instance) -> Result<(), String> {
        recovery::check_proof(self.cluster, instance)?;
        recovery::check_rate(instance, wall_clock_ms())?;
        if instance.primary == self.cluster.master {
            recovery::check_candidates(self.cluster)?;
        }
        let exempt = self.cluster.nodes.get(&instance.primary).and_then(exemption);
        exempt.map_or(Ok(()), |state| Err(format!("its primary {} {state}", instance.primary)))
    }

    /// Returns why one of the recovery's jobs would not run.
    fn queue_obstacle(&self, instance: &Instance) -> Option<String> {
        let (primary, failover) = (&instance.primary, failover_job(instance));
        let start = (InstanceStart::new(instance.name.clone()).into(), failover.1.clone());
        let fence = instance.needs_node_fence().then(|| fence_job(primary));
        [loss_job(primary), failover, start].into_iter().chain(fence).find_map(|(op, reason)| {
            let mut lasting = self.blocked.iter().filter(|job| !job.is_blocked_on(primary));
            match lasting.find(|job| job.submission.locks().conflicts(&op.locks())).map(|job| job.id()) {
                Some(job) => {
                    Some(format!("job {job} is blocked, and keeps its locks until `gnt-job repair {job}`"))
                }
                None => self.queue_rules.obstacle(urgent(op, reason)),
            }
        })
    }
}
