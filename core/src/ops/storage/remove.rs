//! OP_STORAGE_REMOVE: forgets a storage pool that no disk uses. The storage itself is not touched.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::Locks,
    model::Cluster,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, common::trash,
        examples,
    },
    storage::{PoolName, Pools},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageRemove {
    pub name: PoolName,
    /// Gives up the deletions that are still pending in the pool, and leaves their volumes.
    pub abandon: bool,
}

impl Operation for StorageRemove {
    const ROW: Row = Row {
        op_id: "OP_STORAGE_REMOVE",
        title: "removal of storage pool",
        action: "remove storage pool",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-storage remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Jobs use pools without naming them.
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        let (cluster, name) = (given.cluster, &self.name);
        if cluster.pools.named(name)?.name.is_built_in() {
            return Err(Refusal::invalid(format!("pool {name} is built in")));
        }
        let mut users = cluster.instances_in_pool(name);
        if let Some(first) = users.next() {
            if let Some((snapshot, _)) = first.snapshot_disks().find(|(_, disk)| disk.volume.pool == *name) {
                return Err(Refusal::in_use(format!(
                    "pool {name} has snapshot {} of {}: remove it first",
                    snapshot.name, first.name
                )));
            }
            let more = Some(users.count())
                .filter(|count| *count > 0)
                .map(|count| format!(" and {count} more"))
                .unwrap_or_default();
            return Err(Refusal::in_use(format!(
                "pool {name} has the disks of {}{more}: move them with gnt-instance modify --pool",
                first.name
            )));
        }
        if !self.abandon {
            trash::refuse_pinned(&trash::in_pool(cluster, name))?;
        }
        let cleanups = cluster.cleanups.values().filter(|cleanup| !cluster.is_in_trash(cleanup));
        let mut pending = cleanups.map(|cleanup| &cleanup.call).chain(given.undone);
        if !self.abandon && pending.any(|call| call.uses_pool(name)) {
            return Err(Refusal::in_use(format!(
                "volumes in pool {name} are still to be deleted: see gnt-cluster verify, or leave them with --abandon"
            )));
        }
        Ok(())
    }

    fn plan(&self, given: CheckInput<'_>, (): &()) -> Plan {
        let mut pools = Pools::clone(&given.cluster.pools);
        pools.remove(&self.name);
        let settled = given.undone.iter().filter(|call| call.uses_pool(&self.name)).cloned().collect();
        let mut plan = trash::plan_discard(
            Plan { settled, ..Plan::new() },
            given.cluster,
            &trash::in_pool(given.cluster, &self.name),
        );
        if self.abandon {
            plan.steps.retain(|step| !step.call.uses_pool(&self.name));
        }
        let plan = plan.edit(Edit::PoolsSet { pools: Arc::new(pools) });
        let pending = given.cluster.cleanups.iter().filter(|(_, cleanup)| cleanup.call.uses_pool(&self.name));
        pending.fold(plan, |plan, (id, _)| plan.edit(Edit::CleanupRemove { id: *id }))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(
            examples::in_pool("san"),
            examples::context(),
            StorageRemove { name: examples::pool("ceph").name, abandon: false },
        )]
    }
}
