//! A client's request for a plan, for either kind of object.

use uuid::Uuid;

use super::steps::ChangePlan;
use crate::{
    access::Rights,
    model::Cluster,
    ops::{CheckInput, Op, Refusal},
};

impl Op {
    /// Compares its description with the configuration; `None` if it has none.
    pub fn compare(&self, given: CheckInput<'_>) -> Option<ChangePlan> {
        if let Op::NetworkApply(op) = self {
            return Some(op.compare(given));
        }
        if let Op::InstanceApply(op) = self { Some(op.compare(given)) } else { None }
    }

    /// Directs its description at the object that has a UUID.
    ///
    /// # Errors
    /// If there is none, or it is an instance that the caller may not see.
    pub fn locate(&mut self, uuid: Uuid, cluster: &Cluster, rights: &Rights) -> Result<(), Refusal> {
        let unknown = |kind: &str| Refusal::not_found(format!("there is no {kind} with the UUID {uuid}"));
        if let Op::InstanceApply(op) = self {
            // It usually still has its name.
            let mut all = cluster.instances.get(&op.name).into_iter().chain(cluster.instances.values());
            let found = all.find(|it| it.uuid == uuid).filter(|it| rights.role_in(it.project).is_some());
            let name = &found.ok_or_else(|| unknown("instance"))?.name;
            op.rename_from = (*name != op.name).then(|| name.clone());
        } else if let Op::NetworkApply(op) = self {
            let name = &cluster.networks.get(&uuid).ok_or_else(|| unknown("network"))?.name;
            op.rename_from = (*name != op.name).then(|| name.clone());
        }
        Ok(())
    }
}
