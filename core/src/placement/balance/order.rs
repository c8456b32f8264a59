//! Orders the steps towards an end state. Each step passes the check that its job will make, so a plan can stop anywhere.
//!
//! Routes with the most gain for their cost come first. One that does not pass yet waits for the others, and is dropped if
//! it never does.

use super::{
    BalanceOptions,
    route::{self, Step},
};
use crate::{
    disk_template::Reach,
    placement::{
        layout::{amount, real},
        model::{Model, Power},
        redundancy::{Stranded, worse},
        rules::{Change, Severity},
        score::Objective,
        usage::Assignment,
    },
};

/// The largest group whose plans also satisfy `hcheck`, which needs minutes for larger ones.
const HCHECK_NODES_MAX: usize = 64;

/// The MiB and the steps that a plan may still use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    copied: Option<i64>,
    steps: Option<i64>,
}

impl Budget {
    pub(super) fn of(options: &BalanceOptions) -> Self {
        Budget { copied: options.max_copied_mib.map(amount), steps: options.max_steps.map(i64::from) }
    }

    pub(super) fn is_limited(self) -> bool {
        self.copied.is_some() || self.limits_steps()
    }

    pub(super) fn limits_steps(self) -> bool {
        self.steps.is_some()
    }

    pub(super) fn less(self, steps: &[Step]) -> Self {
        let copied: i64 = steps.iter().map(|step| step.copied).sum();
        Budget {
            copied: self.copied.map(|left| left - copied),
            steps: self.steps.map(|left| left - amount(steps.len())),
        }
    }

    fn covers(self, (copied, steps): (i64, i64)) -> bool {
        self.copied.is_none_or(|left| copied <= left) && self.steps.is_none_or(|left| steps <= left)
    }

    /// Returns the cost of a route in terms of the scarcer limit.
    fn weight(self, (copied, steps): (i64, i64)) -> f64 {
        let share = |cost: i64, left: Option<i64>| left.map(|left| real(cost) / real(left.max(1)));
        let shares = share(copied, self.copied).into_iter().chain(share(steps, self.steps));
        shares.reduce(f64::max).unwrap_or(real(copied)).max(f64::MIN_POSITIVE)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Outcome {
    pub(super) steps: Vec<Step>,
    pub(super) end: Model,
    /// Whether the budget kept a route out.
    pub(super) is_cut: bool,
}

struct Walk {
    outcome: Outcome,
    group: usize,
    budget: Budget,
    stranded: Stranded,
    /// The nodes that `hcheck` could not evacuate.
    unsafe_in_ganeti: Vec<usize>,
}

/// Walks from the start towards the targets, as far as the rules and the budget allow.
pub(super) fn realize(
    start: &Model,
    group: usize,
    targets: &[Assignment],
    objective: &Objective,
    budget: Budget,
) -> Outcome {
    let mut end = start.clone();
    let (stranded, unsafe_in_ganeti) = (end.usage.stranded(group), unsafe_in_ganeti(&mut end, group));
    let outcome = Outcome { steps: Vec::new(), end, is_cut: false };
    let mut walk = Walk { outcome, group, budget, stranded, unsafe_in_ganeti };
    let mut pending: Vec<usize> =
        (0..targets.len()).filter(|index| targets[*index] != start.entries[*index].at).collect();
    let value = |outcome: &Outcome| outcome.end.usage.group_value(group, objective);
    // The state before the first route that was only begun, to return to if that does not pay.
    let mut whole: Option<Outcome> = None;
    while !pending.is_empty() {
        let mut rated: Vec<_> =
            pending.iter().map(|index| (walk.merit(*index, targets[*index], objective), *index)).collect();
        rated.sort_by(|a, b| b.0.total_cmp(&a.0));
        let count = walk.outcome.steps.len();
        rated.iter().for_each(|(_, index)| walk.follow(*index, targets[*index], targets[*index]));
        if walk.outcome.steps.len() == count {
            whole.get_or_insert_with(|| walk.outcome.clone());
            for (_, index) in &rated {
                walk.follow(
                    *index,
                    route::next(walk.outcome.end.entries[*index].at, targets[*index]),
                    targets[*index],
                );
            }
        }
        if walk.outcome.steps.len() == count {
            break;
        }
        pending.retain(|index| targets[*index] != walk.outcome.end.entries[*index].at);
    }
    whole.filter(|whole| value(whole) <= value(&walk.outcome)).unwrap_or(walk.outcome)
}

impl Walk {
    /// Returns the gain of a route for its cost.
    fn merit(&mut self, index: usize, to: Assignment, objective: &Objective) -> f64 {
        let Model { usage, entries, .. } = &mut self.outcome.end;
        let (entry, before) = (&entries[index], usage.group_value(self.group, objective));
        usage.remove(&entry.demand, entry.at);
        let gain = before - usage.trial(&entry.demand, to, objective);
        usage.add(&entry.demand, entry.at);
        gain / self.budget.weight(route::cost(&entry.guest, entry.at, to))
    }

    /// Takes all steps to a stop on the route to a target, or none if one of them does not pass.
    fn follow(&mut self, index: usize, stop: Assignment, target: Assignment) {
        let entry = self.outcome.end.entries[index].clone();
        if !self.budget.covers(route::cost(&entry.guest, entry.at, target)) {
            self.outcome.is_cut = true;
            return;
        }
        let earlier = (self.stranded.clone(), self.unsafe_in_ganeti.clone());
        let (mut steps, mut from) = (Vec::new(), entry.at);
        while from != stop {
            let to = route::next(from, stop);
            if !self.step(index, to) {
                self.outcome.end.relocate(index, entry.at);
                (self.stranded, self.unsafe_in_ganeti) = earlier;
                return;
            }
            steps.push(Step { instance: index, from, to, copied: route::copied(&entry.guest, from, to) });
            from = to;
        }
        self.budget = self.budget.less(&steps);
        self.outcome.steps.extend(steps);
    }

    /// Moves an instance, and returns whether that passes all rules.
    fn step(&mut self, index: usize, to: Assignment) -> bool {
        let model = &mut self.outcome.end;
        let (entry, usage) = (&mut model.entries[index], &mut model.usage);
        let change = Change {
            before: Some((&entry.demand, entry.at)),
            demand: &entry.demand,
            is_live: entry.guest.power == Power::Up,
        };
        usage.remove(&entry.demand, entry.at);
        let is_allowed = !entry.is_vetoed(entry.at, to) && usage.allows(&change, to, Severity::None);
        usage.add(&entry.demand, to);
        entry.at = to;
        if !is_allowed {
            return false;
        }
        let stranded = usage.stranded(self.group);
        if worse(&std::mem::replace(&mut self.stranded, stranded), &self.stranded).is_some() {
            return false;
        }
        let before = std::mem::replace(&mut self.unsafe_in_ganeti, unsafe_in_ganeti(model, self.group));
        self.unsafe_in_ganeti.len() <= before.len()
    }
}

/// Lists the nodes that fail the trial evacuation of Ganeti's `hcheck`, so that a plan passes it too. It takes the
/// instances in reverse order of the list, not by size, and sends each to the node that gives the best score.
fn unsafe_in_ganeti(model: &mut Model, group: usize) -> Vec<usize> {
    let (Model { usage, entries, .. }, mut failing) = (model, Vec::new());
    let layout = usage.layout.clone();
    if layout.online[group].len() > HCHECK_NODES_MAX {
        return failing;
    }
    for failed in usage.exposed(group) {
        let of_reach = |reach| {
            entries.iter().rev().filter(move |entry| entry.at.primary == failed && entry.guest.reach == reach)
        };
        let mut moved = Vec::new();
        for entry in of_reach(Reach::Secondary).chain(of_reach(Reach::AnyNode)) {
            usage.remove(&entry.demand, entry.at);
            let others = layout.online[group]
                .iter()
                .filter(|node| **node != failed && entry.at.secondary.is_none_or(|it| it == **node));
            let places = others.filter(|node| usage.free(**node).memory > entry.demand.primary.memory);
            let places = places
                .map(|node| Assignment { primary: *node, secondary: entry.at.secondary.map(|_| failed) });
            let best = places
                .map(|to| (usage.trial(&entry.demand, to, &Objective::SCORE), to))
                .rev()
                .min_by(|a, b| a.0.total_cmp(&b.0));
            usage.add(&entry.demand, best.map_or(entry.at, |(_, to)| to));
            let Some((_, to)) = best else {
                failing.push(failed);
                break;
            };
            moved.push((entry, to));
        }
        for (entry, to) in moved {
            usage.remove(&entry.demand, to);
            usage.add(&entry.demand, entry.at);
        }
    }
    failing
}
