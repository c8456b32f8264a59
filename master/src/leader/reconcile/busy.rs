//! The instances that a job is working on. Reconcilers leave them alone, and ignore other users' jobs that only wait.

use std::collections::BTreeMap;

use muster_core::{
    engine::Job,
    locks::{LockMode, LockName, Locks},
    names::InstanceName,
    ops::Op,
};

use crate::driver::view::View;

/// The locks of some jobs at one moment, each with its strongest mode and a job that has it in that mode.
#[derive(Debug, Default)]
pub(crate) struct BusyInstances(BTreeMap<String, (LockMode, u64)>);

/// Whether a job holds its locks, or is a reconciler's own, which it must not submit again.
pub(crate) fn occupies(job: &Job, is_own: impl Fn(&Op) -> bool) -> bool {
    job.stage().is_some()
        || (!job.is_unlocked() && job.submission.is_automatic() && is_own(&job.submission.op))
}

impl BusyInstances {
    pub(crate) fn of(jobs: impl IntoIterator<Item = (u64, Locks)>) -> Self {
        let mut names = BTreeMap::new();
        for (job, locks) in jobs {
            for (name, mode) in locks.iter() {
                let known = names.entry(name.to_owned()).or_insert((mode, job));
                if mode > known.0 {
                    *known = (mode, job);
                }
            }
        }
        BusyInstances(names)
    }

    /// Collects the locks of the jobs that count.
    pub(crate) fn observe(view: &View, counts: impl Fn(&Job) -> bool) -> Self {
        let jobs = view.jobs().into_iter().map(|view| view.job).filter(|job| counts(job));
        Self::of(jobs.map(|job| (job.id(), job.submission.locks())))
    }

    /// Returns a job whose locks conflict with these.
    pub(crate) fn conflict(&self, locks: &Locks) -> Option<u64> {
        locks.iter().find_map(|(name, mode)| {
            let (held, job) = self.0.get(name)?;
            (mode.max(*held) == LockMode::Exclusive).then_some(*job)
        })
    }

    /// Returns a job that locks the instance or the whole cluster.
    pub(crate) fn holder(&self, instance: &InstanceName) -> Option<u64> {
        self.conflict(&Locks::within_cluster().exclusive(LockName::Instance(instance)))
    }

    pub(crate) fn contains(&self, instance: &InstanceName) -> bool {
        self.holder(instance).is_some()
    }
}

#[cfg(test)]
mod tests {
    use muster_core::names::NodeName;

    use super::*;

    fn instance_name(name: &str) -> InstanceName {
        InstanceName::parse(name).unwrap()
    }

    #[test]
    fn an_instance_is_busy_while_a_job_needs_it_or_the_whole_cluster() {
        let mail = instance_name("mail1");
        let is_busy = |jobs: &[Locks]| BusyInstances::of((1..).zip(jobs.to_vec())).contains(&mail);
        let locks = |name| Locks::within_cluster().exclusive(LockName::Instance(&instance_name(name)));
        assert!(is_busy(&[locks("db1"), locks("mail1")]));
        assert!(is_busy(&[Locks::cluster()]));
        assert!(is_busy(&[Locks::within_cluster().shared(LockName::Instance(&mail))]));
        let node = Locks::within_cluster().exclusive(LockName::Node(&NodeName::parse("node3").unwrap()));
        assert!(!is_busy(&[locks("db1"), node]));
        assert!(!is_busy(&[]));
    }
}
