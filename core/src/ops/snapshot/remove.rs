//! OP_INSTANCE_SNAPSHOT_REMOVE: forgets a snapshot, then deletes its volumes. An offline node does so when it is back.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Snapshot},
    names::{InstanceName, SnapshotName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{hooks, lookup},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRemove {
    pub instance: InstanceName,
    /// May be omitted if the instance has only one snapshot.
    pub name: Option<SnapshotName>,
}

impl Operation for SnapshotRemove {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_SNAPSHOT_REMOVE",
        title: "removal of a snapshot of",
        action: "remove a snapshot of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "name"]),
        command: "gnt-instance snapshot remove",
        hooks1: Some(HookRow::both(
            "instance-snapshot-remove",
            "OP_INSTANCE_SNAPSHOT_REMOVE",
            hooks::INSTANCE_NODES,
        )),
        hooks2: Some(HookRow::both(
            "instance-snapshot-remove",
            "OP_INSTANCE_SNAPSHOT_REMOVE",
            hooks::INSTANCE_NODES,
        )),
    };
    type Checked = Arc<Snapshot>;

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

    fn check(&self, given: CheckInput<'_>) -> Result<Arc<Snapshot>, Refusal> {
        common::find(lookup::instance(given.cluster, &self.instance)?, self.name.as_ref()).cloned()
    }

    fn hooks(&self, given: CheckInput<'_>, snapshot: &Arc<Snapshot>) -> Hooks {
        common::hooks(given, &self.instance, snapshot)
    }

    fn plan(&self, given: CheckInput<'_>, snapshot: &Arc<Snapshot>) -> Plan {
        let mut after = hooks::instance_before(given, &self.instance).clone();
        after.snapshots.retain(|it| it.uuid != snapshot.uuid);
        common::plan_removal(Plan::new(), given.cluster, &after, snapshot)
            .edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let remove = SnapshotRemove { instance: examples::instance_name("web1"), name: None };
        [examples::cluster(), examples::shared(true)]
            .map(|cluster| (examples::with_snapshot(cluster, "web1"), examples::context(), remove.clone()))
            .into()
    }
}
