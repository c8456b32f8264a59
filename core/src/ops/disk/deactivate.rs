//! OP_INSTANCE_DEACTIVATE_DISKS: detaches the disks of a stopped instance from its primary node.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::{lookup, plan_parts, volumes},
        examples,
    },
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisksDeactivate {
    pub instance: InstanceName,
}

impl Operation for DisksDeactivate {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_DEACTIVATE_DISKS",
        title: "deactivation of the disks of",
        action: "deactivate the disks of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance deactivate-disks",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Instance;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        let instance = lookup::instance(given.cluster, &self.instance)?;
        plan_parts::refuse_up(instance)?;
        Ok(instance.clone())
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let mut plan = volumes::plan_deactivate(
            Plan::new(),
            given.cluster,
            &Instance { disks_active: true, ..instance.clone() },
        );
        if plan.steps.is_empty() {
            plan.warnings.push(format!(
                "node {} is marked offline, so the disks may still be in use there",
                instance.primary
            ));
        }
        plan.edit(Edit::InstancePut {
            instance: Box::new(Instance { disks_active: false, ..instance.clone() }),
        })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cluster = examples::with_instance(examples::cluster(), "db1", |db| db.disks_active = true);
        vec![(cluster, examples::context(), DisksDeactivate { instance: examples::instance_name("db1") })]
    }
}
