//! OP_NODE_FENCE: runs the fence command for a lost node, and records its success. It is a job of its own so that a command
//! that hangs does not delay mirrored instances, which need no fence.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, HostCall, MasterCall},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, Condition, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole,
        Rescue, Row, SubmitContext,
        common::{lookup, plan_parts},
        examples,
    },
};

/// The operation that fences a lost node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFence {
    pub name: NodeName,
}

impl Operation for NodeFence {
    const ROW: Row = Row {
        op_id: "OP_NODE_FENCE",
        title: "fencing of",
        action: "fence node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Admin,
        command: "",
        hooks1: None,
        hooks2: None,
    };
    /// The call, and the time at which the node was declared lost.
    type Checked = (MasterCall, u64);

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { rescue: Some(Rescue::Fence), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        // Shared, so that it waits for no job that merely uses the node. The node still cannot return meanwhile.
        Locks::within_cluster().shared(LockName::Node(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let since_ms = lookup::lost_since_ms(given.cluster, &self.name)?;
        let command = given.cluster.fence_command.clone();
        let command =
            command.ok_or_else(|| Refusal::wrong_state("the cluster has no fence command".to_owned()))?;
        let address = given.cluster.nodes[&self.name].primary_ip;
        Ok((MasterCall::Fence { node: self.name.clone(), address, command }, since_ms))
    }

    fn plan(&self, _given: CheckInput<'_>, (fence, since_ms): &Self::Checked) -> Plan {
        let (node, since_ms) = (self.name.clone(), *since_ms);
        Plan { condition: Some(Condition::StillLost { node: node.clone(), since_ms }), ..Plan::new() }
            .harmless(plan_parts::host(HostCall::CheckSilent { node: node.clone() }))
            .harmless(Call::Master(fence.clone()))
            .edit(Edit::NodeModeSet { node, mode: Some(NodeMode::Lost { since_ms, fenced: true }) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(examples::lost("mail1"), examples::context(), NodeFence { name: examples::node_name("node2") })]
    }
}
