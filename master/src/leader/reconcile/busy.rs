//! The instances that a job locks or waits to lock. Reconcilers leave them alone.

use std::collections::BTreeSet;

use muster_core::{
    locks::{LockName, Locks},
    names::InstanceName,
};

/// The locks of the unfinished jobs at one moment.
#[derive(Debug, Default)]
pub(crate) struct BusyInstances {
    /// A job needs the whole cluster.
    all: bool,
    locks: BTreeSet<String>,
}

impl BusyInstances {
    pub(crate) fn of(jobs: &[Locks]) -> Self {
        let part = Locks::within_cluster();
        BusyInstances {
            all: jobs.iter().any(|job| part.conflicts(job)),
            locks: jobs.iter().flat_map(Locks::iter).map(|(name, _)| name.to_owned()).collect(),
        }
    }

    pub(crate) fn contains(&self, instance: &InstanceName) -> bool {
        self.all || (!self.locks.is_empty() && self.locks.contains(&LockName::Instance(instance).to_string()))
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
        let is_busy = |jobs: &[Locks]| BusyInstances::of(jobs).contains(&mail);
        let locks = |name| Locks::within_cluster().exclusive(LockName::Instance(&instance_name(name)));
        assert!(is_busy(&[locks("db1"), locks("mail1")]));
        assert!(is_busy(&[Locks::cluster()]));
        assert!(is_busy(&[Locks::within_cluster().shared(LockName::Instance(&mail))]));
        let node = Locks::within_cluster().exclusive(LockName::Node(&NodeName::parse("node3").unwrap()));
        assert!(!is_busy(&[locks("db1"), node]));
        assert!(!is_busy(&[]));
    }
}
