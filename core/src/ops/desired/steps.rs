//! The steps of a change, and the workflow that runs them.

use uuid::Uuid;

use super::difference::{Difference, listed};
use crate::{
    edit::Edit,
    model::Cluster,
    ops::{
        CheckInput, EffectKind, FollowUp, InstanceRename, InstanceStart, JobEffect, JobEffects, Op, Plan,
        Preview, Refusal, SubmitContext, resolved,
    },
};

/// The effect of a description on its object as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    None,
    Create,
    Update,
    Delete,
}

/// One child job.
#[derive(Debug, Clone, PartialEq)]
pub struct PlannedStep {
    pub op: Op,
    /// It stops or restarts a running guest.
    pub restarts: bool,
    /// Its effects that destroy data or remove the instance, such as `destroy disk 0 of web1 on node1`.
    pub losses: Vec<String>,
    pub warnings: Vec<String>,
}

impl PlannedStep {
    fn new(op: Op, effects: &[JobEffect], warnings: Vec<String>) -> Self {
        let is_loss =
            |effect: &&JobEffect| matches!(effect.kind, EffectKind::DestroyData | EffectKind::Remove);
        let losses = effects.iter().filter(is_loss).map(|effect| effect.text.clone()).collect();
        PlannedStep { op, restarts: effects.iter().any(is_restart), losses, warnings }
    }

    pub fn destroys_data(&self) -> bool {
        !self.losses.is_empty()
    }
}

/// Tells whether an effect interrupts a running guest whose instance stays.
fn is_restart(effect: &JobEffect) -> bool {
    let Some(change) = &effect.instance else { return false };
    let was_up = change.before.as_ref().is_some_and(|it| it.up);
    effect.kind == EffectKind::Interrupt && was_up && change.after.is_some()
}

/// The result of comparing a description with the configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct ChangePlan {
    pub action: Action,
    /// The UUID of the object, if it exists.
    pub object: Option<Uuid>,
    /// The serial number that the plan's job must require.
    pub serial: Option<u32>,
    pub differences: Vec<Difference>,
    /// Incomplete if one of them is refused.
    pub steps: Vec<PlannedStep>,
    pub refusal: Option<Refusal>,
}

impl ChangePlan {
    /// Plans a change; `find_steps` is called only if something differs.
    pub(super) fn new(
        given: CheckInput<'_>,
        (object, is_absent): (Option<Uuid>, bool),
        differences: Vec<Difference>,
        find_steps: impl FnOnce(&mut Steps<'_>) -> Result<(), Refusal>,
    ) -> Self {
        let action = match object {
            _ if differences.is_empty() => Action::None,
            _ if is_absent => Action::Delete,
            None => Action::Create,
            Some(_) => Action::Update,
        };
        let mut steps = Steps::new(given);
        let refusal = if action == Action::None { None } else { find_steps(&mut steps).err() };
        ChangePlan { action, object, serial: None, differences, steps: steps.list, refusal }
    }

    pub fn restarts(&self) -> bool {
        self.steps.iter().any(|step| step.restarts)
    }

    pub fn destroys_data(&self) -> bool {
        self.steps.iter().any(PlannedStep::destroys_data)
    }

    /// Returns the child jobs, one to a stage. Dry runs of all later steps come first, so that a denial changes nothing.
    pub(in crate::ops) fn into_jobs(self) -> Result<Vec<FollowUp>, Refusal> {
        self.refusal.map_or(Ok(()), Err)?;
        FollowUp::check_count(2 * self.steps.len())?;
        let ops = Vec::from_iter(self.steps.into_iter().map(|step| step.op));
        let check = |index: usize| {
            let (op, earlier) = match &ops[..=index] {
                // A job locks, and is confined by, a name that exists.
                [earlier @ .., Op::InstanceRename(InstanceRename { instance, .. }), Op::InstanceStart(_)] => {
                    (InstanceStart::new(instance.clone()).into(), earlier)
                }
                _ => (ops[index].clone(), &ops[..index]),
            };
            // The first step is its own check.
            FollowUp { dry_run: index > 0, assumes: Some(earlier.to_vec()), ..FollowUp::new(op) }
        };
        let checks = (1..ops.len()).chain(0..ops.len().min(1)).map(check);
        let jobs = checks.chain(ops.iter().skip(1).cloned().map(FollowUp::new));
        Ok(jobs
            .zip(0..)
            .map(|(job, stage)| FollowUp { stage: Some(stage), object: self.object, ..job })
            .collect())
    }
}

/// A sequence of steps, with the configuration that they would leave.
pub(super) struct Steps<'a> {
    pub(super) given: CheckInput<'a>,
    edited: Option<Cluster>,
    pub(super) list: Vec<PlannedStep>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(given: CheckInput<'a>) -> Self {
        Steps { given, edited: None, list: Vec::new() }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        self.edited.as_ref().unwrap_or(self.given.cluster)
    }

    /// Appends a step, if the caller could submit it and its check passes.
    pub(super) fn push(&mut self, op: impl Into<Op>) -> Result<(), Refusal> {
        let mut op = op.into();
        op.check_as_child(self.given)?;
        if let Op::InstanceModify(modify) = &mut op {
            modify.expect_networks(self.cluster());
        }
        self.assume(op)
    }

    pub(super) fn push_all(&mut self, ops: impl IntoIterator<Item = impl Into<Op>>) -> Result<(), Refusal> {
        ops.into_iter().try_for_each(|op| self.push(op))
    }

    fn assume(&mut self, op: Op) -> Result<(), Refusal> {
        let index = self.list.len();
        // Two steps must not draw the same UUIDs.
        let seed = Uuid::new_v5(&self.given.context.seed, format!("step{index}").as_bytes());
        let context = &SubmitContext { seed, ..self.given.context.clone() };
        let given = CheckInput { cluster: self.cluster(), context, ..self.given };
        // No step follows a creation, so any nodes will do for it.
        let placed = if op.properties().allocates { op.clone() } else { resolved(&op, given)? };
        let plan = match Preview::of(&placed, given)? {
            Preview::Planned(plan) => *plan,
            Preview::Unplaced(instance) => Plan::new().edit(Edit::InstancePut { instance }),
        };
        let effects = JobEffects::of(self.cluster(), &plan);
        self.list.push(PlannedStep::new(op, &effects.list, plan.warnings));
        self.edited = effects.after;
        Ok(())
    }
}

/// Returns the configuration that these operations would leave; `None` if there are none.
pub(crate) fn assume(ops: &[Op], given: CheckInput<'_>) -> Result<Option<Cluster>, Refusal> {
    let mut steps = Steps::new(given);
    ops.iter().try_for_each(|op| steps.assume(op.clone()))?;
    Ok(steps.edited)
}

/// Refuses a description that would still differ after its steps, and so would be applied again and again.
pub(super) fn check_converges(remaining: &[Difference]) -> Result<(), Refusal> {
    if remaining.is_empty() {
        return Ok(());
    }
    let shown = remaining.iter().map(|Difference { path, current, desired }| {
        let [current, desired] = [current, desired].map(|value| value.as_deref().unwrap_or("unset"));
        format!("{path} would be {current}, not {desired}")
    });
    Err(Refusal::invalid(format!("the description contradicts itself or the cluster: {}", listed(shown))))
}

/// Returns the difference between an object that should be absent and its description.
pub(super) fn removal(name: Option<&impl ToString>) -> Vec<Difference> {
    Vec::from_iter(name.map(|name| Difference {
        path: "name".to_owned(),
        current: Some(name.to_string()),
        desired: None,
    }))
}
