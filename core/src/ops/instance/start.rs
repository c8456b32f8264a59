//! OP_INSTANCE_START: starts an instance on its primary node.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, Row, Submitter,
        examples, hooks,
        mirror::mirroring::{self, StartOptions},
        plan_parts,
    },
};

/// The operation that starts an instance. One that is already marked up is started if its guest is not running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceStart {
    pub instance: InstanceName,
    /// `--force`.
    pub force: bool,
    /// Parameters for this start only.
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
}

impl Operation for InstanceStart {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_START",
        title: "start of",
        action: "start",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-instance start",
        hooks1: Some(HookRow::both("instance-start", "OP_INSTANCE_STARTUP", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-start", "OP_INSTANCE_STARTUP", hooks::INSTANCE_NODES)),
    };
    type Checked = Instance;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        plan_parts::instance_reachable(given.cluster, &self.instance).cloned()
    }

    fn hooks(&self, given: CheckInput<'_>, instance: &Instance) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, instance).with(Env::new().flag("FORCE", self.force)),
            HooksVersion::V2 => {
                Hooks::instance(given, instance).with(Env::new().boolean("FORCE", self.force))
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let plan = plan_parts::plan_elsewhere(Plan::new(), given, instance);
        // It may run already: an undo would stop what was running before.
        let how = StartOptions { force: self.force, undone: !instance.up };
        let plan = mirroring::plan_start(plan, given.cluster, Some(instance), instance, how);
        let after = mirroring::started(given.cluster, Some(instance), instance);
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let start = |name: &str, force: bool| {
            let instance = examples::instance_name(name);
            (examples::cluster(), examples::context(), InstanceStart { instance, force })
        };
        let (_, context, real) = start("db1", false);
        vec![start("db1", false), start("web1", true), (examples::in_sync("db1"), context, real)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = InstanceStart { instance: examples::instance_name(name), force: false };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(&examples::cluster(), "db2", "there is no instance db2; did you mean db1?");
        check(&examples::offline("node2"), "mail1", "node node2 is marked offline");
    }

    #[test]
    fn a_start_wants_the_instance_up_and_changes_nothing_else() {
        let (cluster, context, op) = InstanceStart::examples().remove(0);
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        let [Edit::InstancePut { instance }] = &prepared.plan.edits[..] else { panic!("one edit") };
        let before = cluster.instances[&op.instance].clone();
        assert_eq!(**instance, crate::model::Instance { up: true, ..before });
    }
}
