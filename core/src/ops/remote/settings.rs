//! The settings of a remote in a request, and the parts that the plans of its operations share.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{BackupCall, Call, RemoteTask},
    locks::{LockName, Locks},
    model::{
        Cluster,
        backup::{DAY_MS, Retention},
    },
    names::NodeName,
    offsite::{Location, Remote},
    ops::{
        Refusal,
        common::{lookup, plan_parts},
    },
    text,
};

const PARALLEL_MAX: u32 = 8;

/// Settings of a remote. Absent ones keep their value or their default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSettings {
    pub location: Option<Location>,
    /// The answer of `StoreRemoteSecrets`.
    pub secrets_id: Option<Uuid>,
    pub node: Option<NodeName>,
    pub keep_last: Option<u32>,
    pub keep_daily: Option<u32>,
    pub keep_weekly: Option<u32>,
    pub keep_monthly: Option<u32>,
    pub bandwidth: Option<u32>,
    pub parallel: Option<u32>,
    pub window_ms: Option<u64>,
    pub append_only: Option<bool>,
    pub read_only: Option<bool>,
}

impl RemoteSettings {
    pub(super) fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::ClusterParameters);
        self.node.iter().map(LockName::Node).fold(locks, Locks::shared)
    }

    pub(super) fn apply(&self, cluster: &Cluster, before: Remote) -> Result<Remote, Refusal> {
        let after = Remote {
            location: self.location.clone().unwrap_or(before.location),
            secrets_id: self.secrets_id.unwrap_or(before.secrets_id),
            node: self.node.clone().unwrap_or(before.node),
            retention: Retention {
                last: self.keep_last.unwrap_or(before.retention.last),
                daily: self.keep_daily.unwrap_or(before.retention.daily),
                weekly: self.keep_weekly.unwrap_or(before.retention.weekly),
                monthly: self.keep_monthly.unwrap_or(before.retention.monthly),
            },
            bandwidth: self.bandwidth.unwrap_or(before.bandwidth),
            parallel: self.parallel.unwrap_or(before.parallel),
            window_ms: self.window_ms.unwrap_or(before.window_ms),
            is_append_only: self.append_only.unwrap_or(before.is_append_only),
            is_read_only: self.read_only.unwrap_or(before.is_read_only),
            ..before
        };
        // The shorter retention of the two would prune the backups of both.
        let is_twin = |it: &&Remote| {
            let [own, other] = [&after, *it].map(|it| it.location.as_str().trim_end_matches('/'));
            it.name != after.name && own == other
        };
        Err(Refusal::invalid(if let Some(twin) = cluster.offsite.remotes.values().find(is_twin) {
            format!("remote {} already has the location {}", twin.name, twin.location.as_str())
        } else if after.retention.last == 0 {
            "the newest backup is always kept: --keep-last must be at least 1, not 0".to_owned()
        } else if !(1..=PARALLEL_MAX).contains(&after.parallel) {
            format!("the number of parallel uploads must be from 1 to {PARALLEL_MAX}, not {}", after.parallel)
        } else if !(1000..=30 * DAY_MS).contains(&after.window_ms) {
            format!("the window must be from 1 s to 30 days, not {}", text::duration(after.window_ms))
        } else {
            return Ok(after);
        }))
    }
}

/// Returns a remote, if its node can be used.
pub(super) fn reachable(cluster: &Cluster, remote: &Remote) -> Result<Remote, Refusal> {
    lookup::node_with_disks(cluster, &remote.node).map(|_| remote.clone())
}

pub(super) fn call(remote: &Remote, task: RemoteTask) -> Call {
    plan_parts::backup(&remote.node, BackupCall::Remote { remote: remote.access(), task })
}
