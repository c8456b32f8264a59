//! OP_INSTANCE_GROW_DISK: grows a disk and all its replicas.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall},
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{DiskName, InstanceName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, Row, Submitter,
        examples, hooks, instance::bounds, lookup, plan_parts,
    },
};

/// The operation that grows a disk of a stopped instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskGrow {
    pub instance: InstanceName,
    pub disk: DeviceRef,
    /// The amount to add, or with `absolute` the new size.
    pub by_mib: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub absolute: bool,
    /// Turns violations of the instance policy into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
}

#[derive(Debug)]
pub struct Checked {
    instance: Instance,
    /// The disk's size before and afterwards, in MiB.
    sizes: (u64, u64),
}

impl Operation for DiskGrow {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_GROW_DISK",
        title: "growth of a disk of",
        action: "grow a disk of",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-instance grow-disk",
        hooks1: None,
        hooks2: Some(HookRow::both("disk-grow", "OP_INSTANCE_GROW_DISK", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        plan_parts::refuse_up(instance)?;
        let disk = instance.disk(self.disk).ok_or_else(|| {
            Refusal(format!("instance {} has no disk {}", self.instance, self.disk.as_str()))
        })?;
        if self.by_mib == 0 {
            return Err(Refusal("a disk must grow by at least 1 MiB".to_owned()));
        }
        let after_mib = disk.size_mib.saturating_add(self.by_mib);
        bounds::disk(self.disk.as_str(), after_mib)?;
        for node in instance.secondaries() {
            lookup::node_with_disks(given.cluster, &node)?;
        }
        Ok(Checked { instance: instance.clone(), sizes: (disk.size_mib, after_mib) })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let index = checked.instance.disks.iter().position(|disk| disk.name == self.disk);
        let index = index.expect("check proved that it has the disk");
        let own = Env::new()
            .set("DISK", index.to_string())
            .set("AMOUNT", self.by_mib.to_string())
            // The amount is what is added, never the new size.
            .boolean("ABSOLUTE", false);
        Hooks::instance(given, &checked.instance).with(own)
    }

    fn plan(&self, _given: CheckInput<'_>, checked: &Checked) -> Plan {
        let (before_mib, after_mib) = checked.sizes;
        let mut plan = Plan::new();
        let mut after = checked.instance.clone();
        for disk in after.disks.iter_mut().filter(|disk| disk.name == self.disk) {
            for (node, uuid) in plan_parts::files(&checked.instance, disk) {
                let resize =
                    |size_mib| Call::Node(node.clone(), NodeCall::DiskResize { disk: uuid, size_mib });
                plan = plan.step(resize(after_mib), resize(before_mib));
            }
            disk.size_mib = after_mib;
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let grow = DiskGrow { instance: examples::instance_name("db1"), disk: DiskName::Sda, by_mib: 64 };
        let shared = DiskGrow { instance: examples::instance_name("web1"), ..grow.clone() };
        vec![
            (examples::cluster(), examples::context(), grow),
            (examples::shared(false), examples::context(), shared),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |name: &str, disk: DiskName, by_mib: u64, text: &str| {
            let cluster = examples::cluster();
            let op = DiskGrow { instance: examples::instance_name(name), disk, by_mib };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web3", DiskName::Sda, 1, "there is no instance web3");
        check("web1", DiskName::Sda, 1, "instance web1 is up: shut it down first");
        check("db1", DiskName::Sdb, 1, "instance db1 has no disk sdb");
        check("db1", DiskName::Sda, 0, "a disk must grow by at least 1 MiB");
        check("db1", DiskName::Sda, u64::MAX, "the size of disk sda must be from 1M to 1024T");
    }
}
