//! OP_CERTIFICATES_RENEW: renews the keys and certificates of nodes, optionally under a new CA. An unreachable node is
//! left for the next run.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::NodeName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, common::lookup,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificatesRenew {
    /// Empty for all that are not offline.
    pub nodes: Vec<NodeName>,
    /// Replaces the CA and the master key; for all nodes only.
    pub new_ca: bool,
}

impl Operation for CertificatesRenew {
    const ROW: Row = Row {
        op_id: "OP_CERTIFICATES_RENEW",
        title: "certificate renewal for",
        action: "renew the certificates of",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster renew-certs",
        hooks1: None,
        hooks2: None,
    };
    /// The nodes, each once, by name.
    type Checked = Vec<NodeName>;

    fn target(&self) -> String {
        let names: Vec<&str> = self.nodes.iter().map(NodeName::as_str).collect();
        names.join(", ")
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.nodes.iter_mut().map(KnownName::Node).collect()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Which nodes these are is known later: whoever else writes nodes' records holds this name shared.
        Locks::within_cluster().exclusive(LockName::Certificates)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Vec<NodeName>, Refusal> {
        if self.new_ca && !self.nodes.is_empty() {
            return Err(Refusal::invalid("--new-ca applies to all nodes: omit the node names".to_owned()));
        }
        if self.nodes.is_empty() {
            let online = given.cluster.nodes.values().filter(|node| !node.offline);
            return Ok(online.map(|node| node.name.clone()).collect());
        }
        let mut names = Vec::new();
        for name in &self.nodes {
            names.push(lookup::node_online(given.cluster, name)?.name.clone());
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn plan(&self, given: CheckInput<'_>, names: &Vec<NodeName>) -> Plan {
        let mut plan = Plan::new();
        if self.new_ca {
            plan = plan.last(Call::Master(MasterCall::CaReplace));
        }
        let offline = given.cluster.nodes.values().filter(|node| self.nodes.is_empty() && node.offline);
        let offline: Vec<&str> = offline.map(|node| node.name.as_str()).collect();
        if !offline.is_empty() {
            plan.warnings.push(format!(
                "skipped nodes that are marked offline: {names}; once they are online, run: gnt-cluster renew-certs {again}",
                names = offline.join(", "),
                again = offline.join(" ")
            ));
        }
        for node in names {
            // A node that was renewed uses its new certificate at once: it must be pinned, a cancel notwithstanding.
            let advice = format!("once it is reachable, run: gnt-cluster renew-certs {node}");
            plan = plan
                .kept(Call::Master(MasterCall::CertificateRenew { node: node.clone() }), advice)
                .edit(Edit::NodePin { node: node.clone(), fingerprint: None });
        }
        if self.new_ca {
            let advice = "run gnt-cluster renew-certs --new-ca again".to_owned();
            plan = plan.kept(Call::Master(MasterCall::CaEnd), advice);
        }
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let all = CertificatesRenew { nodes: Vec::new(), new_ca: false };
        let one = CertificatesRenew { nodes: vec![examples::node_name("node3")], new_ca: false };
        let new_ca = CertificatesRenew { nodes: Vec::new(), new_ca: true };
        vec![
            (examples::cluster(), examples::context(), all),
            (examples::cluster(), examples::context(), new_ca),
            (examples::offline("node2"), examples::context(), one),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, names: &[&str], new_ca: bool, text: &str| {
            let nodes = names.iter().copied().map(examples::node_name).collect();
            let op = CertificatesRenew { nodes, new_ca };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(
            &examples::cluster(),
            &["node1", "node4"],
            false,
            "there is no node node4; did you mean node1?",
        );
        check(&examples::offline("node2"), &["node2"], false, "node node2 is marked offline");
        check(&examples::cluster(), &["node2"], true, "--new-ca applies to all nodes");
    }

    #[test]
    fn all_leaves_offline_nodes_out_and_names_them() {
        let cluster = examples::offline("node2");
        let op = CertificatesRenew { nodes: Vec::new(), new_ca: false };
        let context = examples::context();
        let names = op
            .check(CheckInput {
                cluster: &cluster,
                context: &context,
                local: &cluster.master,
                undone: &[],
                hosts: None,
            })
            .unwrap();
        assert_eq!(names, ["node1", "node3"].map(examples::node_name));
        let warnings = |op| examples::prepared(&op, &cluster, &context, &cluster.master).plan.warnings;
        let text = "skipped nodes that are marked offline: node2; once they are online, run: gnt-cluster renew-certs node2";
        assert_eq!(warnings(op), [text]);
        // Who names the others knows what he leaves out.
        assert!(warnings(CertificatesRenew { nodes: names, new_ca: false }).is_empty());
    }
}
