//! OP_CLUSTER_VERIFY: runs the site's own verification checks. It changes nothing. Its post hooks run on all nodes, and
//! their output is its result (hook rule R7).

use serde::{Deserialize, Serialize};

use crate::{
    hooks::Env,
    locks::Locks,
    model::Cluster,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row, common::hooks, examples,
    },
};

/// The operation that runs the site's checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterVerify {}

impl Operation for ClusterVerify {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_VERIFY",
        title: "verification of",
        action: "verify",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Operator,
        command: "gnt-cluster verify",
        hooks1: None,
        hooks2: Some(HookRow::post_only("cluster-verify", "OP_CLUSTER_VERIFY_GROUP", hooks::ALL_NODES)),
    };
    type Checked = ();

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { post_hooks_decide: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
    }

    fn check(&self, _given: CheckInput<'_>) -> Result<(), Refusal> {
        Ok(())
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &()) -> Hooks {
        let cluster = given.cluster;
        let own = Env::new().list("CLUSTER_TAGS", &cluster.tags.to_texts());
        let own = cluster
            .nodes
            .values()
            .fold(own, |env, node| env.list(&format!("NODE_TAGS_{}", node.name), &node.tags.to_texts()));
        let nodes = HookNodes { pre: Vec::new(), post: cluster.nodes.keys().cloned().collect() };
        Hooks::cluster(given).at(nodes).with(own)
    }

    fn plan(&self, _given: CheckInput<'_>, _checked: &()) -> Plan {
        Plan::new()
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        vec![(examples::cluster(), examples::context(), ClusterVerify {})]
    }
}
