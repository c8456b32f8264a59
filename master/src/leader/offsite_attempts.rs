//! The jobs and failures of uploads, drills and the upkeep of remotes that this master has seen.

use std::{collections::BTreeMap, sync::Mutex};

use muster_core::{engine::Job, model::Cluster, ops::TaskKey};
use muster_host::lock;

use super::backups::Failure;

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The jobs whose outcome has not been seen yet.
    pub(super) jobs: BTreeMap<u64, TaskKey>,
    pub(super) failures: BTreeMap<TaskKey, Failure>,
}

#[derive(Debug, Default)]
pub(crate) struct Attempts(pub(super) Mutex<Seen>);

impl Attempts {
    /// Follows a user's job once it makes a call, so that a mistake in its command does not count as a failure.
    pub(crate) fn follow(&self, cluster: &Cluster, job: &Job) {
        if let Some(key) = TaskKey::of(cluster, &job.submission.op).filter(|_| !job.committed) {
            lock(&self.0).jobs.insert(job.id(), key);
        }
    }
}
