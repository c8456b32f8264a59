//! OP_INSTANCE_GROW_DISK: grows a disk and all its replicas.
//!
//! QEMU cannot resize a disk that it mirrors. For a running guest the mirror is therefore ended, and the replica is
//! committed as stale; the master then resynchronizes it.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, HotplugChange, NodeCall},
    devices::{Device, DeviceRef},
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, PlacementOptions, Plan, Properties,
        Refusal, RequiredRole, Row,
        common::{hooks, lookup, mirroring, plan_parts},
        examples,
        instance::parts::disks,
    },
    text,
};

/// The operation that grows a disk.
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
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    /// The disk's index.
    index: usize,
}

impl Operation for DiskGrow {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_GROW_DISK",
        title: "growth of a disk of",
        action: "grow a disk of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "disk", "by_mib", "absolute"]),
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

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { waives_policy: self.ignore_ipolicy, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        let index = lookup::device(&self.instance, before.data_disks(), &self.disk)?;
        let (label, before_mib) = (before.disks[index].label(index), before.disks[index].size_mib);
        let after_mib = if self.absolute { self.by_mib } else { before_mib.saturating_add(self.by_mib) };
        if after_mib <= before_mib {
            let (now, asked) = (text::size(before_mib), text::size(after_mib));
            return Err(Refusal::invalid(format!(
                "a disk must grow by at least 1 MiB: disk {label} has {now}, and would have {asked}"
            )));
        }
        disks::check_size(&label, after_mib)?;
        for node in before.secondaries() {
            lookup::node_with_disks(given.cluster, &node)?;
        }
        let mut after = before.clone();
        after.disks[index].set_size(after_mib);
        Ok(Checked { before: before.clone(), after, index })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = Env::new()
            .set("DISK", checked.index.to_string())
            .set("AMOUNT", self.by_mib.to_string())
            .boolean("ABSOLUTE", self.absolute);
        Hooks::instance(given, &checked.before).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after, index } = checked;
        let (grown, name, mut after) = (&before.disks[*index], &before.name, after.clone());
        let mut plan = Plan::new();
        let replicas = mirroring::copies(before, |replica| grown.mirrors.contains(replica));
        if let Some(release) =
            mirroring::release(&replicas).filter(|_| mirroring::follows_now(given.cluster, before))
        {
            // The release comes first: from then on, the secondary does not vouch for the replica in a failover.
            plan = plan.harmless(release).harmless(mirroring::stop(before, &replicas));
            let mirrors = after.disks[*index].mirrors.iter_mut();
            mirrors.filter(|it| it.state == CopyState::Consistent).for_each(|it| it.state = CopyState::Stale);
            plan.warnings.push(format!(
                "the replica of disk {} is stale until the master has resynchronized it; to wait for that: \
                 gnt-instance sync-mirrors --wait {name}",
                grown.label(*index)
            ));
        }
        for (node, disk) in grown.volumes(&before.primary) {
            let resize = |to: &Instance| {
                Call::Node(
                    node.clone(),
                    NodeCall::DiskResize { disk: disk.clone(), size_mib: to.disk_size_mib(*index) },
                )
            };
            plan = plan.step(resize(&after), resize(before));
        }
        if before.up {
            // There is no undo, because the guest may use the new space at once.
            let change =
                HotplugChange::GrowDisk { volume: grown.volume.name, size_mib: after.disk_size_mib(*index) };
            let advice = format!(
                "the disk has grown, and the guest sees that after gnt-instance reboot -t full {name}"
            );
            plan = plan.kept(plan_parts::hotplug(before, change), advice);
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let grow = DiskGrow {
            instance: examples::instance_name("db1"),
            disk: examples::device("sda"),
            by_mib: 64,
            absolute: false,
            ignore_ipolicy: false,
            placement: Default::default(),
        };
        let shared = DiskGrow { instance: examples::instance_name("web1"), ..grow.clone() };
        let absolute = DiskGrow { disk: DeviceRef::Last, by_mib: 100, absolute: true, ..shared.clone() };
        let mirrored = DiskGrow { instance: examples::instance_name("mail1"), ..grow.clone() };
        vec![
            (examples::cluster(), examples::context(), grow),
            (examples::shared(false), examples::context(), shared.clone()),
            (examples::shared(false), examples::context(), absolute),
            (examples::shared(true), examples::context(), shared),
            (examples::in_sync("mail1"), examples::context(), mirrored),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_guest_loses_only_the_mirror_of_the_grown_disk_and_hears_of_it_last() {
        let (cluster, context, op) = DiskGrow::examples().remove(4);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let texts = plan.steps.iter().map(|step| step.call.text());
        let verbs: Vec<String> =
            texts.map(|text| text.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(verbs, ["stop serving", "stop mirroring", "resize disk", "resize disk", "tell the"]);
        let [Edit::InstancePut { instance }] = &plan.edits[..] else { panic!("{:?}", plan.edits) };
        let states: Vec<CopyState> = instance.disks.iter().map(|disk| disk.mirrors[0].state).collect();
        assert_eq!(states, [CopyState::Stale, CopyState::Consistent]);
    }

    #[test]
    fn refusals() {
        let check = |name: &str, disk: &str, by_mib: u64, text: &str| {
            let cluster = examples::cluster();
            let op = DiskGrow {
                instance: examples::instance_name(name),
                disk: examples::device(disk),
                by_mib,
                ..DiskGrow::examples().remove(0).2
            };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web3", "sda", 1, "there is no instance web3");
        check("db1", "sdb", 1, "instance db1 has no disk sdb");
        check("db1", "sda", 0, "a disk must grow by at least 1 MiB");
        check("db1", "sda", u64::MAX, "the size of disk sda must be from 1M to 1024T");
    }
}
