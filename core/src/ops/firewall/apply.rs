//! OP_SECURITY_GROUP_APPLY: makes a security group match a description, with one child job.

use serde::{Deserialize, Serialize};

use crate::{
    firewall::Rule,
    locks::{LockName, Locks},
    model::Cluster,
    names::SecurityGroupName,
    ops::{
        CheckInput, FollowUp, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        desired::ExpectedChanges, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityGroupApply {
    pub name: SecurityGroupName,
    /// All its rules; if unset, they are neither compared nor changed.
    pub rules: Option<Vec<Rule>>,
    /// Removes the group.
    pub absent: bool,
    /// The job is refused if it would do more.
    pub expected_changes: Option<ExpectedChanges>,
}

impl Operation for SecurityGroupApply {
    const ROW: Row = Row {
        op_id: "OP_SECURITY_GROUP_APPLY",
        title: "application of the description of security group",
        action: "apply the description of security group",
        object: ObjectKind::SecurityGroup,
        required_role: RequiredRole::Team(&["name", "rules", "absent", "expected_changes"]),
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::SecurityGroup(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        self.compare(given).into_jobs()
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let rules = Some(vec![examples::label("in tcp/443 from any")]);
        let op =
            SecurityGroupApply { name: examples::label("web"), rules, absent: false, expected_changes: None };
        vec![(examples::with_firewall(examples::networked()), examples::context(), op)]
    }
}
