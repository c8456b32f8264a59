//! Applies a modification of an instance's resources to its running guest.
//!
//! A value that the request names is sent even if the configuration had it already. That applies a pending change.

use super::InstanceModify;
use crate::{
    calls::{Adjustment, HotplugChange},
    model::{Cluster, Instance},
    ops::{
        Plan, Refusal,
        common::{lookup, plan_parts, volumes},
        instance::parts::hotplug::Hotplug,
    },
    params::{CdromImage, DiskParams, HvParams},
    spec::{DiskSpec, GuestSpec, Medium},
};

/// The adjustments of one modification, in order.
#[derive(Debug, Default)]
pub(crate) struct Adjustments {
    /// Each with whether its failure fails the job.
    steps: Vec<(Adjustment, bool)>,
}

impl Adjustments {
    pub(crate) fn new(
        op: &InstanceModify,
        cluster: &Cluster,
        before: &Instance,
        after: &Instance,
    ) -> Result<Self, Refusal> {
        let mut all = Adjustments::default();
        if before.up && op.hotplug != Hotplug::Never {
            all.limit_disks(op, cluster, before, after);
            all.resize(op, cluster, before, after);
            all.change_media(op, cluster, after);
        }
        if let Some(mib) = op.runtime_memory_mib {
            check_runtime_memory(cluster, after, mib)?;
            all.steps.push((Adjustment::Balloon(mib), true));
        }
        match lookup::node_online(cluster, &before.primary) {
            Err(why) if op.hotplug == Hotplug::Required && !all.steps.is_empty() => return Err(why),
            Err(_) => all.steps.clear(),
            Ok(_) => {}
        }
        Ok(all)
    }

    fn limit_disks(&mut self, op: &InstanceModify, cluster: &Cluster, before: &Instance, after: &Instance) {
        let mut requested = volumes::settings_of(&op.disks);
        if !requested.any(|disk| DiskParams::LIMITS.iter().any(|name| disk.params.get(name).is_some())) {
            return;
        }
        // A new disk gets its limits when it is plugged in.
        for disk in after.data_disks().iter().filter(|disk| before.disks.iter().any(|it| it.id == disk.id)) {
            let params = DiskSpec::of(cluster, disk).params;
            self.steps.push((Adjustment::DiskLimits { disk: disk.id, params }, true));
        }
    }

    fn resize(&mut self, op: &InstanceModify, cluster: &Cluster, before: &Instance, after: &Instance) {
        let (old, new) = (cluster.be_of(before), cluster.be_of(after));
        let vcpus = (old.vcpus_ceiling.is_some(), Adjustment::Vcpus(new.vcpus.0));
        let memory = (old.memory_ceiling.is_some(), Adjustment::Memory(new.maxmem.0));
        for (name, (has_ceiling, adjustment)) in [("vcpus", vcpus), ("maxmem", memory)] {
            // Without a ceiling the change is pending even with `--hotplug`, as in earlier releases.
            if !has_ceiling || op.be.get(name).is_none() {
                continue;
            }
            // Only the node knows what the guest runs with, which may be less than the configuration had.
            self.steps.push((adjustment, op.hotplug == Hotplug::Required));
        }
    }

    /// A file on the node takes a restart, which checks its path.
    fn change_media(&mut self, op: &InstanceModify, cluster: &Cluster, after: &Instance) {
        let configured = GuestSpec::of(cluster, after);
        for (drive, content) in configured.cdroms().into_iter().enumerate() {
            let image = match content {
                _ if op.hv.get(HvParams::CDROMS[drive]).is_none() => continue,
                Some(CdromImage::File(_)) => continue,
                Some(CdromImage::Uploaded(name)) => configured.cdrom_images[drive].map(|uuid| (name, uuid)),
                None => None,
            };
            let medium = Medium { is_second_drive: drive == 1, image };
            self.steps.push((Adjustment::Cdrom(medium), op.hotplug == Hotplug::Required));
        }
    }

    /// Returns a guest's specification after those that it seems to allow have succeeded.
    pub(crate) fn applied_to(&self, mut guest: GuestSpec) -> GuestSpec {
        for (adjustment, _) in &self.steps {
            // The guest may have kept a drive that the configuration no longer has.
            if matches!(adjustment, Adjustment::Cdrom(_)) || adjustment.check(&guest).is_ok() {
                adjustment.apply(&mut guest);
            }
        }
        guest
    }

    /// Adds the steps, which come last and have no undo: the guest may use what it gets at once.
    pub(crate) fn plan(&self, plan: Plan, instance: &Instance) -> Plan {
        self.steps.iter().fold(plan, |plan, (adjustment, is_required)| {
            let name = &instance.name;
            let advice = match adjustment {
                Adjustment::Balloon(_) => "any other change of this job is saved".to_owned(),
                Adjustment::DiskLimits { .. }
                | Adjustment::Vcpus(_)
                | Adjustment::Memory(_)
                | Adjustment::Cdrom(_) => {
                    format!("the change takes effect at the next start (gnt-instance reboot -t full {name})")
                }
            };
            let call =
                plan_parts::hotplug(instance, HotplugChange::Adjust { adjustment: adjustment.clone() });
            if *is_required { plan.kept(call, advice) } else { plan.attempt(call, advice) }
        })
    }
}

fn check_runtime_memory(cluster: &Cluster, instance: &Instance, mib: u64) -> Result<(), Refusal> {
    if !instance.up {
        return Err(Refusal::wrong_state(format!("{} is down, so it has no runtime memory", instance.name)));
    }
    lookup::node_online(cluster, &instance.primary)?;
    let be = cluster.be_of(instance);
    let (least, most) = (be.minmem_mib(), be.memory_mib());
    if !(least..=most).contains(&mib) {
        return Err(Refusal::invalid(format!(
            "the runtime memory must be from minmem={least} to maxmem={most}, not {mib}M"
        )));
    }
    Ok(())
}
