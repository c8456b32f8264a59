//! The conditions for automatic recovery. Each error is a clause about the instance or the cluster.

use crate::{
    devices::Device,
    disk_template::Reach,
    model::{Cluster, CopyState, Instance, Mirror, NodeMode},
    params::OnFailure,
    storage::VolumeRef,
    text::{counted, duration},
};

/// With fewer master candidates, the death of one leaves no majority to grant a permit or to recover a guest.
pub const CANDIDATES_MIN: usize = 3;
/// An instance is recovered at most this often in [`RECOVERIES_WINDOW_MS`], because it may be what crashes its hosts.
pub const RECOVERIES_MAX: usize = 2;
const RECOVERIES_WINDOW_MS: u64 = 3_600_000;
/// The warning that precedes any advice to mark a node offline while it has instances to recover.
pub const WAIT_ADVICE: &str = "first wait for the automatic recovery of its instances with on_failure=recover \
    (`gnt-cluster watcher info`), because marking the node offline ends it";

impl Cluster {
    /// Whether an instance has `on_failure=recover`. This is cheaper than resolving its parameters.
    pub fn wants_recovery(&self, instance: &Instance) -> bool {
        let value = instance.params.be.get("on_failure").or_else(|| self.defaults.be.get("on_failure"));
        value == Some(OnFailure::Recover.as_str())
    }
}

/// Whether the death of an instance's primary calls for its recovery.
pub fn is_covered(cluster: &Cluster, instance: &Instance) -> bool {
    instance.up && cluster.wants_recovery(instance) && check_storage(cluster, instance).is_ok()
}

/// Counts the master candidates, up to [`CANDIDATES_MIN`].
pub(super) fn candidates(cluster: &Cluster) -> usize {
    cluster.nodes.values().filter(|node| node.master_candidate).take(CANDIDATES_MIN).count()
}

/// Checks that the masters survive the loss of one host.
///
/// # Errors
/// When there are too few candidates.
pub fn check_candidates(cluster: &Cluster) -> Result<(), String> {
    match candidates(cluster) {
        CANDIDATES_MIN.. => Ok(()),
        count => Err(format!(
            "the cluster has {}, and recovery needs {CANDIDATES_MIN} (gnt-node modify --master-candidate yes NODE)",
            counted(count, "master candidate")
        )),
    }
}

/// Checks that there is a way to prove that an instance's old guest has stopped writing.
///
/// # Errors
/// When its disks are local, or shared with nothing to fence them.
pub fn check_storage(cluster: &Cluster, instance: &Instance) -> Result<(), String> {
    let template = instance.template.as_str();
    match instance.template.reach() {
        Reach::Primary => Err(format!(
            "its disks exist only on its primary node (template {template}; gnt-instance modify -t mirror mirrors them)"
        )),
        Reach::Secondary | Reach::AnyNode
            if cluster.fence_command.is_none() && instance.needs_node_fence() =>
        {
            let kind = instance.shared_volumes().map(VolumeRef::kind).find(|kind| !kind.fences);
            let template = kind.map_or(template, |kind| kind.template.as_str());
            Err(format!(
                "the template {template} needs a fence command (gnt-cluster modify --fence-command PATH)"
            ))
        }
        Reach::Secondary | Reach::AnyNode => Ok(()),
    }
}

/// Checks that an instance could be recovered without losing a write if its primary were lost now.
///
/// # Errors
/// As [`check_storage`], and when a disk has no usable replica.
pub fn check_proof(cluster: &Cluster, instance: &Instance) -> Result<(), String> {
    check_storage(cluster, instance)?;
    for (index, disk) in instance.disks.iter().enumerate().filter(|(_, disk)| disk.is_local()) {
        // A failover promotes the first consistent replica.
        let consistent = disk.mirrors.iter().find(|replica| replica.state == CopyState::Consistent);
        let Some(replica) = consistent.or(disk.mirrors.first()) else {
            return Err(format!("disk {} has no replica", disk.label(index)));
        };
        if let Some(defect) = defect(cluster, instance, replica) {
            return Err(format!("the replica of disk {} on {} {defect}", disk.label(index), replica.node));
        }
    }
    Ok(())
}

fn defect(cluster: &Cluster, instance: &Instance, replica: &Mirror) -> Option<&'static str> {
    let node = cluster.nodes.get(&replica.node);
    if replica.state == CopyState::Inconsistent {
        Some("is inconsistent")
    } else if replica.state == CopyState::Stale || instance.has_permit_for(replica) {
        Some("is stale")
    } else if cluster.copies_follow(instance) && instance.guard_of(replica).is_none() {
        Some("has no write guard yet")
    } else if node.is_none_or(|node| node.offline) {
        Some("is on an offline node")
    } else if node.is_some_and(|node| node.mode() == Some(NodeMode::Maintenance)) {
        Some("is on a node in maintenance")
    } else {
        None
    }
}

/// Checks the limit on an instance's recoveries.
///
/// # Errors
/// When it has been reached.
pub fn check_rate(instance: &Instance, now_ms: u64) -> Result<(), String> {
    let recent = instance.recovered_ms.iter().filter(|at| now_ms.abs_diff(**at) < RECOVERIES_WINDOW_MS);
    if recent.count() >= RECOVERIES_MAX {
        let window = duration(RECOVERIES_WINDOW_MS);
        return Err(format!("it has been recovered {RECOVERIES_MAX} times within {window}"));
    }
    Ok(())
}
