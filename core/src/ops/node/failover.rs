//! OP_NODE_FAILOVER: fails over all primary instances of a node, with one job for each.

use serde::{Deserialize, Serialize};

use crate::{
    locks::Locks,
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, FollowUp, InstanceFailover, KnownName, ObjectKind, Operation, PlacementOptions, Plan,
        Refusal, RequiredRole, Row, SubmitContext, common::lookup, examples,
    },
};

/// The workflow that fails a node's instances over. One that cannot leave does not stop the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFailover {
    pub name: NodeName,
    pub ignore_consistency: bool,
    /// The node, which is marked offline, runs nothing any more.
    pub fenced: bool,
    pub shutdown_timeout_s: Option<u32>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

impl NodeFailover {
    /// Returns the failover of one instance. As in an evacuation, it may use the N+1 reserve.
    pub fn of(&self, instance: InstanceName) -> InstanceFailover {
        InstanceFailover {
            ignore_consistency: self.ignore_consistency,
            fenced: self.fenced,
            shutdown_timeout_s: self.shutdown_timeout_s,
            placement: PlacementOptions {
                ignore_soft_errors: true,
                best_effort: true,
                ..self.placement.clone()
            },
            ..InstanceFailover::new(instance)
        }
    }
}

impl Operation for NodeFailover {
    const ROW: Row = Row {
        op_id: "OP_NODE_FAILOVER",
        title: "failover of the instances of",
        action: "fail over the instances of",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node failover",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Each job is checked under its own locks.
        Locks::default()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        lookup::node(given.cluster, &self.name)?;
        let instances = given.cluster.primaries_on(&self.name);
        let jobs: Vec<_> = instances.map(|instance| FollowUp::new(self.of(instance.name.clone()))).collect();
        FollowUp::check_count(jobs.len())?;
        Ok(jobs)
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = NodeFailover {
            name: examples::node_name("node2"),
            ignore_consistency: false,
            fenced: false,
            shutdown_timeout_s: None,
            placement: PlacementOptions::default(),
        };
        vec![(examples::in_sync("mail1"), examples::context(), op)]
    }
}
