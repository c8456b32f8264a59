//! The instance policy that applies to an instance, and its violations.

use std::collections::BTreeSet;

use super::{Cluster, Instance};
use crate::{ipolicy::InstancePolicy, names::NodeName};

/// Most instances that the warnings about a changed policy name.
const WARNINGS_MAX: usize = 10;

impl Cluster {
    /// Returns the policy for instances on a node: its group's, over the cluster's.
    pub fn ipolicy_on(&self, node: &NodeName) -> InstancePolicy {
        let cluster = &self.defaults.ipolicy;
        self.group_of(node).map_or_else(|| cluster.clone(), |group| group.ipolicy.inheriting(cluster))
    }

    /// Describes each limit of its primary node's policy that an instance exceeds.
    pub fn policy_violations(&self, instance: &Instance) -> Vec<String> {
        let policy = self.ipolicy_on(&instance.primary);
        if policy.is_empty() {
            return Vec::new();
        }
        let sizes: Vec<u64> = instance.data_disks().iter().map(|disk| disk.size_mib).collect();
        let mut violations =
            policy.violations(instance.template, &self.be_of(instance), &sizes, instance.nics.len());
        let others = instance
            .disks
            .iter()
            .map(|disk| instance.template_of(disk))
            .filter(|it| *it != instance.template);
        violations
            .extend(BTreeSet::from_iter(others).into_iter().filter_map(|it| policy.template_violation(it)));
        violations
    }

    /// Warns of the instances that violate their policy in this configuration, and did not in the one `before`.
    pub(crate) fn new_policy_violations(&self, before: &Cluster) -> Vec<String> {
        let warning = |instance: &Instance| {
            let violations = self.policy_violations(instance);
            let is_new = !violations.is_empty() && before.policy_violations(instance).is_empty();
            is_new.then(|| {
                format!("instance {} now violates the policy: {}", instance.name, violations.join("; "))
            })
        };
        let mut all = self.instances.values().filter_map(warning);
        let mut warnings: Vec<String> = all.by_ref().take(WARNINGS_MAX).collect();
        let more = all.count();
        warnings.extend((more > 0).then(|| format!("so do {more} more: gnt-cluster verify lists them")));
        warnings
    }
}
