//! OP_BURNIN_CHECK: verifies every copy of a burn-in guest's disk, writes to the disk, and verifies the copies again.
//!
//! The disk's content follows from the rounds of writes that it has had. A disk with any other content fails the first
//! verification, and is not written to.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall, VolumeCall},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{mirroring, plan_parts},
        examples,
    },
};

/// A burn-in needs about ten.
const ROUNDS_MAX: usize = 64;

/// The operation that checks a burn-in guest between two steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BurninCheck {
    pub instance: InstanceName,
    /// The size that the disk had in each earlier round.
    pub rounds_mib: Vec<u64>,
}

fn plan_verification(mut plan: Plan, instance: &Instance, rounds_mib: &[u64]) -> Plan {
    let disk = &instance.disks[0];
    for (node, volume) in disk.volumes(&instance.primary) {
        let call = VolumeCall::VerifyPattern {
            instance: instance.uuid,
            volume: volume.clone(),
            size_mib: disk.size_mib,
            rounds_mib: rounds_mib.to_vec(),
        };
        plan = plan.harmless(Call::Node(node.clone(), NodeCall::Volume(call)));
    }
    plan
}

impl Operation for BurninCheck {
    const ROW: Row = Row {
        op_id: "OP_BURNIN_CHECK",
        title: "check of the disk of",
        action: "check the disk of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Admin,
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

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        let name = &instance.name;
        if !super::is_throwaway(name, &instance.tags) || instance.data_disks().is_empty() {
            return Err(Refusal::invalid(format!("{name} was not created by gnt-cluster burnin")));
        }
        if self.rounds_mib.len() > ROUNDS_MAX {
            return Err(Refusal::invalid(format!(
                "{} rounds are more than {ROUNDS_MAX}",
                self.rounds_mib.len()
            )));
        }
        if !instance.up {
            return Err(Refusal::wrong_state(format!("{name} is shut down")));
        }
        if let Some(replica) = instance.replicas().find(|replica| replica.state != CopyState::Consistent) {
            return Err(Refusal::wrong_state(format!(
                "the replica on {} is {}: the log of muster-noded on {} has the cause",
                replica.node,
                replica.state.as_str(),
                instance.primary
            )));
        }
        Ok(instance.clone())
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let disk = &instance.disks[0];
        let rounds_mib = [&self.rounds_mib[..], &[disk.size_mib]].concat();
        let write = VolumeCall::WritePattern {
            instance: instance.uuid,
            disk: disk.volume.name,
            rounds_mib: rounds_mib.clone(),
        };
        let mut plan = plan_verification(Plan::new(), instance, &self.rounds_mib);
        plan = plan.harmless(Call::Node(instance.primary.clone(), NodeCall::Volume(write)));
        let replicas = mirroring::copies(instance, |_| true);
        plan = mirroring::plan_rely(
            plan,
            given.cluster,
            instance,
            &replicas,
            "check that node's disk and network",
        );
        plan_verification(plan, instance, &rounds_mib)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (cluster, instance) = example();
        vec![(cluster, examples::context(), BurninCheck { instance, rounds_mib: vec![64] })]
    }
}

/// Returns a cluster with a mirrored guest of a burn-in, and its name.
pub(super) fn example() -> (Cluster, InstanceName) {
    let (mut cluster, name) = (examples::in_sync("mail1"), examples::instance_name("burnin-1"));
    let mail = cluster.instances.remove(&examples::instance_name("mail1")).expect("it is an example");
    let tags = [super::tag()].into_iter().collect();
    cluster.instances.insert(name.clone(), Instance { name: name.clone(), tags, ..mail });
    (cluster, name)
}
