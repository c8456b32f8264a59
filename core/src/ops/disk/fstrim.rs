//! OP_INSTANCE_FSTRIM: the step of OP_INSTANCE_TRIM that detaches stale replicas and has the guest agent trim.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall, VolumeCall},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::{
            mirroring::{self, Replica},
            plan_parts,
        },
        examples,
    },
    params::DiskDiscard,
};

/// The operation that trims a guest which has no consistent replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceFstrim {
    pub instance: InstanceName,
}

/// Returns an instance whose guest can be asked to trim.
pub(super) fn check_guest<'a>(cluster: &'a Cluster, name: &InstanceName) -> Result<&'a Instance, Refusal> {
    let instance = plan_parts::instance_reachable(cluster, name)?;
    let why = if !cluster.hypervisor.writes_to_disks() {
        format!("the hypervisor {} writes nothing to the disks of {name}", cluster.hypervisor.as_str())
    } else if instance.data_disks().is_empty() {
        format!("{name} has no disks")
    } else if !instance.up {
        format!("{name} is shut down, and only its guest knows which blocks are free")
    } else if cluster.hv_of(instance).disk_discard == DiskDiscard::Ignore {
        format!("{name} has disk_discard=ignore, so a trim would free nothing")
    } else {
        return Ok(instance);
    };
    Err(Refusal::wrong_state(why))
}

/// Lists the replicas of the disks that a guest can trim.
pub(super) fn replicas(instance: &Instance) -> Vec<Replica> {
    mirroring::copies(instance, |replica| {
        instance.data_disks().iter().any(|disk| disk.mirrors.contains(replica))
    })
}

pub(super) fn call(instance: &Instance, check_only: bool) -> Call {
    let trim = VolumeCall::Trim { instance: instance.uuid, name: instance.name.clone(), check_only };
    Call::Node(instance.primary.clone(), NodeCall::Volume(trim))
}

impl Operation for InstanceFstrim {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_FSTRIM",
        title: "trim of the file systems of",
        action: "trim the file systems of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "",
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
        let instance = check_guest(given.cluster, &self.instance)?;
        if let Some(replica) = replicas(instance).iter().find(|it| it.mirror.state == CopyState::Consistent) {
            return Err(Refusal::wrong_state(format!(
                "a failover may rely on the replica of disk {}, so it cannot be detached: run gnt-instance trim {}",
                replica.label, instance.name
            )));
        }
        Ok(instance.clone())
    }

    fn plan(&self, _given: CheckInput<'_>, instance: &Instance) -> Plan {
        let replicas = replicas(instance);
        let mut plan = Plan::new();
        if !replicas.is_empty() {
            plan = plan.harmless(mirroring::stop(instance, &replicas));
        }
        plan.harmless(call(instance, false))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (cluster, context, sync) = crate::ops::MirrorsSync::examples().remove(0);
        vec![
            (cluster, context, InstanceFstrim { instance: sync.instance }),
            (
                examples::in_sync("mail1"),
                examples::context(),
                InstanceFstrim { instance: examples::instance_name("web1") },
            ),
        ]
    }
}
