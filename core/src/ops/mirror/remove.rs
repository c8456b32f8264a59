//! OP_INSTANCE_REMOVE_MDDRBD: removes one replica of a disk from the configuration, then deletes its file.
//!
//! The template stays `mirror` even after the last replica is removed, because a mirror is often removed in order to be
//! added elsewhere.

use serde::{Deserialize, Serialize};

use crate::{
    devices::{Device, DeviceRef},
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance, Mirror},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, lookup, mirroring},
        examples,
    },
};

/// The operation that removes a replica of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorRemove {
    pub instance: InstanceName,
    pub disk: DeviceRef,
    /// DISK_ID of the copy.
    pub disk_id: u32,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    /// The disk's name or index.
    label: String,
    removed: Mirror,
}

impl Operation for MirrorRemove {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REMOVE_MDDRBD",
        title: "removal of a mirror of",
        action: "remove a mirror from",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance remove-mirror",
        hooks1: Some(HookRow::both("mirror-remove", "OP_INSTANCE_REMOVE_MDDRBD", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("mirror-remove", "OP_INSTANCE_REMOVE_MDDRBD", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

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

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = lookup::instance(given.cluster, &self.instance)?.clone();
        let mut after = before.clone();
        let position = lookup::volume(&before, &self.disk)?;
        let disk = &mut after.disks[position];
        let label = disk.label(position);
        let Some(index) = disk.mirrors.iter().position(|copy| copy.id == self.disk_id) else {
            let known: Vec<String> =
                disk.mirrors.iter().map(|copy| format!("{} on {}", copy.id, copy.node)).collect();
            let known = if known.is_empty() {
                "it has none".to_owned()
            } else {
                format!("it has {}", known.join(", "))
            };
            return Err(Refusal::not_found(format!(
                "disk {label} of {} has no replica with ID {}: {known}",
                self.instance, self.disk_id
            )));
        };
        let removed = disk.mirrors.remove(index);
        Ok(Checked { before, after, label, removed })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = Env::new()
            .set("OLD_SECONDARY", checked.removed.node.as_str())
            .set("DISK_NAME", checked.label.as_str())
            .set("DISK_ID", self.disk_id.to_string());
        Hooks::instance(given, &checked.before).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let removed = mirroring::copies(&checked.before, |mirror| mirror.id == checked.removed.id);
        let plan = Plan::new().edit(Edit::InstancePut { instance: Box::new(checked.after.clone()) });
        mirroring::plan_removed(plan, given.cluster, &checked.before, &removed)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let remove = |cluster: Cluster, name: &str, disk: &str, disk_id: u32| {
            let instance = examples::instance_name(name);
            (cluster, examples::context(), MirrorRemove { instance, disk: examples::device(disk), disk_id })
        };
        vec![
            remove(examples::cluster(), "mail1", "sdb", 2),
            remove(examples::offline("node3"), "db1", "sda", 1),
            remove(examples::in_sync("mail1"), "mail1", "sdb", 2),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |name: &str, disk: &str, disk_id: u32, text: &str| {
            let cluster = examples::cluster();
            let op = MirrorRemove {
                instance: examples::instance_name(name),
                disk: examples::device(disk),
                disk_id,
            };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("mail2", "sda", 1, "there is no instance mail2");
        check("db1", "sdb", 1, "db1 has no disk sdb");
        check("mail1", "sda", 2, "disk sda of mail1 has no replica with ID 2: it has 1 on node3");
        check("web1", "sda", 1, "disk sda of web1 has no replica with ID 1: it has none");
    }
}
