//! OP_NODE_REJOIN: takes back a lost node that answers again. The master submits it twice: to put the node on probation, and
//! to end that.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::lookup, examples,
    },
};

/// The operation that returns a lost node to service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRejoin {
    pub name: NodeName,
    pub ends_probation: bool,
}

impl Operation for NodeRejoin {
    const ROW: Row = Row {
        op_id: "OP_NODE_REJOIN",
        title: "return of",
        action: "take back node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Admin,
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Option<NodeMode>;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Node(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Option<NodeMode>, Refusal> {
        if !self.ends_probation {
            return lookup::lost_since_ms(given.cluster, &self.name).map(|_| Some(NodeMode::Probation));
        }
        if lookup::node(given.cluster, &self.name)?.mode() != Some(NodeMode::Probation) {
            return Err(Refusal::wrong_state(format!("node {} is not on probation", self.name)));
        }
        Ok(None)
    }

    fn plan(&self, _given: CheckInput<'_>, mode: &Option<NodeMode>) -> Plan {
        Plan::new().edit(Edit::NodeModeSet { node: self.name.clone(), mode: *mode })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = NodeRejoin { name: examples::node_name("node2"), ends_probation: false };
        vec![(examples::lost("mail1"), examples::context(), op)]
    }
}
