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
        PlacementOptions, RebootKind, Refusal, common::protection, instance::modify::PENDING,
    },
    params::ParamChange,
    refusal::Reason,
};

impl InstanceApply {
    /// Compares the description with the configuration.
    pub fn compare(&self, given: CheckInput<'_>) -> ChangePlan {
        let before = given.visible_instance(self.present_name());
        let delta = Delta::of(given, before, self);
        let differences =
            if self.absent { removal(before.map(|it| &it.name)) } else { delta.differences.clone() };
        let plan = ChangePlan::new(given, (before.map(|it| it.uuid), self.absent), differences, |steps| {
            let instance = self.present_name().clone();
            match (before, &delta.values.project) {
                (Some(_), Some(project)) => Err(Refusal::immutable(format!(
                    "it is not in project {project}; an admin can move it: gnt-instance modify --project {project} {instance}"
                ))),
                (Some(_), None) if self.absent => {
                    steps.push(InstanceRemove { instance, shutdown_timeout_s: None })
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
        ChangePlan { serial, ..plan }.within(self.expected_changes.as_ref())
    }

    fn check_reached(&self, steps: &Steps<'_>) -> Result<(), Refusal> {
        let given = CheckInput { cluster: steps.cluster(), ..steps.given };
        // The previous lists describe the devices before the steps.
        let op = InstanceApply { previous_disks: None, previous_nics: None, ..self.clone() };
        check_converges(&Delta::of(given, given.cluster.instances.get(&self.name), &op).differences)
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
        if let Some(step) = steps.list.iter().find(|step| step.destroys_data()) {
            // Otherwise one step could lift the protection, and the next destroy the data.
            protection::refuse_protected(steps.given.cluster, before)?;
            if !op.allow_data_loss {
                let (title, losses) = (step.op.title(), step.losses.join(", "));
                return Err(Refusal::data_loss(format!(
                    "the {title} would {losses}: set allow_data_loss to accept that"
                )));
            }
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
        steps.push(InstanceShutdown { instance, timeout_s: None, fenced: false, force: false })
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
            steps.push(reboot)?;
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
        let migrate = InstanceMigrate {
            node: target,
            allow_failover: !self.is_up(steps),
            copy_disks: true,
            ..InstanceMigrate::new(instance)
        };
        steps.push(migrate)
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
        steps.push_all(needed(modify))?;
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
        steps.push_all(reinstall)?;
        steps.push_all(needed(InstanceModify { be: ParamChange::from_pairs(late)?, ..nothing() }))
    }
}
