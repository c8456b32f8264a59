//! OP_STORAGE_MODIFY: changes a pool's parameters or groups, or makes it a template's default.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    disk_template::DiskTemplate,
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, common::lookup,
        examples,
    },
    storage::{Pool, PoolName, PoolParams, Pools},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageModify {
    pub name: PoolName,
    /// An empty value removes a parameter.
    pub params: PoolParams,
    /// Replaces the node groups that reach it, unless it is empty.
    pub groups: Vec<GroupName>,
    /// Lets all groups reach it.
    pub all_groups: bool,
    /// The disk templates whose default pool it becomes.
    pub default_for: Vec<DiskTemplate>,
}

impl StorageModify {
    fn changes_pool(&self) -> bool {
        !self.params.is_empty() || !self.groups.is_empty() || self.all_groups
    }

    fn changed(&self, cluster: &Cluster, before: &Pool) -> Result<Pool, Refusal> {
        let name = &self.name;
        if name.is_built_in() {
            return Err(Refusal::invalid(format!(
                "pool {name} is built in: each node's configuration file names its directory"
            )));
        }
        let groups = match (self.groups.is_empty(), self.all_groups) {
            (true, false) => before.groups.clone(),
            (false, true) => {
                return Err(Refusal::invalid("specify groups or all groups, not both".to_owned()));
            }
            (true, true) | (false, false) => lookup::group_uuids(cluster, &self.groups)?,
        };
        let after =
            Pool { groups, ..Pool::new(name.clone(), before.kind, before.params.changed(&self.params)?)? };
        let moved = before
            .kind
            .params
            .iter()
            .find(|def| def.is_fixed && before.param(def.name) != after.param(def.name));
        let has_volumes = cluster.instances_in_pool(name).next().is_some()
            || cluster.cleanups.values().any(|it| it.call.uses_pool(name));
        match moved.filter(|_| has_volumes) {
            Some(def) => Err(Refusal::in_use(format!(
                "the parameter {} cannot change while pool {name} has volumes, also in the trash: add another pool and move them",
                def.name
            ))),
            None => Ok(after),
        }
    }
}

impl Operation for StorageModify {
    const ROW: Row = Row {
        op_id: "OP_STORAGE_MODIFY",
        title: "change of storage pool",
        action: "modify storage pool",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-storage modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Arc<Pools>;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Jobs use pools without naming them.
        if self.changes_pool() {
            Locks::cluster()
        } else {
            Locks::within_cluster().exclusive(LockName::ClusterParameters)
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Arc<Pools>, Refusal> {
        let (before, mut pools) =
            (given.cluster.pools.named(&self.name)?, Pools::clone(&given.cluster.pools));
        if self.changes_pool() {
            pools.put(self.changed(given.cluster, before)?)?;
        } else if self.default_for.is_empty() {
            return Err(Refusal::invalid(
                "nothing to change: specify parameters, groups or --default-for".to_owned(),
            ));
        }
        self.default_for.iter().try_for_each(|template| pools.set_default(*template, &self.name))?;
        let after = Cluster { pools: Arc::new(pools), ..given.cluster.clone() };
        for instance in after.instances_in_pool(&self.name) {
            after.check_pools(instance).map_err(|why| {
                Refusal::in_use(format!("instance {} would lose its disks: {why}", instance.name))
            })?;
        }
        Ok(after.pools)
    }

    fn plan(&self, _given: CheckInput<'_>, pools: &Arc<Pools>) -> Plan {
        Plan::new().edit(Edit::PoolsSet { pools: Arc::clone(pools) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let Pool { name, params, .. } = examples::pool("xenvg");
        let op = StorageModify {
            name,
            params,
            groups: Vec::new(),
            all_groups: true,
            default_for: vec![DiskTemplate::Mirror],
        };
        vec![(examples::in_pool("xenvg"), examples::context(), op)]
    }
}
