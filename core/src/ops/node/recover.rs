//! OP_NODE_RECOVER: declares a silent node lost. From this commit on it gets no degrade permit, and the master fences it and
//! recovers its instances, each in a job of its own.

use serde::{Deserialize, Serialize};

use crate::{
    calls::HostCall,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::Locks,
    model::{Cluster, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, Condition, HookNodes, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal,
        RequiredRole, Row, SubmitContext,
        common::{hooks, plan_parts},
        examples,
    },
    text::counted,
};

/// The operation that starts the recovery of a node's instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecover {
    pub name: NodeName,
}

impl Operation for NodeRecover {
    const ROW: Row = Row {
        op_id: "OP_NODE_RECOVER",
        title: "recovery of",
        action: "recover node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node recover",
        hooks1: Some(HookRow::both("node-recover", "OP_NODE_RECOVER", "the master")),
        hooks2: Some(HookRow::both("node-recover", "OP_NODE_RECOVER", "the master")),
    };
    type Checked = Condition;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Jobs that hang on the node may hold its lock.
        Locks::within_cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Condition, Refusal> {
        let condition = Condition::InService(self.name.clone());
        condition.check(given.cluster)?;
        Ok(condition)
    }

    fn hooks(&self, given: CheckInput<'_>, _condition: &Condition) -> Hooks {
        let nodes = HookNodes::both(vec![given.cluster.master.clone()]);
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::on(nodes).with(Env::new().set("NODE_NAME", self.name.as_str())),
            HooksVersion::V2 => Hooks::node(given, hooks::node_before(given, &self.name)).at(nodes),
        }
    }

    fn plan(&self, given: CheckInput<'_>, condition: &Condition) -> Plan {
        let left =
            given.cluster.primaries_on(&self.name).filter(|it| it.up && !given.cluster.wants_recovery(it));
        let warning = Some(left.count()).filter(|count| *count > 0).map(|count| {
            format!(
                "{} without on_failure=recover will stay on {}",
                counted(count, "running instance"),
                self.name
            )
        });
        let mode = Some(NodeMode::Lost { since_ms: given.context.now_ms, fenced: false });
        Plan { condition: Some(condition.clone()), warnings: Vec::from_iter(warning), ..Plan::new() }
            .harmless(plan_parts::host(HostCall::CheckSilent { node: self.name.clone() }))
            .edit(Edit::NodeModeSet { node: self.name.clone(), mode })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(examples::cluster(), examples::context(), NodeRecover { name: examples::node_name("node2") })]
    }
}
