//! OP_INSTANCE_APPLY: makes an instance match a description, with one job for each step.

use serde::{Deserialize, Serialize};

use crate::{
    devices::{DiskSettings, NicSettings},
    locks::{LockName, Locks},
    model::Cluster,
    names::InstanceName,
    ops::{
        CheckInput, FollowUp, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        SubmitContext,
        desired::{ExpectedChanges, InstanceDescription},
        examples,
    },
};

/// The workflow that creates, changes or removes a described instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceApply {
    pub name: InstanceName,
    pub rename_from: Option<InstanceName>,
    pub description: InstanceDescription,
    /// Removes the instance.
    pub absent: bool,
    pub allow_restart: bool,
    pub allow_data_loss: bool,
    /// The job is refused if it would do more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_changes: Option<ExpectedChanges>,
    /// The list that the client has edited into the described one. The keys that it deleted return to their defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_disks: Option<Vec<DiskSettings>>,
    /// The same for the NICs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_nics: Option<Vec<NicSettings>>,
}

impl InstanceApply {
    pub fn new(name: InstanceName, description: InstanceDescription) -> Self {
        InstanceApply {
            name,
            rename_from: None,
            description,
            absent: false,
            allow_restart: false,
            allow_data_loss: false,
            expected_changes: None,
            previous_disks: None,
            previous_nics: None,
        }
    }

    pub fn present_name(&self) -> &InstanceName {
        self.rename_from.as_ref().unwrap_or(&self.name)
    }
}

impl Operation for InstanceApply {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_APPLY",
        title: "application of the description of",
        action: "apply the description of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&[
            "name",
            "rename_from",
            "description",
            "absent",
            "allow_restart",
            "allow_data_loss",
            "expected_changes",
            "previous_disks",
            "previous_nics",
        ]),
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.present_name().to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        // Not the instance: a description of web1 must not change web1.example.org.
        Vec::from_iter(self.description.node.as_mut().map(KnownName::Node))
    }

    fn redact(&mut self) {
        self.description.cloud_init.redact();
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(self.present_name()))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        self.compare(given).into_jobs()
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let description = InstanceDescription {
            be: examples::params("vcpus=3"),
            cloud_init: examples::cloud_init(),
            ..Default::default()
        };
        let (name, rename_from) = (examples::instance_name("web9"), Some(examples::instance_name("web1")));
        let op = InstanceApply { rename_from, allow_restart: true, ..InstanceApply::new(name, description) };
        vec![(examples::cluster(), examples::context(), op)]
    }
}
