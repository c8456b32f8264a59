//! Keeps a team's job out of the queues for the locks of other projects.
//!
//! A request can name things that are not its project's: a new name, an address, or the name of another team's backups. A job
//! that waited for those locks would delay everybody behind it, for as long as its own project's jobs last. So it queues only
//! for its *own* locks, and takes the others when its turn has come, or is refused.

use uuid::Uuid;

use super::{Engine, Submission};
use crate::{
    locks::Locks,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::Refusal,
};

/// Returns the instance that has the name of a lock, if it is the lock of an instance.
fn locked_instance<'a>(cluster: &'a Cluster, lock: &str) -> Option<&'a Instance> {
    cluster.instances.get(&InstanceName::parse(lock.strip_prefix("instance:")?).ok()?)
}

/// Whether a lock is on something that another project has, or on an instance's name that anybody could take.
fn is_foreign(cluster: &Cluster, project: Uuid, lock: &str) -> bool {
    let is_other = |instance: &Instance| instance.project != project;
    match lock.split_once(':') {
        Some(("instance", _)) => locked_instance(cluster, lock).is_none_or(is_other),
        Some(("ip", ip)) => {
            ip.parse().ok().and_then(|ip| cluster.instances.with_ip(ip)).is_some_and(is_other)
        }
        Some(("export", place)) => {
            let Some((name, Ok(node))) =
                place.split_once('@').map(|(name, node)| (name, NodeName::parse(node)))
            else {
                return false;
            };
            let holder = InstanceName::parse(name).ok().and_then(|name| cluster.instances.get(&name));
            let mut exports =
                cluster.exports.values().filter(|it| it.node == node && it.instance.as_str() == name);
            holder.is_some_and(is_other) || exports.any(|it| cluster.project_of_export(it) != Some(project))
        }
        Some(_) | None => false,
    }
}

impl Engine {
    /// Returns the locks for which a job queues.
    pub(super) fn own_locks(&self, job: &Submission) -> Locks {
        match (job.context.confined_to(), &self.cluster) {
            (Some(project), Some(cluster)) => {
                job.locks().only(|lock| !is_foreign(cluster, project.uuid, lock))
            }
            _ => job.locks(),
        }
    }

    /// Adds the other locks to those that a job has just been granted. Returns false if it must wait for its own project again.
    pub(super) fn complete_locks(&mut self, id: u64) -> Result<bool, Refusal> {
        let job = &self.jobs[&id].submission;
        let (Some(project), Some(cluster)) = (job.context.confined_to(), &self.cluster) else {
            return Ok(true);
        };
        let needed = job.locks();
        if *self.locks.locks_of(id) == needed {
            return Ok(true);
        }
        self.confine(id, cluster)?;
        let taken = needed
            .iter()
            .filter_map(|(lock, _)| locked_instance(cluster, lock))
            .find(|it| it.project != project.uuid);
        if let Some(taken) = taken {
            // A description only plans other jobs, and treats the instance as absent.
            if job.op.described_name().is_some() {
                return Ok(true);
            }
            let refusal = Refusal::already_exists(format!("instance {} already exists", taken.name));
            return Err(refusal.about("instance", &taken.name));
        }
        let holders = self.locks.holders().filter(|(other, held)| *other != id && held.conflicts(&needed));
        let rivals = Vec::from_iter(holders.map(|(other, _)| &self.jobs[&other].submission));
        if rivals.iter().any(|rival| rival.context.project.as_ref().is_none_or(|it| it.uuid != project.uuid))
        {
            return Err(Refusal::conflict(
                "a job of another project is using the same name or address: try again later".to_owned(),
            ));
        }
        let is_free = rivals.is_empty();
        if is_free {
            self.locks.seize(id, needed);
        } else {
            self.locks.requeue(id, job.priority.value(), needed);
        }
        Ok(is_free)
    }
}
