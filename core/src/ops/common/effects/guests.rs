//! The effects on running guests: starts, interruptions, and changes that no edit records.

use std::sync::Arc;

use super::{
    EffectKind, JobEffect,
    calls::Action,
    instances::{InstanceChange, Involved},
};

/// The calls of a plan that reach one guest.
#[derive(Default)]
struct GuestCalls {
    starts: bool,
    /// It is stopped on its primary node, that node is switched off, or it is started on another.
    ends: bool,
    /// It is stopped on any node.
    stops: bool,
    reboots: bool,
    adjusts: bool,
}

impl GuestCalls {
    fn of(change: &InstanceChange, actions: &[Action<'_>]) -> Self {
        let (uuid, primary) = (change.latest().uuid, change.before.as_ref().map(|it| &it.primary));
        let mut calls = GuestCalls::default();
        for action in actions {
            if let Action::StartGuest(node, guest) = action {
                calls.starts |= guest.uuid == uuid;
                calls.ends |= guest.uuid == uuid && Some(*node) != primary;
            } else if let Action::StopGuest(node, instance, _) = action {
                calls.stops |= *instance == uuid;
                calls.ends |= *instance == uuid && Some(*node) == primary;
            } else if let Action::PowerOff(node) = action {
                calls.ends |= Some(*node) == primary;
            } else if let Action::RebootGuest(instance, _) = action {
                calls.reboots |= *instance == uuid;
            } else if let Action::AdjustGuest(instance, _) = action {
                calls.adjusts |= *instance == uuid;
            }
        }
        calls
    }
}

pub(super) fn effects(
    involved: &Involved<'_>,
    actions: &[Action<'_>],
    earlier: &[JobEffect],
) -> Vec<JobEffect> {
    let mut effects = Vec::new();
    for change in involved.all.values() {
        let is_own = |effect: &&JobEffect| effect.instance.as_ref().is_some_and(|it| Arc::ptr_eq(it, change));
        let known = Vec::from_iter(earlier.iter().filter(is_own).map(|effect| effect.kind));
        effects.extend(of_guest(change, &GuestCalls::of(change, actions), &known));
    }
    effects
}

fn of_guest(change: &Arc<InstanceChange>, calls: &GuestCalls, known: &[EffectKind]) -> Vec<JobEffect> {
    let was_up = change.before.as_ref().is_some_and(|it| it.up);
    let is_up = change.after.as_ref().is_some_and(|it| it.up);
    let (name, primary) = (&change.latest().name, &change.latest().primary);
    let starts = is_up && (calls.starts || !was_up);
    let mut effects = Vec::new();
    // Many plans stop the guest of an instance that is marked down, in case that it runs. That counts only in a plan that does
    // nothing else to the instance.
    let only_stops = calls.stops && known.is_empty() && !starts;
    if (was_up && (calls.ends || !is_up)) || only_stops {
        effects.push(JobEffect::on(change, EffectKind::Interrupt, format!("stop {name}")));
    } else if calls.reboots {
        effects.push(JobEffect::on(change, EffectKind::Interrupt, format!("reboot {name}")));
    }
    if starts {
        effects.push(JobEffect::on(change, EffectKind::Start, format!("start {name} on {primary}")));
    }
    if calls.adjusts && !known.contains(&EffectKind::Reconfigure) {
        let text = format!("reconfigure the running guest of {name}");
        effects.push(JobEffect::on(change, EffectKind::Reconfigure, text));
    }
    effects
}
