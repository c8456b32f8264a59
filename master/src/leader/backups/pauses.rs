//! The pauses between the attempts of a backup task.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_core::{
    model::Cluster,
    offsite::{TaskKey, TaskKind},
};
use muster_host::lock;

use crate::leader::reconcile::{Backoff, RetryPolicy};

fn retries(kind: TaskKind) -> RetryPolicy {
    let (first_s, max_s) = match kind {
        // Every attempt may freeze the guest and read its disks.
        TaskKind::Backup => (300, 4 * 3600),
        // Every attempt restores all disks.
        TaskKind::Drill => (900, 24 * 3600),
        TaskKind::Check | TaskKind::Prune | TaskKind::Save | TaskKind::Upload => (15, 3600),
        TaskKind::Follow | TaskKind::Standby => (15, 1800),
    };
    RetryPolicy { first: Duration::from_secs(first_s), max: Duration::from_secs(max_s) }
}

/// The pause after each task's last failure, with the number of the job that has failed.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Mutex<Option<BTreeMap<TaskKey, (u64, Backoff)>>>);

impl Pauses {
    /// Starts a pause for each new failure, and returns the tasks that must wait. A new master tries again at once.
    pub(crate) fn pausing(&self, cluster: &Cluster, now: Instant) -> BTreeSet<TaskKey> {
        let mut known = lock(&self.0);
        let of_instances = cluster.offsite.histories.values().flat_map(|it| &it.failures);
        let of_remotes = cluster.offsite.remotes.values().flat_map(|it| &it.state.failures);
        let mut pauses = BTreeMap::new();
        for failure in of_instances.chain(of_remotes) {
            let fresh = Backoff::new(retries(failure.task.kind), failure.attempts, now);
            let pause = match known.as_ref().map(|known| known.get(&failure.task)) {
                None => (failure.job, fresh.without_pause(now)),
                // A caller may have read the configuration before that failure.
                Some(Some(&(job, pause))) if job >= failure.job => (job, pause),
                Some(_) => (failure.job, fresh),
            };
            pauses.insert(failure.task.clone(), pause);
        }
        let waiting =
            pauses.iter().filter(|(_, (_, pause))| !pause.is_over(now)).map(|(key, _)| key.clone()).collect();
        *known = Some(pauses);
        waiting
    }
}
