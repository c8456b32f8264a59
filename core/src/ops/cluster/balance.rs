//! OP_CLUSTER_BALANCE: runs a balancing plan, with one job for each step.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    locks::Locks,
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, DisksReplace, FollowUp, InstanceMigrate, KnownName, ObjectKind, Op, Operation, Plan,
        Refusal, RequiredRole, Row, SubmitContext, common::plan_parts, examples,
    },
};

/// The workflow that runs the plan that the operator has seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBalance {
    pub steps: Vec<BalanceStep>,
}

/// A migration if the primary changes, and otherwise a change of the secondary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceStep {
    pub instance: InstanceName,
    pub from_primary: NodeName,
    pub from_secondary: Option<NodeName>,
    pub primary: NodeName,
    pub secondary: Option<NodeName>,
    /// Neighbours with the same number run side by side.
    pub batch: u32,
}

impl BalanceStep {
    fn operation(&self) -> Op {
        let instance = self.instance.clone();
        if self.primary == self.from_primary {
            DisksReplace { new_secondary: self.secondary.clone(), ..DisksReplace::new(instance) }.into()
        } else {
            let node = Some(self.primary.clone());
            InstanceMigrate { node, allow_failover: true, ..InstanceMigrate::new(instance) }.into()
        }
    }

    fn job(&self) -> FollowUp {
        FollowUp { stage: Some(self.batch), ..FollowUp::new(self.operation()) }
    }

    fn starts_from(&self, cluster: &Cluster) -> bool {
        cluster.instances.get(&self.instance).is_some_and(|instance| {
            instance.primary == self.from_primary && plan_parts::secondary(instance) == self.from_secondary
        })
    }
}

impl ClusterBalance {
    /// Returns a job for each step, with a stage for each batch.
    pub fn jobs(&self) -> Vec<FollowUp> {
        self.steps.iter().map(BalanceStep::job).collect()
    }

    /// Returns the jobs that one commit may create. The last child of a longer plan runs the rest of it.
    fn children(&self) -> Vec<FollowUp> {
        if self.steps.len() <= FollowUp::COUNT_MAX {
            return self.jobs();
        }
        let (own, rest) = self.steps.split_at(FollowUp::COUNT_MAX - 1);
        let rest = FollowUp::new(ClusterBalance { steps: rest.to_vec() });
        own.iter().map(BalanceStep::job).chain([rest]).collect()
    }
}

impl Operation for ClusterBalance {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_BALANCE",
        title: "balancing of",
        action: "balance",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Operator,
        command: "gnt-cluster balance",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        let mut names = Vec::new();
        for step in &mut self.steps {
            let primaries = [&mut step.from_primary, &mut step.primary].into_iter();
            names.extend(
                primaries.chain(&mut step.from_secondary).chain(&mut step.secondary).map(KnownName::Node),
            );
            names.push(KnownName::Instance(&mut step.instance));
        }
        names
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Each job is checked under its own locks.
        Locks::default()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let mut seen = BTreeSet::new();
        for step in &self.steps {
            if seen.insert(&step.instance) && !step.starts_from(given.cluster) {
                return Err(Refusal::conflict(format!(
                    "{} has been moved or removed: make a new plan",
                    step.instance
                )));
            }
        }
        Ok(self.children())
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let step = |batch, nodes: [&str; 4]| {
            let [from_primary, from_secondary, primary, secondary] = nodes.map(examples::node_name);
            let (from_secondary, secondary) = (Some(from_secondary), Some(secondary));
            let instance = examples::instance_name("mail1");
            BalanceStep { instance, from_primary, from_secondary, primary, secondary, batch }
        };
        let steps = vec![
            step(0, ["node2", "node3", "node3", "node2"]),
            step(1, ["node3", "node2", "node3", "node1"]),
        ];
        vec![(examples::in_sync("mail1"), examples::context(), ClusterBalance { steps })]
    }
}
