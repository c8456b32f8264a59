//! OP_INSTANCE_MIRRORS_SETTLE: updates the configuration to match the status of an instance's mirrors. The master
//! submits it automatically when a node's report differs from the configuration.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, GlobalGuard, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole,
        Row,
        common::{lookup, mirroring, plan_parts},
        examples,
    },
};

/// The operation that records the actual states of an instance's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorsSettle {
    pub instance: InstanceName,
    /// First waits for running resyncs, and fails unless all replicas get in sync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wait: bool,
}

impl Operation for MirrorsSettle {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MIRRORS_SETTLE",
        title: "check of the mirrors of",
        action: "check the mirrors of",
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
        Properties { global_guard: GlobalGuard::Skipped, is_copy: self.wait, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        if self.wait && !plan_parts::instance_reachable(given.cluster, &self.instance)?.up {
            return Err(Refusal::wrong_state(format!(
                "{} was shut down before its replicas were in sync",
                self.instance
            )));
        }
        lookup::instance(given.cluster, &self.instance).cloned()
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let copies = mirroring::copies(instance, |_| true);
        // Whoever asked may have asked before another job stopped the guest: its copies stay what they are.
        let asked = plan_parts::instance_reachable(given.cluster, &self.instance).is_ok() && instance.up;
        if copies.is_empty() || !asked || !given.cluster.copies_follow(instance) {
            return Plan::new();
        }
        let mut plan = Plan::new();
        if self.wait {
            plan = plan.harmless(mirroring::await_sync(instance, &copies));
        }
        plan.harmless(mirroring::check(instance, &copies))
            .edit(Edit::CopiesSettle { instance: self.instance.clone(), mirrors: Default::default() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let settle = |name: &str, wait| {
            let instance = examples::instance_name(name);
            (examples::in_sync("mail1"), examples::context(), MirrorsSettle { instance, wait })
        };
        vec![settle("mail1", false), settle("db1", false), settle("mail1", true)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        calls::{MirrorStatus, Output},
        model::CopyState,
    };

    #[test]
    fn a_copy_is_what_its_mirror_says() {
        let (cluster, context, op) = MirrorsSettle::examples().remove(0);
        let uuids: Vec<_> = mirroring::copies(&cluster.instances[&op.instance], |_| true)
            .iter()
            .map(|c| c.mirror.volume.name)
            .collect();
        let cases = [
            (CopyState::Consistent, Some(MirrorStatus::Ready), CopyState::Consistent),
            (CopyState::Consistent, Some(MirrorStatus::Broken), CopyState::Stale),
            (CopyState::Consistent, None, CopyState::Consistent),
            (CopyState::Inconsistent, Some(MirrorStatus::Ready), CopyState::Consistent),
            (CopyState::Inconsistent, Some(MirrorStatus::Broken), CopyState::Inconsistent),
            (CopyState::Stale, Some(MirrorStatus::Broken), CopyState::Stale),
            (CopyState::Stale, Some(MirrorStatus::Syncing), CopyState::Inconsistent),
        ];
        for (before, mirror, after) in cases {
            let mut cluster = cluster.clone();
            let mail = cluster.instances.get_mut(&op.instance).unwrap();
            mail.disks[0].mirrors[0].state = before;
            let mut edit = examples::prepared(&op, &cluster, &context, &cluster.master).plan.edits.remove(0);
            let mirrors = mirror.map(|status| (uuids[0], status)).into_iter().collect();
            edit.fill(&[Output { mirrors, ..Output::default() }]);
            let mut slot = Some(cluster);
            edit.apply(&mut slot);
            let settled = &slot.unwrap().instances[&op.instance];
            assert_eq!(settled.disks[0].mirrors[0].state, after, "{before:?} {mirror:?}");
            assert_eq!(settled.disks[1].mirrors[0].state, CopyState::Consistent);
        }
    }
}
