//! OP_NODE_MAINTENANCE: drains a node, exempts it from recovery and moves its primary instances away, or ends that. Replicas
//! stay, and stay in sync for as long as the host is up.

use serde::{Deserialize, Serialize};

use super::relocate::{MoveOptions, Relocation};
use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, KnownName, MasterFailover, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        SubmitContext, common::lookup, examples,
    },
};

/// The operation that starts or ends a node's maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMaintenance {
    pub name: NodeName,
    pub on: bool,
    /// Leaves running instances that cannot be moved.
    pub ignore_unmovable: bool,
    /// Also moves instances with unmirrored local disks, by copying those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy_disks: bool,
    /// Submits no jobs to move instances.
    pub keep_instances: bool,
}

/// Returns the job that hands the master role to another candidate, if the node has it.
pub(in crate::ops) fn handover(
    given: CheckInput<'_>,
    node: &NodeName,
) -> Result<Option<MasterFailover>, Refusal> {
    if *node != given.cluster.master {
        return Ok(None);
    }
    let answers = |name: &&NodeName| given.hosts.is_none_or(|hosts| !hosts.unreachable.contains(*name));
    // A node that a roll has finished will not have to hand over again.
    let done = given.cluster.roll.iter().flat_map(|roll| &roll.done);
    let mut jobs = done
        .chain(given.cluster.nodes.keys())
        .filter(answers)
        .map(|name| MasterFailover { new_master: name.clone() });
    jobs.find(|op| op.check(given).is_ok()).map(Some).ok_or_else(|| Refusal::wrong_state(format!(
"node {node} is the master, and no other master candidate can take over (it must be reachable and not drained)"
)))
}

/// Plans the jobs that move a node's primary instances. A stopped instance that cannot be moved is no obstacle.
pub(super) fn moves(
    given: CheckInput<'_>,
    node: &NodeName,
    options: MoveOptions,
    ignore_unmovable: bool,
) -> Result<Plan, Refusal> {
    let mut relocation = Relocation::new(given, node, options);
    for instance in relocation.primaries() {
        relocation.leave_primary(instance);
    }
    Ok(relocation.for_maintenance(ignore_unmovable)?.plan())
}

impl Operation for NodeMaintenance {
    const ROW: Row = Row {
        op_id: "OP_NODE_MAINTENANCE",
        title: "maintenance of",
        action: "change the maintenance mode of",
        object: ObjectKind::Node,
        required_role: RequiredRole::Admin,
        command: "gnt-node maintenance",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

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

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let node = lookup::node_online(given.cluster, &self.name)?;
        let set = |mode| Edit::NodeModeSet { node: self.name.clone(), mode };
        if !self.on {
            if node.mode() != Some(NodeMode::Maintenance) {
                return Err(Refusal::wrong_state(format!("node {} is not in maintenance", self.name)));
            }
            return Ok(Plan::new().edit(set(None)));
        }
        let plan = if self.keep_instances {
            Plan::new()
        } else {
            moves(
                given,
                &self.name,
                MoveOptions { copy_disks: self.copy_disks, ..MoveOptions::default() },
                self.ignore_unmovable,
            )?
        };
        Ok(match handover(given, &self.name)? {
            Some(handover) => Plan::new().then(handover).then(self.clone()),
            None => plan.edit(set(Some(NodeMode::Maintenance))),
        })
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let name = examples::node_name("node2");
        let op = NodeMaintenance {
            name,
            on: true,
            ignore_unmovable: false,
            keep_instances: false,
            copy_disks: false,
        };
        vec![(examples::in_sync("mail1"), examples::context(), op)]
    }
}
