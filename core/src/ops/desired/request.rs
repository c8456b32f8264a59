//! A client's request for a plan, for any kind of object.

use uuid::Uuid;

use super::{difference::listed, steps::ChangePlan};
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
        if let Op::SecurityGroupApply(op) = self {
            return Some(op.compare(given));
        }
        if let Op::InstanceApply(op) = self { Some(op.compare(given)) } else { None }
    }

    /// Returns it without the limit that its plan has set. A client that plans again before it repeats a request gets
    /// another limit for the same description.
    #[must_use]
    pub fn without_expected_changes(mut self) -> Op {
        if let Op::InstanceApply(op) = &mut self {
            op.expected_changes = None;
        } else if let Op::SecurityGroupApply(op) = &mut self {
            op.expected_changes = None;
        } else if let Op::NetworkApply(op) = &mut self {
            op.expected_changes = None;
        }
        self
    }

    /// Warns of the described values among a guest's pending changes. They match the configuration, so a plan would
    /// otherwise hide that an earlier application failed before its restart.
    pub fn pending_warning<'a>(&self, pending: impl Iterator<Item = &'a str>) -> Option<String> {
        let Op::InstanceApply(op) = self else { return None };
        let (name, fields) =
            (op.present_name(), listed(pending.filter(|field| op.description.covers(field))));
        (!op.absent && !fields.is_empty()).then(|| {
            format!("{name} still runs with earlier values of {fields}: to apply them, run gnt-instance reboot -t full {name}")
        })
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
        } else if let Op::SecurityGroupApply(op) = self {
            // A group cannot be renamed.
            if cluster.security_groups.get(&op.name).is_none_or(|it| it.uuid != uuid) {
                return Err(unknown("security group"));
            }
        } else if let Op::NetworkApply(op) = self {
            let name = &cluster.networks.get(&uuid).ok_or_else(|| unknown("network"))?.name;
            op.rename_from = (*name != op.name).then(|| name.clone());
        }
        Ok(())
    }
}
