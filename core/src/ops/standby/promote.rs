//! OP_INSTANCE_PROMOTE: turns a standby instance into an ordinary one, with the data that it has.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    offsite::{OffsiteChange, StandbyState, TaskKey, TaskKind},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row, SubmitContext,
        common::{guest, hooks, lookup, plan_parts, standbys},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstancePromote {
    pub instance: InstanceName,
    /// The caller's confirmation, without which the job is refused. No cluster can see that of the other.
    pub source_is_stopped: bool,
    /// Refuses a backup of a running guest, which lacks the last writes.
    pub planned: bool,
    /// Takes the disks even if they do not hold the recorded backup.
    pub ignore_consistency: bool,
}

pub(super) fn require_confirmation(source_is_stopped: bool) -> Result<(), Refusal> {
    if source_is_stopped {
        return Ok(());
    }
    Err(Refusal::invalid(
        "confirm that the source is stopped, and stays so: specify --source-is-stopped".to_owned(),
    ))
}

pub(super) fn state_of<'a>(cluster: &'a Cluster, name: &InstanceName) -> Result<&'a StandbyState, Refusal> {
    let standby = lookup::instance(cluster, name)?.standby.as_deref();
    standby.ok_or_else(|| Refusal::wrong_state(format!("{name} is not a standby instance")))
}

impl Operation for InstancePromote {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_PROMOTE",
        title: "promotion of",
        action: "promote",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-backup promote",
        hooks1: Some(HookRow::both("instance-promote", "OP_INSTANCE_PROMOTE", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-promote", "OP_INSTANCE_PROMOTE", hooks::INSTANCE_NODES)),
    };

    type Checked = StandbyState;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {}

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn properties(&self) -> Properties {
        Properties { manages_standbys: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<StandbyState, Refusal> {
        let held = state_of(given.cluster, &self.instance)?;
        plan_parts::instance_reachable(given.cluster, &self.instance)?;
        require_confirmation(self.source_is_stopped)?;
        if self.planned && !held.did_shutdown {
            return Err(Refusal::wrong_state(format!(
                "generation {} was made while its guest ran or after a forced stop, so a planned move would lose writes: \
                 shut the source down cleanly, and upload another backup",
                held.generation
            )));
        }
        Ok(held.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, held: &StandbyState) -> Hooks {
        let own = Env::new()
            .set("STANDBY_REMOTE", held.remote.as_str())
            .set("STANDBY_GENERATION", held.generation.to_string())
            .set("STANDBY_AGE", (held.age_ms(given.context.now_ms) / 1000).to_string());
        Hooks::instance(given, hooks::instance_before(given, &self.instance)).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, held: &StandbyState) -> Plan {
        let before = hooks::instance_before(given, &self.instance);
        let after = Instance { standby: None, ..before.clone() };
        let mut plan = Plan::new();
        plan.notes.push(format!("{} has {}", before.name, held.describe(given.context.now_ms)));
        if !held.did_shutdown {
            plan.warnings.push(
                "its source had not shut down before that backup, and later writes are lost".to_owned(),
            );
        }
        plan.warnings.extend(
            guest::check(given.cluster, &after).err().map(|why| format!("it cannot start like this: {why}")),
        );

        plan = if self.ignore_consistency {
            plan.optional(standbys::settle(before), Vec::new())
        } else {
            plan.harmless(standbys::settle(before))
        };
        // Before the guest can write. With its list gone, the node lets no update of a restored configuration overwrite that.
        plan = plan.harmless(standbys::forget(before));

        let task = TaskKey::new(TaskKind::Standby, &held.remote, Some(before.uuid));
        if given.cluster.offsite.failure(&task).is_some() {
            plan =
                plan.edit(Edit::Offsite { change: OffsiteChange::InstanceFailure(before.uuid, task, None) });
        }
        plan.edit(standbys::end_source(held)).edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let instance = examples::instance_name(examples::STANDBY);
        let op =
            InstancePromote { instance, source_is_stopped: true, planned: false, ignore_consistency: false };
        vec![(examples::with_standby(), examples::context(), op)]
    }
}
