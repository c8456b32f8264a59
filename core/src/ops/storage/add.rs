//! OP_STORAGE_ADD: defines a storage pool. The storage itself must exist on the nodes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    disk_template::DiskTemplate,
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        common::lookup, examples,
    },
    storage::{Pool, PoolKind, PoolName, PoolParams, Pools},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageAdd {
    pub name: PoolName,
    pub kind: PoolKind,
    pub params: PoolParams,
    /// The node groups that reach it; empty for all.
    pub groups: Vec<GroupName>,
    /// The disk templates whose default pool it becomes.
    pub default_for: Vec<DiskTemplate>,
    /// Accepts a pool that no node can use yet.
    pub no_check: bool,
}

impl Operation for StorageAdd {
    const ROW: Row = Row {
        op_id: "OP_STORAGE_ADD",
        title: "addition of storage pool",
        action: "add storage pool",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-storage add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Arc<Pools>;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { probes_new_pool: !self.no_check, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::ClusterParameters);
        self.groups.iter().fold(locks, |locks, group| locks.shared(LockName::Group(group)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Arc<Pools>, Refusal> {
        let mut pools = Pools::clone(&given.cluster.pools);
        if pools.get(&self.name).is_some() {
            return Err(Refusal::already_exists(format!("storage pool {} already exists", self.name)));
        }
        let groups = lookup::group_uuids(given.cluster, &self.groups)?;
        pools.put(Pool { groups, ..Pool::new(self.name.clone(), self.kind, self.params.clone())? })?;
        self.default_for.iter().try_for_each(|template| pools.set_default(*template, &self.name))?;
        Ok(Arc::new(pools))
    }

    fn plan(&self, _given: CheckInput<'_>, pools: &Arc<Pools>) -> Plan {
        Plan::new().edit(Edit::PoolsSet { pools: Arc::clone(pools) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (cluster, Pool { name, kind, params, .. }) = (examples::cluster(), examples::pool("xenvg"));
        let groups = cluster.groups.values().map(|group| group.name.clone()).collect();
        vec![(
            cluster,
            examples::context(),
            StorageAdd {
                name,
                kind,
                params,
                groups,
                default_for: vec![DiskTemplate::Mirror],
                no_check: false,
            },
        )]
    }
}
