//! The instances and files that jobs change during a verification, which therefore cannot be checked.
//!
//! The configuration, the jobs and the nodes' states are read one after another, with waits in between. So everything
//! that a job worked on at any time during the verification is skipped. That covers jobs running at the start or at the
//! end, jobs that started and finished in between, and any difference between the configuration before and after. A job
//! that is waiting, also for its scripts, or that is running its post hooks changes nothing: it may stay for hours, and
//! hides nothing.

use std::{collections::BTreeSet, iter::once, sync::Arc};

use muster_core::{
    calls::{Call, NodeCall},
    devices::{NICS_MAX, VOLUMES_MAX},
    engine::{Job, Stage},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
};

use crate::driver::view::View;

/// The instances and files that jobs worked on during a verification.
#[derive(Debug, Default)]
pub(crate) struct Busy {
    files: BTreeSet<String>,
    instances: BTreeSet<String>,
    locks: Vec<Locks>,
    /// Jobs that had done their work at the beginning, but for those that were finished.
    done: BTreeSet<u64>,
    finished: BTreeSet<u64>,
}

impl Busy {
    /// What jobs have in their hands now.
    pub(crate) fn begin(view: &View) -> Self {
        let jobs = view.jobs();
        let finished = view.finished_jobs().iter().map(|job| job.id).collect();
        let mut busy = Busy { finished, ..Busy::default() };
        busy.add(jobs.iter().map(|view| view.job.clone()).filter(|job| at(job) == At::Work));
        if let Some(cluster) = view.cluster() {
            busy.add_trash(&cluster);
        }
        busy.done = jobs.iter().filter(|view| at(&view.job) == At::End).map(|view| view.job.id()).collect();
        busy
    }

    /// The jobs that were finished since the beginning, and had not done their work then.
    pub(crate) fn finished_since(&self, view: &View) -> Vec<u64> {
        let finished = view.finished_jobs().into_iter().map(|job| job.id);
        finished.filter(|id| !self.finished.contains(id) && !self.done.contains(id)).collect()
    }

    /// All of it from the beginning until now, where the configuration was `before` then.
    pub(crate) fn end(
        mut self,
        view: &View,
        finished: Vec<Arc<Job>>,
        before: &Cluster,
        after: &Cluster,
    ) -> Self {
        let done = std::mem::take(&mut self.done);
        let begun = |job: &Arc<Job>| at(job) != At::Beginning && !done.contains(&job.id());
        let present = view.jobs().into_iter().map(|view| view.job).filter(begun);
        self.add(present.chain(finished));
        // An entry of the trash may have just begun or ended.
        self.add_trash(before);
        self.add_trash(after);
        for (one, other) in [(before, after), (after, before)] {
            let changed = |instance: &&Instance| other.instances.get(&instance.name) != Some(*instance);
            for instance in one.instances.values().filter(changed) {
                self.instances.insert(instance.name.to_string());
                self.files.extend(files(instance));
            }
            let changed = one.exports.iter().filter(|(uuid, _)| !other.exports.contains_key(*uuid));
            self.files.extend(changed.map(|(_, export)| export.directory().to_string()));
        }
        self
    }

    /// Adds the files whose deletion the trash holds back. They are no orphans.
    fn add_trash(&mut self, cluster: &Cluster) {
        for cleanup in cluster.cleanups.values().filter(|cleanup| cleanup.trash.is_some()) {
            self.files.extend(cleanup.call.file().map(|uuid| uuid.to_string()));
            if let Call::Node(_, NodeCall::DiskRemove { disk }) = &cleanup.call {
                self.files.insert(disk.id().to_string());
            }
        }
    }

    fn add(&mut self, jobs: impl Iterator<Item = Arc<Job>>) {
        for job in jobs {
            self.files.extend(files_of(&job));
            // A blocked job works on nothing: what it left is to be seen.
            if job.blocked_call().is_none() {
                self.locks.push(job.submission.locks());
            }
        }
    }

    /// Whether a job makes, moves or removes a file, an export or a copy.
    pub(crate) fn has_file(&self, uuid: &str) -> bool {
        self.files.contains(uuid)
    }

    /// Whether a job works on an instance.
    pub(crate) fn has_instance(&self, instance: &Instance) -> bool {
        // The lock of the whole cluster is no lock of its instances: their guests go on.
        let own = Locks::default().exclusive(LockName::Instance(&instance.name));
        self.instances.contains(instance.name.as_str()) || self.locks.iter().any(|job| job.conflicts(&own))
    }
}

/// How far a job is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum At {
    /// It has changed nothing.
    Beginning,
    /// It changes something, or a node has not said that it has stopped.
    Work,
    /// It changes nothing any more.
    End,
}

fn at(job: &Job) -> At {
    match job.stage() {
        Some(Stage::Placing(_) | Stage::PreHooks) => At::Beginning,
        Some(Stage::Step { .. } | Stage::Cleanup { .. } | Stage::Undo { .. } | Stage::Blocked { .. }) => {
            At::Work
        }
        Some(Stage::PostHooks) => At::End,
        None if job.is_unlocked() => At::End,
        None => At::Beginning,
    }
}

/// An instance's guest, disks and copies.
fn files(instance: &Instance) -> impl Iterator<Item = String> {
    let disks = instance.owned_volumes().map(|(_, volume)| volume.name);
    once(instance.uuid).chain(disks).map(|uuid| uuid.to_string())
}

/// Files and guests that a job makes or removes.
fn files_of(job: &Job) -> impl Iterator<Item = String> {
    let plan = job.prepared().map(|prepared| &prepared.plan);
    let named = plan.into_iter().flat_map(|plan| {
        let cleanups = plan.cleanups.iter().filter_map(|(call, _)| call.file());
        cleanups.chain(plan.steps.iter().filter_map(|step| step.call.file()))
    });
    // A job that has ended has no plan any more. It drew one position for its object, and at most three for each device.
    let derived = (0..=3 * (VOLUMES_MAX + NICS_MAX)).map(|position| job.submission.context.uuid(position));
    named.chain(derived).map(|uuid| uuid.to_string())
}

#[cfg(test)]
mod tests {
    use muster_core::{
        engine::{JobPhase, Outcome, Submission},
        ops::{InstanceStart, Op, examples},
    };

    use super::*;

    fn instance<'a>(cluster: &'a Cluster, name: &str) -> &'a Instance {
        cluster.instances.values().find(|instance| instance.name.as_str() == name).unwrap()
    }

    fn start(id: u64, cluster: &Cluster, name: &str) -> Job {
        let instance = instance(cluster, name).name.clone();
        Job::new(Submission::example(id, Op::InstanceStart(InstanceStart::new(instance))))
    }

    #[test]
    fn what_a_job_has_at_any_time_is_left_out() {
        let cluster = examples::cluster();
        let ended = |id: u64, name: &str| {
            let mut job = start(id, &cluster, name);
            job.phase = JobPhase::Done { outcome: Outcome::Success, prepared: None };
            job
        };
        let view = View::default();
        view.publish_jobs([start(2, &cluster, "web1"), ended(6, "null1"), start(7, &cluster, "db1")]);
        let busy = Busy::begin(&view);
        view.publish_jobs([ended(2, "web1"), ended(8, "mail1")]);
        let went = ended(9, "db1");
        view.finish_jobs([Arc::new(ended(6, "null1").brief()), Arc::new(went.brief())]);
        assert_eq!(busy.finished_since(&view), [9]);
        let busy = busy.end(&view, vec![Arc::new(went)], &cluster, &cluster);
        let had = |name: &str| busy.has_instance(instance(&cluster, name));
        assert_eq!([had("web1"), had("mail1"), had("db1")], [true, true, true], "they came and went");
        assert!(!had("null1"), "it was over before");
        let context = start(8, &cluster, "mail1").submission.context;
        assert!(busy.has_file(&context.uuid(1).to_string()), "it may make that");
    }

    #[test]
    fn what_was_changed_meanwhile_is_left_out() {
        let before = examples::cluster();
        let mut after = before.clone();
        let web1 = instance(&before, "web1").name.clone();
        after.instances.get_mut(&web1).unwrap().generation += 1;
        let busy = Busy::default().end(&View::default(), Vec::new(), &before, &after);
        assert!(busy.has_instance(instance(&after, "web1")) && !busy.has_instance(instance(&after, "db1")));
        for file in files(instance(&before, "web1")) {
            assert!(busy.has_file(&file), "{file}");
        }
        let gone = before.exports.keys().next().copied().unwrap();
        after.exports.remove(&gone);
        assert!(
            Busy::default().end(&View::default(), Vec::new(), &before, &after).has_file(&gone.to_string())
        );
    }

    #[test]
    fn the_lock_of_the_whole_cluster_hides_no_guest() {
        let busy = Busy { locks: vec![Locks::cluster()], ..Busy::default() };
        assert!(!busy.has_instance(instance(&examples::cluster(), "web1")));
    }
}
