//! OP_INSTANCE_START: starts an instance on its primary node.

use serde::{Deserialize, Serialize};

use crate::{
    devices::Device,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Rescue, Row,
        common::{
            guest, hooks,
            mirroring::{self, StartOptions},
            plan_parts, volumes,
        },
        examples,
    },
    params::{
        Applies, BeParams, HvParams, OnFailure, Overrides, ParamChange, ParamError, ParamSet, RESET, Support,
    },
    spec::StartParams,
};

/// The operation that starts an instance. One that is already marked up is started if its guest is down, and resumed
/// if it is paused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceStart {
    pub instance: InstanceName,
    /// `--force`.
    pub force: bool,
    /// Parameters for this start only.
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    /// Turns violations of the instance policy by those parameters into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
    /// Makes it an automatic restart, which is refused unless the instance is still marked up, with this generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_generation: Option<u64>,
    /// Set by the restore of a site, which cannot know beforehand whether the backup has every disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses_empty_disks: bool,
}

#[derive(Debug)]
pub struct Checked {
    instance: Instance,
    once: StartParams,
    /// The instance with the parameters of this start.
    effective: Instance,
    warnings: Vec<String>,
}

impl InstanceStart {
    /// Returns a start without options.
    pub fn new(instance: InstanceName) -> Self {
        let (hv, be) = Default::default();
        InstanceStart {
            instance,
            force: false,
            hv,
            be,
            ignore_ipolicy: false,
            restart_generation: None,
            refuses_empty_disks: false,
        }
    }

    /// Refuses an automatic restart that another job has overtaken.
    fn check_restart(&self, cluster: &Cluster, instance: &Instance) -> Result<(), Refusal> {
        let why = match self.restart_generation {
            None => return Ok(()),
            Some(_) if !instance.up => "it has been shut down",
            Some(generation) if generation != instance.generation => "it has moved to another node",
            Some(_) => match cluster.be_of(instance).on_failure {
                OnFailure::None => "its on_failure is none",
                OnFailure::Restart | OnFailure::Recover => return Ok(()),
            },
        };
        Err(Refusal::conflict(format!("the automatic restart is no longer wanted: {why}")))
    }
}

/// Refuses an instance with a disk that has replaced a lost one. Its guest might format that disk, or serve and replicate the
/// absence of its data.
fn refuse_empty_disks(instance: &Instance) -> Result<(), Refusal> {
    let Some(index) = instance.disks.iter().position(|disk| disk.was_recreated) else { return Ok(()) };
    Err(Refusal::wrong_state(format!(
        "disk {} was lost, and came back empty: run gnt-instance start {} when the guest can do without its data, or \
         repeat restore-site with --allow-empty-disks",
        instance.disks[index].label(index),
        instance.name
    )))
}

/// Refuses an instance that is marked offline.
pub(super) fn refuse_offline(instance: &Instance) -> Result<(), Refusal> {
    if instance.offline {
        let name = &instance.name;
        return Err(Refusal::wrong_state(format!(
            "instance {name} is marked offline: run gnt-instance modify --online {name} first"
        )));
    }
    Ok(())
}

/// Returns the layer of one start. Parameters that are read from the configuration instead of from the guest are refused.
fn layer<T: ParamSet>(change: &ParamChange<T>) -> Result<Overrides<T>, ParamError> {
    for (name, value) in change.iter() {
        if value == RESET {
            return Err(ParamError::value(T::KIND, name, value, "an explicit value for one start"));
        }
        let is_read_later = T::def(name).is_some_and(|def| {
            matches!(def.support, Support::Honoured(Applies::AtMigration | Applies::Immediately))
        });
        // `memory` sets minmem too.
        if is_read_later && name != "minmem" {
            let kind = T::KIND;
            return Err(ParamError(format!(
                "{kind} parameter {name}={value} has no effect on one start: set it with gnt-instance modify"
            )));
        }
    }
    Overrides::default().changed(change)
}

/// Adds the steps and the edit of a start.
pub(super) fn plan(plan: Plan, given: CheckInput<'_>, instance: &Instance, how: StartOptions<'_>) -> Plan {
    let plan =
        plan_parts::plan_elsewhere(volumes::plan_deactivate(plan, given.cluster, instance), given, instance);
    let plan = mirroring::plan_start(plan, given.cluster, Some(instance), instance, how);
    let after = mirroring::started(given.cluster, Some(instance), instance);
    plan.edit(Edit::InstancePut { instance: Box::new(after) })
}

impl Operation for InstanceStart {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_START",
        title: "start of",
        action: "start",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "hv"]),
        command: "gnt-instance start",
        hooks1: Some(HookRow::both("instance-start", "OP_INSTANCE_STARTUP", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-start", "OP_INSTANCE_STARTUP", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties {
            rescue: self.restart_generation.map(|_| Rescue::Restart),
            waives_policy: self.ignore_ipolicy,
            starts_guest: true,
            ..Properties::default()
        }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        self.check_restart(given.cluster, instance)?;
        refuse_offline(instance)?;
        if self.refuses_empty_disks {
            refuse_empty_disks(instance)?;
        }
        let mut effective = instance.clone();
        let warnings = guest::change_params(given.cluster, &mut effective, &self.hv, &self.be)?;
        let once = StartParams { hv: layer(&self.hv)?, be: layer(&self.be)? };
        if instance.up && once != StartParams::default() {
            return Err(Refusal::wrong_state(format!(
                "instance {} is up, and parameters for one start need a new guest: shut it down first",
                self.instance
            )));
        }
        guest::check(given.cluster, &effective)?;
        Ok(Checked { instance: instance.clone(), once, effective, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = match given.cluster.hooks.version {
            HooksVersion::V1 => Env::new().flag("FORCE", self.force),
            HooksVersion::V2 => Env::new().boolean("FORCE", self.force),
        };
        Hooks::instance(given, &checked.effective).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { instance, once, warnings, .. } = checked;
        // It may run already: an undo would stop what was running before.
        let how = StartOptions { force: self.force, undone: !instance.up, once: Some(once) };
        plan(Plan { warnings: warnings.clone(), ..Plan::new() }, given, instance, how)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let start = |name: &str| InstanceStart::new(examples::instance_name(name));
        let once = InstanceStart {
            hv: examples::params("boot_order=network"),
            be: examples::params("memory=1G"),
            ..start("db1")
        };
        let all = [
            (examples::cluster(), start("db1")),
            (examples::cluster(), InstanceStart { force: true, ..start("web1") }),
            (examples::in_sync("db1"), start("db1")),
            (examples::in_sync("db1"), once),
        ];
        all.map(|(cluster, op)| (cluster, examples::context(), op)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = InstanceStart::new(examples::instance_name(name));
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(&examples::cluster(), "db2", "there is no instance db2; did you mean db1?");
        check(&examples::offline("node2"), "mail1", "node node2 is marked offline");
    }

    #[test]
    fn an_automatic_restart_yields_to_a_shutdown_a_move_and_on_failure() {
        let mut cluster = examples::cluster();
        cluster.defaults.be = examples::overrides("on_failure=restart");
        let op = InstanceStart {
            restart_generation: Some(0),
            ..InstanceStart::new(examples::instance_name("web1"))
        };
        assert_eq!(
            examples::prepared(&op, &cluster, &examples::context(), &cluster.master).plan.steps.len(),
            1
        );
        let check = |change: fn(&mut Instance), text: &str| {
            let cluster = examples::with_instance(cluster.clone(), "web1", change);
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check(|web| web.up = false, "it has been shut down");
        check(|web| web.generation = 1, "it has moved to another node");
        check(|web| web.params.be = examples::overrides("on_failure=none"), "its on_failure is none");
    }

    #[test]
    fn a_start_wants_the_instance_up_and_changes_nothing_else() {
        let (cluster, context, op) = InstanceStart::examples().remove(0);
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        let [Edit::InstancePut { instance }] = &prepared.plan.edits[..] else { panic!("one edit") };
        let before = cluster.instances[&op.instance].clone();
        assert_eq!(**instance, Instance { up: true, serial: 2, modified_ms: context.now_ms, ..before });
    }
}
