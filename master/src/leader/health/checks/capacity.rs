//! Reports the rules of placement that the cluster breaks: overcommitted nodes, N+1, and misplaced instances.

use muster_core::{
    model::Cluster,
    placement::{Hosts, Model, Problem, ProblemKind},
    verify::VerifyCode,
};

use super::findings::Findings;

pub(super) fn capacity_findings(cluster: &Cluster, hosts: &Hosts, findings: &mut Findings) {
    for Problem { kind, object, text } in Model::of(cluster, hosts).problems() {
        match kind {
            ProblemKind::OutOfMemory => findings.error("node", object, VerifyCode::NodeMemory, text),
            ProblemKind::Memory => findings.warning("node", object, VerifyCode::NodeMemory, text),
            ProblemKind::Disk => findings.warning("node", object, VerifyCode::NodeDisk, text),
            ProblemKind::Vcpus => findings.warning("node", object, VerifyCode::NodeCpu, text),
            ProblemKind::Redundancy => findings.warning("node", object, VerifyCode::NodeNPlusOne, text),
            ProblemKind::Rule => findings.warning("instance", object, VerifyCode::InstancePlacement, text),
            // The checks of instances report these.
            ProblemKind::Offline => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        facts::NodeFacts, model::Instance, names::NodeName, ops::examples, params::Overrides, placement::Host,
    };

    use super::*;

    /// Checks a cluster whose instances inherit 1000 MiB. It has only mail1, which runs on node2 with its replicas on node3.
    fn found(change: fn(&mut Instance), node2: u64, node3: u64) -> Vec<(String, String, bool)> {
        let mut cluster = examples::cluster();
        cluster.defaults.be = Overrides::from_pairs([("maxmem", "1000")]).unwrap();
        let mail1 = cluster.instances.iter().filter(|(name, _)| name.as_str() == "mail1");
        cluster.instances = mail1.map(|(name, instance)| (name.clone(), instance.clone())).collect();
        cluster.instances.update(|instance| {
            instance.params.be = Overrides::default();
            change(instance);
        });
        cluster.defaults.ipolicy.host_memory_mib = Some(0);
        let known = [("node2", node2), ("node3", node3)].map(|(name, mib)| {
            let facts = NodeFacts { memory_mib: Some(mib), cpus: Some(8), ..NodeFacts::default() };
            (
                NodeName::parse(name).unwrap(),
                Host { facts, disk_mib: Some(1 << 20), ..Host::default() }.into(),
            )
        });
        let hosts = Hosts { known: known.into_iter().collect(), ..Hosts::default() };
        let mut findings = Findings::default();
        capacity_findings(&cluster, &hosts, &mut findings);
        findings.all.into_iter().map(|one| (one.object, one.code.as_str().to_owned(), one.error)).collect()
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
        assert_eq!(
            found(|it| it.up = false, 900, 900),
            [finding("node2", "ENODEMEM", false), finding("node3", "ENODEN1", false)]
        );
        assert_eq!(found(|it| (it.up, it.offline) = (false, true), 900, 900), []);
        let unbalanced =
            |it: &mut Instance| it.params.be = Overrides::from_pairs([("auto_balance", "no")]).unwrap();
        assert_eq!(found(unbalanced, 900, 900), [finding("node2", "ENODEMEM", true)]);
    }
}
