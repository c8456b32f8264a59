//! OP_NETWORK_APPLY: makes a network match a description, with one job for each step.

use serde::{Deserialize, Serialize};

use crate::{
    locks::{LockName, Locks},
    model::Cluster,
    names::NetworkName,
    ops::{
        CheckInput, FollowUp, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        desired::{ExpectedChanges, NetworkDescription},
        examples,
    },
};

/// The workflow that creates, changes or removes a described network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkApply {
    pub name: NetworkName,
    pub rename_from: Option<NetworkName>,
    pub description: NetworkDescription,
    /// Removes the network.
    pub absent: bool,
    /// The job is refused if it would do more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_changes: Option<ExpectedChanges>,
}

impl NetworkApply {
    pub fn new(name: NetworkName, description: NetworkDescription) -> Self {
        NetworkApply { name, rename_from: None, description, absent: false, expected_changes: None }
    }

    pub fn present_name(&self) -> &NetworkName {
        self.rename_from.as_ref().unwrap_or(&self.name)
    }
}

impl Operation for NetworkApply {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_APPLY",
        title: "application of the description of network",
        action: "apply the description of network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.present_name().to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Network(self.present_name()))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        self.compare(given).into_jobs()
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cluster = examples::networked();
        let connections = cluster
            .network_named(&examples::label("lan"))
            .and_then(|it| NetworkDescription::of(&cluster, it).connections);
        let description = NetworkDescription {
            subnet: Some(examples::label("10.77.0.0/24")),
            connections,
            ..Default::default()
        };
        vec![(cluster, examples::context(), NetworkApply::new(examples::label("dmz"), description))]
    }
}
