//! An index of instances by node, for work on all nodes: a scan for each would take quadratic time.

use std::collections::BTreeMap;

use super::{Cluster, Instance};
use crate::names::NodeName;

/// The instances that run on each node, or have a replica or a snapshot there.
pub struct InstancesByNode<'a>(BTreeMap<&'a NodeName, Vec<&'a Instance>>);

impl<'a> InstancesByNode<'a> {
    pub fn new(cluster: &'a Cluster) -> Self {
        let mut index = BTreeMap::<_, Vec<&Instance>>::new();
        for instance in cluster.instances.values() {
            let others =
                instance.owned_volumes().map(|(node, _)| node).filter(|node| **node != instance.primary);
            for node in others.chain([&instance.primary]) {
                let listed = index.entry(node).or_default();
                if listed.last().is_none_or(|last| !std::ptr::eq(*last, instance)) {
                    listed.push(instance);
                }
            }
        }
        Self(index)
    }

    /// Lists a node's instances by name.
    pub fn on(&self, node: &NodeName) -> &[&'a Instance] {
        self.0.get(node).map_or(&[], Vec::as_slice)
    }
}
