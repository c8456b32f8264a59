//! OP_NODE_ROLL: advances `gnt-cluster roll` by one [`RollStage`].
//!
//! A roll is a chain of jobs. Each submits the jobs of its stage and then its own successor, which depends on their success.
//! So the first failure stops the roll, and a new master continues it like any other job.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::maintenance::{self, NodeMaintenance};
use crate::{
    calls::HostCall,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Node, NodeMode, Roll, RollStage},
    names::NodeName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::{lookup, plan_parts},
        examples,
    },
};

/// One link in the chain of a roll.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRoll {
    pub name: NodeName,
    /// See [`Roll::chain`].
    pub chain: Uuid,
}

/// Adds the edit that stores a roll, and the job that continues it.
pub(in crate::ops) fn proceed(plan: Plan, roll: Option<Roll>) -> Plan {
    let next = roll.as_ref().map(|roll| NodeRoll { name: roll.current.clone(), chain: roll.chain });
    next.into_iter().fold(plan, Plan::then).edit(Edit::RollSet { roll: roll.map(Arc::new) })
}

impl NodeRoll {
    fn maintenance(&self, on: bool) -> NodeMaintenance {
        NodeMaintenance {
            name: self.name.clone(),
            on,
            ignore_unmovable: false,
            keep_instances: true,
            copy_disks: false,
        }
    }

    fn wait(&self, plan: Plan, roll: &Roll) -> Plan {
        plan.harmless(plan_parts::host(HostCall::AwaitReady {
            node: self.name.clone(),
            timeout_ms: roll.timeout_ms,
        }))
    }

    /// Empties the node, or runs its scripts if it is empty.
    fn service(&self, given: CheckInput<'_>, node: &Node, roll: &Roll) -> Result<(Plan, RollStage), Refusal> {
        let moves = maintenance::moves(given, &self.name, Default::default(), roll.ignore_unmovable)?;
        if let Some(handover) = maintenance::handover(given, &self.name)? {
            return Ok((Plan::new().then(handover), RollStage::Prepare));
        }
        if node.mode() != Some(NodeMode::Maintenance) || !moves.follow_ups.is_empty() {
            let moves = moves.follow_ups.into_iter().map(|job| job.op);
            return Ok((
                moves.fold(Plan::new().then(self.maintenance(true)), Plan::then),
                RollStage::Service,
            ));
        }
        let Roll { expect_reboot, timeout_ms, .. } = *roll;
        let scripts =
            HostCall::RunScripts { node: self.name.clone(), boot_id: None, expect_reboot, timeout_ms };
        Ok((self.wait(moves, roll).harmless(plan_parts::host(scripts)), RollStage::Restore))
    }
}

impl Operation for NodeRoll {
    const ROW: Row = Row {
        op_id: "OP_NODE_ROLL",
        title: "roll of",
        action: "roll node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Admin,
        command: "",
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
        // Without the cluster's lock: a job that waits for that would hold up the resyncs for which this one waits.
        Locks::default().exclusive(LockName::Roll)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let roll =
            given.cluster.roll.as_deref().filter(|it| it.chain == self.chain && it.current == self.name);
        let mut roll = roll
            .cloned()
            .ok_or_else(|| Refusal::conflict("its roll has been aborted or resumed".to_owned()))?;
        let node = lookup::node_online(given.cluster, &self.name)?;
        let (plan, stage) = match roll.stage {
            RollStage::Prepare => (self.wait(Plan::new(), &roll), RollStage::Service),
            RollStage::Service => self.service(given, node, &roll)?,
            RollStage::Restore | RollStage::Rejoin if node.mode() == Some(NodeMode::Maintenance) => {
                (Plan::new().then(self.maintenance(false)), RollStage::Rejoin)
            }
            RollStage::Restore | RollStage::Rejoin => {
                roll.done.push(self.name.clone());
                return Ok(proceed(self.wait(Plan::new(), &roll), roll.next_node()));
            }
        };
        Ok(proceed(plan, Some(Roll { stage, ..roll })))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let example = |stage| {
            let (name, chain, mut cluster) =
                (examples::node_name("node3"), Uuid::max(), examples::node3_empty());
            let roll = Roll {
                chain,
                done: Vec::new(),
                current: name.clone(),
                stage,
                pending: Vec::new(),
                expect_reboot: true,
                ignore_unmovable: false,
                timeout_ms: 60_000,
            };
            cluster.roll = Some(Arc::new(roll));
            let mode = (stage == RollStage::Service).then_some(NodeMode::Maintenance);
            cluster.nodes.get_mut(&name).expect("it is an example").set_mode(mode);
            (cluster, examples::context(), NodeRoll { name, chain })
        };
        [RollStage::Rejoin, RollStage::Service].map(example).into()
    }
}
