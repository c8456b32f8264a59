//! OP_MASTER_FAILOVER: makes another node the master. The old master starts the job and the new one finishes it.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    hooks::Env,
    locks::Locks,
    model::{Cluster, Node, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole,
        Row,
        common::{hooks, lookup},
        examples,
    },
};

/// The operation that makes a master candidate the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterFailover {
    pub new_master: NodeName,
}

/// The configuration changes that make a node the master. One that was elected may have been marked offline or drained. One in
/// maintenance stays there.
pub(crate) fn master_edits(cluster: &Cluster, new: &NodeName) -> Vec<Edit> {
    let is_marked =
        |node: &&Node| (node.offline || node.drained) && node.mode() != Some(NodeMode::Maintenance);
    let unmarked = cluster.nodes.get(new).filter(is_marked).map(|node| Edit::NodePut {
        node: Node { offline: false, drained: false, out_of_service: None, ..node.clone() },
    });
    std::iter::once(Edit::MasterSet { node: new.clone() }).chain(unmarked).collect()
}

impl Operation for MasterFailover {
    const ROW: Row = Row {
        op_id: "OP_MASTER_FAILOVER",
        title: "master failover to",
        action: "fail over the master to",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Local,
        command: "gnt-cluster master-failover",
        hooks1: Some(HookRow::new(
            "master-failover",
            "OP_CLUSTER_MASTERFAILOVER",
            "the new master",
            hooks::ALL_NODES,
        )),
        hooks2: None,
    };
    /// The old master.
    type Checked = NodeName;

    fn target(&self) -> String {
        self.new_master.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.new_master)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // None: it must not wait for jobs that hang on the host that is to be left. Jobs go on under the new master.
        Locks::default()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<NodeName, Refusal> {
        if self.new_master == given.cluster.master {
            return Err(Refusal::wrong_state(format!("node {} is already the master", self.new_master)));
        }
        let node = lookup::node_online(given.cluster, &self.new_master)?;
        if node.drained {
            return Err(Refusal::node_unavailable(format!(
                "node {} is drained and cannot become the master",
                node.name
            )));
        }
        if !node.master_candidate {
            return Err(Refusal::wrong_state(format!(
                "node {name} is not a master candidate; to make it one, an admin can run: gnt-node modify --master-candidate yes {name}",
                name = node.name
            )));
        }
        Ok(given.cluster.master.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, old: &NodeName) -> Hooks {
        let all = given.cluster.nodes.keys().cloned().collect();
        Hooks::on(HookNodes { pre: vec![self.new_master.clone()], post: all })
            .with(Env::new().set("OLD_MASTER", old.as_str()).set("NEW_MASTER", self.new_master.as_str()))
    }

    fn plan(&self, given: CheckInput<'_>, _old: &NodeName) -> Plan {
        // Final: a cancel that came while the master changes could not take that back. One that fails has changed nothing.
        let mut plan = Plan::new().last(Call::Master(MasterCall::HandOver { to: self.new_master.clone() }));
        if let Some(address) = given.cluster.master_address.clone() {
            // It takes the address by itself. This waits for that, so that the command can say whether it has it.
            let advice =
                "the new master keeps retrying, and gnt-cluster verify reports the problem until it succeeds"
                    .to_owned();
            plan = plan.kept(Call::Master(MasterCall::TakeAddress { address: Some(address) }), advice);
        }
        master_edits(given.cluster, &self.new_master).into_iter().fold(plan, Plan::edit)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let new_master = examples::node_name("node2");
        let op = MasterFailover { new_master };
        let with_address =
            Cluster { master_address: Some(examples::master_address()), ..examples::candidate("node2") };
        vec![
            (examples::candidate("node2"), examples::context(), op.clone()),
            (with_address, examples::context(), op),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, new: &str, text: &str| {
            let op = MasterFailover { new_master: examples::node_name(new) };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::candidate("node2");
        check(&cluster, "node1", "node node1 is already the master");
        check(&cluster, "node9", "there is no node node9");
        check(&cluster, "node3", "node node3 is not a master candidate");
        check(&examples::offline("node2"), "node2", "marked offline");
        check(&examples::drained("node2"), "node2", "is drained");
    }
}
