//! Checks that nodes have enough memory for their instances, including after the failure of another node.

use std::collections::BTreeMap;

use muster_core::{model::Cluster, names::NodeName, text::size};

use super::findings::Findings;
use crate::leader::cluster_handle::ClusterHandle;

/// The memory of each node that says how much it has, in MiB.
pub(super) fn memory_of_nodes(handle: &ClusterHandle, cluster: &Cluster) -> BTreeMap<NodeName, u64> {
    let online = cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only);
    let told = online
        .filter_map(|node| Some((node.name.clone(), handle.nodes.state(&node.name)?.0.memory_total_mib)));
    told.collect()
}

/// What is promised against what there is.
pub(super) fn memory_findings(cluster: &Cluster, memory: &BTreeMap<NodeName, u64>, findings: &mut Findings) {
    let (mut up, mut all, mut moved) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for instance in cluster.instances.values() {
        *all.entry(&instance.primary).or_insert(0) += instance.memory_mib;
        if instance.up {
            *up.entry(&instance.primary).or_insert(0) += instance.memory_mib;
            for secondary in instance.secondaries() {
                *moved.entry((secondary, &instance.primary)).or_insert(0) += instance.memory_mib;
            }
        }
    }
    let of = |sums: &BTreeMap<&NodeName, u64>, node: &NodeName| sums.get(node).copied().unwrap_or(0);
    for (node, total) in memory {
        let (up, all) = (of(&up, node), of(&all, node));
        if up > *total {
            let text = format!("has {} of memory, but its running instances need {}", size(*total), size(up));
            findings.error("node", node, "ENODEMEM", text);
        } else if all > *total {
            let text = format!(
                "has {} of memory, but its instances need {} once all are started",
                size(*total),
                size(all)
            );
            findings.warning("node", node, "ENODEMEM", text);
        }
    }
    for ((node, failed), needed) in &moved {
        let Some(left) = memory.get(node).and_then(|total| total.checked_sub(of(&up, node))) else {
            continue;
        };
        if *needed > left {
            let text = format!(
                "has too little memory for the instances of {failed} if that node fails: they need {}, but only {} is free",
                size(*needed),
                size(left)
            );
            findings.warning("node", node, "ENODEN1", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn memory_that_is_promised_too_often_is_found() {
        let mut cluster = examples::cluster();
        cluster.instances.update(|instance| {
            (instance.memory_mib, instance.up) = (1_000, instance.name.as_str() == "mail1");
        });
        // mail1 runs on node2 and has its copy on node3.
        let found = |node2, node3| {
            let memory =
                [("node2", node2), ("node3", node3)].map(|(name, mib)| (NodeName::parse(name).unwrap(), mib));
            let mut findings = Findings::default();
            memory_findings(&cluster, &memory.into(), &mut findings);
            findings.0.into_iter().map(|one| (one.object, one.code, one.error)).collect::<Vec<_>>()
        };
        let finding = |node: &str, code: &str, error| (node.to_owned(), code.to_owned(), error);
        assert_eq!(found(9_000, 9_000), []);
        assert_eq!(found(900, 9_000), [finding("node2", "ENODEMEM", true)]);
        assert_eq!(found(9_000, 900), [finding("node3", "ENODEN1", false)]);
    }
}
