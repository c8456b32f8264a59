//! OP_INSTANCE_MULTI_ALLOC: creates several instances, with one job for each.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    disk_template::DiskTemplate,
    locks::Locks,
    model::Cluster,
    ops::{
        CheckInput, FollowUp, InstanceAdd, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole,
        Row, SubmitContext, examples,
    },
    storage::VolumeId,
};

/// The operation that checks a batch of new instances, and submits their creations if all of them pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceMultiAlloc {
    pub instances: Vec<InstanceAdd>,
    /// Without effect. Jobs of 0.2.0 have it, and a record with an unknown field is refused.
    #[serde(default, rename = "found", skip_serializing_if = "Option::is_none")]
    retired_findings: Option<serde_json::Value>,
}

impl InstanceMultiAlloc {
    /// The master checks every instance with its nodes before it answers the submission.
    pub const INSTANCES_MAX: usize = 100;

    pub fn new(instances: Vec<InstanceAdd>) -> Self {
        InstanceMultiAlloc { instances, retired_findings: None }
    }
}

impl Operation for InstanceMultiAlloc {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MULTI_ALLOC",
        title: "creation of a batch of instances in",
        action: "create a batch of instances in",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Team(&["instances"]),
        command: "gnt-instance batch-create",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.instances.iter_mut().flat_map(Operation::known_names).collect()
    }

    fn redact(&mut self) {
        self.retired_findings = None;
        self.instances.iter_mut().for_each(Operation::redact);
    }

    fn adopted(&self) -> Vec<&VolumeId> {
        self.instances.iter().flat_map(Operation::adopted).collect()
    }

    fn locks(&self) -> Locks {
        // Each creation repeats its check under its own locks.
        Locks::within_cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        let mut names = BTreeSet::new();
        for add in &self.instances {
            let name = &add.name;
            if !names.insert(name) {
                return Err(Refusal::invalid(format!("instance {name} is listed twice")));
            }
            if given.cluster.instances.contains_key(name) {
                return Err(Refusal::already_exists(format!("instance {name} already exists"))
                    .about("instance", name));
            }
            if add.open_roles(given.cluster).is_none() {
                let context = &given.context.with_stand_ins(add.adopted());
                add.check(CheckInput { context, ..given })
                    .map_err(|why| why.reworded(format!("{name}: {why}")))?;
            }
        }
        Ok(())
    }

    fn plan(&self, _given: CheckInput<'_>, (): &()) -> Plan {
        let jobs = self.instances.iter().cloned().map(FollowUp::new);
        Plan { follow_ups: jobs.collect(), ..Plan::new() }
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let first = examples::instance_add(DiskTemplate::File, None);
        let second = InstanceAdd { name: examples::instance_name("batch2"), ..first.clone() };
        vec![(examples::cluster(), examples::context(), InstanceMultiAlloc::new(vec![first, second]))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::Op;

    #[test]
    fn only_admins_adopt_volumes_in_a_batch() {
        let (_, _, mut batch) = InstanceMultiAlloc::examples().remove(0);
        assert_eq!(Op::from(batch.clone()).required_role(), InstanceMultiAlloc::ROW.required_role);
        batch.instances[1].disks = examples::devices(&["0:vg=xenvg,adopt=old"]);
        assert_eq!(Op::from(batch).required_role(), RequiredRole::Admin);
    }
}
