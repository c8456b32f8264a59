//! OP_CLUSTER_ROLL: starts, resumes or aborts a roll, which takes nodes through maintenance one at a time. OP_NODE_ROLL does
//! the work.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    calls::HostCall,
    locks::{LockName, Locks},
    model::{Cluster, NodeMode, Roll, RollStage},
    names::NodeName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::{lookup, plan_parts},
        examples,
        node::{maintenance, roll::proceed},
    },
};

/// Enough for a slow server's reboot, or for the resync after it.
const TIMEOUT_S_DEFAULT: u32 = 1_800;

/// A change of the cluster's roll.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollAction {
    #[default]
    Start,
    /// Repeats the stage at which it stopped.
    Resume,
    /// Resumes it without running the current node's scripts.
    Skip,
    /// Forgets it, and leaves the nodes as they are.
    Abort,
}

impl RollAction {
    pub fn as_str(self) -> &'static str {
        match self {
            RollAction::Start => "start",
            RollAction::Resume => "resume",
            RollAction::Skip => "skip",
            RollAction::Abort => "abort",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [Self::Start, Self::Resume, Self::Skip, Self::Abort]
            .into_iter()
            .find(|action| action.as_str() == text)
    }
}

/// The operation that controls a roll. Options that are given with a resumption apply to the rest of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRoll {
    pub action: RollAction,
    /// In order. Empty for all online nodes, with the master last.
    pub nodes: Vec<NodeName>,
    /// Fails unless each host reboots.
    pub expect_reboot: bool,
    /// Runs the scripts even though instances that cannot be moved run on the node.
    pub ignore_unmovable: bool,
    /// The limit of each wait.
    pub timeout_s: Option<u32>,
}

impl ClusterRoll {
    fn start(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let mut nodes = self.nodes.clone();
        if nodes.is_empty() {
            nodes.extend(
                given.cluster.nodes.values().filter(|node| !node.offline).map(|node| node.name.clone()),
            );
            nodes.sort_by_key(|name| *name == given.cluster.master);
        }
        let mut seen = BTreeSet::new();
        for name in &nodes {
            lookup::node_online(given.cluster, name)?;
            maintenance::handover(given, name)?;
            if !seen.insert(name) {
                return Err(Refusal::invalid(format!("node {name} is named twice")));
            }
        }
        let (current, pending) = nodes.split_first().expect("the master is online");
        let roll = Roll {
            chain: given.context.seed,
            done: Vec::new(),
            current: current.clone(),
            stage: RollStage::Prepare,
            pending: pending.to_vec(),
            expect_reboot: self.expect_reboot,
            ignore_unmovable: self.ignore_unmovable,
            timeout_ms: u64::from(self.timeout_s.unwrap_or(TIMEOUT_S_DEFAULT)) * 1000,
        };
        Ok(proceed(Plan::new().harmless(plan_parts::host(HostCall::CheckScripts { nodes })), Some(roll)))
    }

    fn resumed(&self, given: CheckInput<'_>, roll: &Roll) -> Roll {
        Roll {
            chain: given.context.seed,
            expect_reboot: roll.expect_reboot || self.expect_reboot,
            ignore_unmovable: roll.ignore_unmovable || self.ignore_unmovable,
            timeout_ms: self.timeout_s.map_or(roll.timeout_ms, |seconds| u64::from(seconds) * 1000),
            ..roll.clone()
        }
    }
}

impl Operation for ClusterRoll {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_ROLL",
        title: "roll of",
        action: "roll",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster roll",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.nodes.iter_mut().map(KnownName::Node).collect()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Roll)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        if self.timeout_s == Some(0) {
            return Err(Refusal::invalid("the timeout is 0, but must be at least 1 s".to_owned()));
        }
        let Some(roll) = given.cluster.roll.as_deref() else {
            return match self.action {
                RollAction::Start => self.start(given),
                RollAction::Resume | RollAction::Skip | RollAction::Abort => {
                    Err(Refusal::wrong_state("there is no unfinished roll".to_owned()))
                }
            };
        };
        let (name, mut plan) = (&roll.current, Plan::new());
        let node = lookup::node_online(given.cluster, name).ok();
        let roll = match self.action {
            RollAction::Start => {
                return Err(Refusal::wrong_state(format!(
                    "an earlier roll is unfinished at {name}: use --resume, --skip or --abort"
                )));
            }
            _ if !self.nodes.is_empty() => {
                return Err(Refusal::invalid("only a new roll takes nodes".to_owned()));
            }
            RollAction::Resume => Some(self.resumed(given, roll)),
            RollAction::Skip if node.is_none() => self.resumed(given, roll).next_node(),
            RollAction::Skip => Some(Roll { stage: RollStage::Restore, ..self.resumed(given, roll) }),
            RollAction::Abort => {
                if node.is_some_and(|node| node.mode() == Some(NodeMode::Maintenance)) {
                    plan.warnings
                        .push(format!("{name} stays in maintenance: gnt-node maintenance off {name}"));
                }
                None
            }
        };
        Ok(proceed(plan, roll))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = ClusterRoll { nodes: vec![examples::node_name("node3")], ..ClusterRoll::default() };
        vec![(examples::node3_empty(), examples::context(), op)]
    }
}
