//! Applies a modification of disks and NICs to the running guest.
//!
//! Devices are unplugged before anything else, so a guest that does not release one fails the job while nothing is deleted.
//! They are plugged in last and without an undo, because the guest may use them at once; one that cannot be plugged in waits
//! for the next start.

use serde::{Deserialize, Serialize};

use crate::{
    calls::HotplugChange,
    model::{Cluster, Instance},
    ops::{
        Plan, Refusal,
        common::{lookup, plan_parts},
    },
    params::DiskType,
    spec::{DiskSpec, GuestSpec, NicSpec},
};

/// The changes of devices that a running guest gets at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hotplug {
    /// Additions and removals, where possible. A change of a NIC waits for the next start, as in releases before 0.2.0.
    #[default]
    AddRemove,
    /// All of them, where possible.
    IfPossible,
    /// All of them; the job fails if one is not possible.
    Required,
    Never,
}

impl Hotplug {
    /// Returns its word in the protocol, which is empty for the default.
    pub fn as_str(self) -> &'static str {
        match self {
            Hotplug::AddRemove => "",
            Hotplug::IfPossible => "if-possible",
            Hotplug::Required => "required",
            Hotplug::Never => "never",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        let all = [Hotplug::AddRemove, Hotplug::IfPossible, Hotplug::Required, Hotplug::Never];
        all.into_iter().find(|mode| mode.as_str() == text)
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == Hotplug::default()
    }

    fn changes_nics(self) -> bool {
        match self {
            Hotplug::IfPossible | Hotplug::Required => true,
            Hotplug::AddRemove | Hotplug::Never => false,
        }
    }

    /// Accepts that a change waits for the next start, unless hotplug is required.
    fn defer(self, why: impl FnOnce() -> String) -> Result<(), Refusal> {
        match self {
            Hotplug::Required => Err(Refusal::invalid(format!(
                "{}; without --hotplug, the change waits for the next start",
                why()
            ))),
            Hotplug::AddRemove | Hotplug::IfPossible | Hotplug::Never => Ok(()),
        }
    }
}

/// The calls that bring a running guest's devices in line with a modification.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    mode: Hotplug,
    /// Each with its undo.
    unplugged: Vec<(HotplugChange, HotplugChange)>,
    plugged: Vec<HotplugChange>,
}

impl Changes {
    /// Compares the devices of an instance before and after a modification.
    pub(crate) fn new(
        mode: Hotplug,
        cluster: &Cluster,
        before: &Instance,
        after: &Instance,
    ) -> Result<Self, Refusal> {
        let mut changes = Changes { mode, ..Changes::default() };
        if !before.up || mode == Hotplug::Never {
            return Ok(changes);
        }
        changes.compare_disks(cluster, before, after)?;
        changes.compare_nics(cluster, before, after)?;
        let is_empty = changes.unplugged.is_empty() && changes.plugged.is_empty();
        if !is_empty && let Err(why) = lookup::node_online(cluster, &before.primary) {
            return mode.defer(|| why.message).map(|()| Changes::default());
        }
        Ok(changes)
    }

    fn compare_disks(
        &mut self,
        cluster: &Cluster,
        before: &Instance,
        after: &Instance,
    ) -> Result<(), Refusal> {
        let plug = |disk| HotplugChange::PlugDisk { disk: Box::new(DiskSpec::of(cluster, disk)) };
        // The node refuses a device that cannot be unplugged: only it knows whether the guest has that device.
        for disk in before.data_disks().iter().filter(|disk| after.disks.iter().all(|it| it.id != disk.id)) {
            self.unplugged.push((HotplugChange::UnplugDisk { volume: disk.volume.name }, plug(disk)));
        }
        for disk in after.data_disks().iter().filter(|disk| before.disks.iter().all(|it| it.id != disk.id)) {
            match cluster.hv_of(before).disk_type {
                DiskType::Ide => {
                    self.mode.defer(|| "a disk with disk_type=ide cannot be hotplugged".to_owned())?
                }
                DiskType::Paravirtual | DiskType::ScsiHd => self.plugged.push(plug(disk)),
            }
        }
        Ok(())
    }

    fn compare_nics(
        &mut self,
        cluster: &Cluster,
        before: &Instance,
        after: &Instance,
    ) -> Result<(), Refusal> {
        let spec = |instance: &Instance, id| {
            NicSpec::of(cluster, instance, instance.nics.iter().find(|nic| nic.id == id)?)
        };
        let plug = |index, nic| HotplugChange::PlugNic { index, nic: Box::new(nic) };
        // A NIC that stays in the configuration has been changed, even if the guest gains or loses it with the mode `none`.
        let mode = self.mode;
        let applies = |other: &Instance, id| mode.changes_nics() || other.nics.iter().all(|nic| nic.id != id);
        for (index, nic) in before.nics.iter().enumerate().filter(|(_, nic)| applies(after, nic.id)) {
            let (Some(old), None) = (spec(before, nic.id), spec(after, nic.id)) else { continue };
            match nic.slot.port() {
                Some(_) => self.unplugged.push((HotplugChange::UnplugNic { nic: nic.id }, plug(index, old))),
                None => mode.defer(|| {
                    format!("NIC {index} was created before release 0.2.0, and cannot be unplugged")
                })?,
            }
        }
        for (index, nic) in after.nics.iter().enumerate().filter(|(_, nic)| applies(before, nic.id)) {
            let Some(new) = spec(after, nic.id) else { continue };
            // The guest may still lack a filter that the NIC has inherited since its start.
            let sets_filter = before.nics.iter().any(|old| {
                old.id == nic.id && old.params.spoof_filter_only() != nic.params.spoof_filter_only()
            });
            // The guest does not see the name, and the node gets the security groups with its policy.
            let differs = |mut old: NicSpec| {
                old.name.clone_from(&new.name);
                old.params.security_groups.clone_from(&new.params.security_groups);
                old != new
            };
            if sets_filter || spec(before, nic.id).is_none_or(differs) {
                self.plugged.push(plug(index, new));
            }
        }
        Ok(())
    }

    /// Returns a guest's specification after all changes have succeeded.
    pub(crate) fn applied_to(&self, mut guest: GuestSpec) -> GuestSpec {
        for change in self.unplugged.iter().map(|(change, _)| change).chain(&self.plugged) {
            if let HotplugChange::PlugDisk { disk } = change {
                guest.disks.push(DiskSpec::clone(disk));
            }
            change.apply(&mut guest);
        }
        guest
    }

    /// Adds the steps that come before all others.
    pub(crate) fn plan_unplug(&self, plan: Plan, instance: &Instance) -> Plan {
        let call = |change: &HotplugChange| plan_parts::hotplug(instance, change.clone());
        self.unplugged.iter().fold(plan, |plan, (change, undo)| plan.step(call(change), call(undo)))
    }

    /// Adds the steps that come after all others.
    pub(crate) fn plan_plug(&self, plan: Plan, instance: &Instance) -> Plan {
        let calls = self.plugged.iter().map(|change| plan_parts::hotplug(instance, change.clone()));
        let advice = format!(
            "the change takes effect at the next start (gnt-instance reboot -t full {})",
            instance.name
        );
        calls.fold(plan, |plan, call| match self.mode {
            Hotplug::Required => plan.kept(call, advice.clone()),
            Hotplug::AddRemove | Hotplug::IfPossible | Hotplug::Never => plan.attempt(call, advice.clone()),
        })
    }
}
