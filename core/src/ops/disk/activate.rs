//! OP_INSTANCE_ACTIVATE_DISKS: gives an instance's disks paths on its primary node, which the job's result lists. For a
//! running instance it only reports where they are.

use serde::{Deserialize, Serialize};

use crate::{
    calls::VolumeCall,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::{plan_parts, volumes},
        examples,
    },
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisksActivate {
    pub instance: InstanceName,
}

impl Operation for DisksActivate {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_ACTIVATE_DISKS",
        title: "activation of the disks of",
        action: "activate the disks of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance activate-disks",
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
        plan_parts::instance_reachable(given.cluster, &self.instance).cloned()
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let (node, volumes) = (&instance.primary, volumes::of_data_disks(instance));
        let activate = volumes::call(node, VolumeCall::Activate { volumes: volumes.clone() });
        if instance.up {
            return Plan::new().harmless(volumes::call(node, VolumeCall::Locate { volumes }));
        }
        if instance.disks_active {
            return Plan::new().harmless(activate);
        }
        let mut plan = Plan::new().step(activate, volumes::call(node, VolumeCall::Deactivate { volumes }));
        let mut after = Instance { disks_active: true, ..instance.clone() };
        if given.cluster.copies_follow(instance) {
            let replicas = after.disks.iter_mut().flat_map(|disk| &mut disk.mirrors);
            replicas
                .filter(|it| it.state == CopyState::Consistent)
                .for_each(|it| it.state = CopyState::Stale);
            plan.warnings.push(format!(
                "writes on the host are not mirrored, so the replicas are stale until {} has started again",
                instance.name
            ));
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(
            examples::in_sync("db1"),
            examples::context(),
            DisksActivate { instance: examples::instance_name("db1") },
        )]
    }
}
