//! Orders the operations that make an instance match its description.

use super::{
    creation,
    delta::Delta,
    steps::{ChangePlan, Steps, check_converges, removal},
};
use crate::{
    model::Instance,
    names::NodeName,
    ops::{
        CheckInput, DiskGrow, DisksReplace, Hotplug, InstanceApply, InstanceMigrate, InstanceModify,
        InstanceReboot, InstanceReinstall, InstanceRemove, InstanceRename, InstanceShutdown, InstanceStart,
        PlacementOptions, RebootKind, Refusal, instance::modify::PENDING, protection,
    },
    params::ParamChange,
    refusal::Reason,
};

impl InstanceApply {
    /// Compares the description with the configuration.
    pub fn compare(&self, given: CheckInput<'_>) -> ChangePlan {
        let before = given.visible_instance(self.present_name());
        let delta = Delta::of(given.cluster, before, self);
        let differences =
            if self.absent { removal(before.map(|it| &it.name)) } else { delta.differences.clone() };
        let plan = ChangePlan::new(given, (before.map(|it| it.uuid), self.absent), differences, |steps| {
            let instance = self.present_name().clone();
            match (before, &delta.values.project) {
                (Some(_), Some(project)) => Err(Refusal::immutable(format!(
                    "it is not in project {project}; an admin can move it: gnt-instance modify --project {project} {instance}"
                ))),
                (Some(_), None) if self.absent => {
                    steps.push(InstanceRemove { instance, shutdown_timeout_s: None })?.destroys_data = true;
                    Ok(())
                }
                (Some(before), None) => Update { op: self, before, delta: &delta }.plan(steps),
                (None, _) if self.rename_from.is_some() => {
                    Err(Refusal::unknown("instance", instance.as_str(), [].into_iter()))
                }
                (None, _) => {
                    steps.push(creation::operation(self, given)?)?;
                    self.check_reached(steps)
                }
            }
        });
        // The job compares again, and would also destroy a disk or an installation that is newer than this plan.
        let serial = before.filter(|_| plan.destroys_data() && !self.absent).map(|it| it.serial);
        ChangePlan { serial, ..plan }
    }

    fn check_reached(&self, steps: &Steps<'_>) -> Result<(), Refusal> {
        check_converges(
            &Delta::of(steps.cluster(), steps.cluster().instances.get(&self.name), self).differences,
        )
    }
}

/// The change of an existing instance.
struct Update<'a> {
    op: &'a InstanceApply,
    before: &'a Instance,
    delta: &'a Delta,
}

impl Update<'_> {
    fn ends_up(&self) -> bool {
        self.op.description.running.unwrap_or(self.before.up)
    }

    fn is_up(&self, steps: &Steps<'_>) -> bool {
        steps.cluster().instances.get(&self.before.name).is_some_and(|it| it.up)
    }

    fn plan(&self, steps: &mut Steps<'_>) -> Result<(), Refusal> {
        let Update { op, before, delta } = self;
        delta.devices.refusal.clone().map_or(Ok(()), Err)?;
        let loss = delta.values.os.as_ref().map(|os| format!("changing the OS to {os} overwrites its disks"));
        let loss =
            loss.or(delta.devices.removes_disk().then(|| "removing a disk deletes its data".to_owned()));
        if loss.is_some() {
            // Otherwise one description could both lift the protection and destroy the data.
            protection::refuse_protected(steps.cluster(), before)?;
        }
        if before.up && !self.ends_up() {
            self.stop(steps)?;
        }
        // The operations know which of them need a stopped guest.
        match self.change(steps) {
            Err(why) if why.cause.reason == Reason::WrongState && before.up && self.ends_up() => {
                *steps = Steps::new(steps.given);
                self.stop(steps).and_then(|()| self.change(steps))?;
            }
            other => other?,
        }
        op.check_reached(steps)?;
        if let Some(loss) = loss.filter(|_| !op.allow_data_loss) {
            return Err(Refusal::data_loss(format!("{loss}: set allow_data_loss to accept that")));
        }
        if self.ends_up() && !op.allow_restart && steps.list.iter().any(|step| step.restarts) {
            let titles = Vec::from_iter(steps.list.iter().map(|step| step.op.title())).join(", ");
            return Err(Refusal::restart_required(format!(
                "the change restarts the guest ({titles}): set allow_restart to accept that"
            )));
        }
        Ok(())
    }

    fn stop(&self, steps: &mut Steps<'_>) -> Result<(), Refusal> {
        let instance = self.before.name.clone();
        steps.push(InstanceShutdown { instance, timeout_s: None, fenced: false, force: false })?.restarts =
            true;
        Ok(())
    }

    fn change(&self, steps: &mut Steps<'_>) -> Result<(), Refusal> {
        let (instance, new_name) = (self.before.name.clone(), &self.op.name);
        // Guards often decide by tags, so they see both the old and the new ones throughout.
        let [add_tags, remove_tags] = self.delta.tags.clone();
        steps.push_all(add_tags)?;
        // A migration needs replicas in sync, which the growth of a disk ends for a while.
        self.delta.values.node.iter().try_for_each(|node| self.relocate(steps, node))?;
        self.modify(steps)?;
        steps.push_all(remove_tags)?;
        let is_pending = |warning: &String| warning.starts_with(PENDING);
        if self.op.allow_restart && steps.list.iter().flat_map(|step| &step.warnings).any(is_pending) {
            steps.list.iter_mut().for_each(|step| step.warnings.retain(|it| !is_pending(it)));
            let reboot = InstanceReboot {
                instance: instance.clone(),
                kind: RebootKind::Full,
                shutdown_timeout_s: None,
            };
            steps.push(reboot)?.restarts = true;
        }
        let starts = self.ends_up() && !self.is_up(steps);
        steps.push_all(
            (instance != *new_name).then(|| InstanceRename { instance, new_name: new_name.clone() }),
        )?;
        steps.push_all(starts.then(|| InstanceStart::new(new_name.clone())))
    }

    fn relocate(&self, steps: &mut Steps<'_>, node: &NodeName) -> Result<(), Refusal> {
        let (instance, target) = (self.before.name.clone(), Some(node.clone()));
        if self.before.template.has_copies() && !self.before.secondaries().contains(node) {
            let (instance, new_secondary, placement) =
                (instance.clone(), target.clone(), PlacementOptions::default());
            steps.push(DisksReplace {
                instance,
                new_secondary,
                on_primary: false,
                auto: false,
                placement,
            })?;
        }
        let (cluster, is_up) = (steps.cluster(), self.is_up(steps));
        let restarts = is_up && cluster.be_of(self.before).always_failover;
        let migrate = InstanceMigrate {
            node: target,
            allow_failover: !is_up,
            copy_disks: true,
            ..InstanceMigrate::new(instance)
        };
        steps.push(migrate)?.restarts = restarts;
        Ok(())
    }

    /// Plans the changes of storage, settings, devices and the OS.
    fn modify(&self, steps: &mut Steps<'_>) -> Result<(), Refusal> {
        let (mut values, devices) = (self.delta.values.clone(), &self.delta.devices);
        let instance = || self.before.name.clone();
        let nothing = || InstanceModify { hotplug: Hotplug::IfPossible, ..InstanceModify::new(instance()) };
        let needed = |modify: InstanceModify| Some(modify).filter(|it| *it != nothing());
        steps.push_all(needed(InstanceModify {
            template: values.template,
            disks: devices.moves.clone(),
            ..nothing()
        }))?;
        let reinstall = values.os.map(|os| InstanceReinstall {
            os: Some(os),
            os_params: std::mem::take(&mut values.os_params),
            ..InstanceReinstall::new(instance())
        });
        // New protection would refuse the reinstallation.
        let (late, be): (Vec<_>, Vec<_>) =
            values.be.iter().partition(|(name, _)| *name == "protected" && reinstall.is_some());
        let modify = InstanceModify {
            disks: devices.disks.clone(),
            nics: devices.nics.clone(),
            hv: values.hv,
            be: ParamChange::from_pairs(be)?,
            os_params: values.os_params,
            cloud_init: values.cloud_init,
            notes: values.notes,
            ..nothing()
        };
        if let Some(modify) = needed(modify) {
            steps.push(modify)?.destroys_data = devices.removes_disk();
        }
        for (disk, by_mib) in devices.growth.clone() {
            let placement = PlacementOptions::default();
            steps.push(DiskGrow {
                instance: instance(),
                disk,
                by_mib,
                absolute: true,
                ignore_ipolicy: false,
                placement,
            })?;
        }
        if let Some(reinstall) = reinstall {
            steps.push(reinstall)?.destroys_data = true;
        }
        steps.push_all(needed(InstanceModify { be: ParamChange::from_pairs(late)?, ..nothing() }))
    }
}
