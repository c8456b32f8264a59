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
    for instance in cluster.instances.values().filter(|instance| !instance.offline) {
        let be = cluster.be_of(instance);
        *all.entry(&instance.primary).or_insert(0) += be.memory_mib();
        if instance.up {
            *up.entry(&instance.primary).or_insert(0) += be.memory_mib();
            for secondary in instance.secondaries().into_iter().filter(|_| be.auto_balance) {
                *moved.entry((secondary, &instance.primary)).or_insert(0) += be.memory_mib();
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
    use muster_core::{model::Instance, ops::examples, params::Overrides};

    use super::*;

    /// Checks a cluster whose instances inherit 1000 MiB. Only mail1 is up: it runs on node2, with its replicas on node3.
    fn found(change: fn(&mut Instance), node2: u64, node3: u64) -> Vec<(String, String, bool)> {
        let mut cluster = examples::cluster();
        cluster.defaults.be = Overrides::from_pairs([("maxmem", "1000")]).unwrap();
        cluster.instances.update(|instance| {
            (instance.params.be, instance.up) = (Overrides::default(), instance.name.as_str() == "mail1");
            change(instance);
        });
        let memory =
            [("node2", node2), ("node3", node3)].map(|(name, mib)| (NodeName::parse(name).unwrap(), mib));
        let mut findings = Findings::default();
        memory_findings(&cluster, &memory.into(), &mut findings);
        findings.0.into_iter().map(|one| (one.object, one.code, one.error)).collect()
    }

    fn finding(node: &str, code: &str, error: bool) -> (String, String, bool) {
        (node.to_owned(), code.to_owned(), error)
    }

    #[test]
    fn memory_that_is_promised_too_often_is_found() {
        assert_eq!(found(|_| (), 9_000, 9_000), []);
        assert_eq!(found(|_| (), 900, 9_000), [finding("node2", "ENODEMEM", true)]);
        assert_eq!(found(|_| (), 9_000, 900), [finding("node3", "ENODEN1", false)]);
    }

    #[test]
    fn offline_and_unbalanced_instances_need_no_reserve() {
        assert_eq!(found(|it| it.up = false, 900, 900), [finding("node2", "ENODEMEM", false)]);
        assert_eq!(found(|it| (it.up, it.offline) = (false, true), 900, 900), []);
        let unbalanced =
            |it: &mut Instance| it.params.be = Overrides::from_pairs([("auto_balance", "no")]).unwrap();
        assert_eq!(found(unbalanced, 900, 900), [finding("node2", "ENODEMEM", true)]);
    }
}
