//! OP_INSTANCE_TRIM: frees the space that a guest's file systems do not use.
//!
//! QEMU's mirror drops TRIM requests, so a mirrored guest trims while its replicas are detached, and a resync then punches
//! the same holes into them. This job only commits the replicas as stale. Its children do the rest, so that no failover can
//! take a detached replica, whichever daemon dies.

use serde::{Deserialize, Serialize};

use super::fstrim::{self, InstanceFstrim};
use crate::{
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::InstanceName,
    ops::{
        CheckInput, FollowUp, KnownName, MirrorsSettle, MirrorsSync, ObjectKind, Operation, Plan, Properties,
        Refusal, RequiredRole, Row, SubmitContext,
        common::{lookup, mirroring},
        examples,
    },
};

/// The operation that trims an instance's disks and their replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceTrim {
    pub instance: InstanceName,
}

impl InstanceTrim {
    /// Returns its children, one to a stage. The resync also follows a failed trim.
    fn jobs(&self, instance: &Instance) -> Vec<FollowUp> {
        let name = || instance.name.clone();
        let trim = FollowUp::new(InstanceFstrim { instance: name() });
        let jobs = [
            FollowUp { assumes: Some(vec![self.clone().into()]), ..trim },
            FollowUp { follows_failure: true, ..FollowUp::new(MirrorsSync { instance: name() }) },
            FollowUp::new(MirrorsSettle { instance: name(), wait: true }),
        ];
        let staged = |(job, stage)| FollowUp { stage: Some(stage), object: Some(instance.uuid), ..job };
        jobs.into_iter().zip(0..).map(staged).collect()
    }
}

impl Operation for InstanceTrim {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_TRIM",
        title: "trim of",
        action: "trim",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance trim",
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
        Properties { drives_mirrors: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        let instance = fstrim::check_guest(given.cluster, &self.instance)?;
        for replica in fstrim::replicas(instance) {
            let (label, node) = (&replica.label, &replica.mirror.node);
            lookup::node_with_disks(given.cluster, node)?;
            if replica.mirror.state != CopyState::Consistent {
                return Err(Refusal::wrong_state(format!(
                    "the replica of disk {label} on {node} is not in sync: first run gnt-instance sync-mirrors --wait {}",
                    instance.name
                )));
            }
        }
        Ok(instance.clone())
    }

    fn plan(&self, _given: CheckInput<'_>, instance: &Instance) -> Plan {
        let replicas = fstrim::replicas(instance);
        let Some(first) = replicas.first() else {
            return Plan::new().harmless(fstrim::call(instance, false));
        };
        // Redundancy is not given up for a guest that cannot trim.
        let mut plan = Plan::workflow(self.jobs(instance)).harmless(fstrim::call(instance, true));
        plan.warnings.push(format!(
            "redundancy pauses until this job has ended: the replicas on {} miss the guest's writes, and {} cannot fail over",
            first.mirror.node, instance.name
        ));
        mirroring::set_all(instance, &replicas, CopyState::Stale).into_iter().fold(plan, Plan::edit)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let trim = |name| InstanceTrim { instance: examples::instance_name(name) };
        vec![
            (examples::in_sync("mail1"), examples::context(), trim("mail1")),
            (examples::in_sync("mail1"), examples::context(), trim("web1")),
        ]
    }
}
