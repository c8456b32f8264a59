//! Simulated annealing over end states. It minimizes an objective plus a price on the route from each instance's start.
//!
//! While the search is hot, nodes may be overfull at a small penalty. Otherwise large instances could never pass each other.
//! The constants were tuned on the clusters of `tests/placement/clusters.py`; `docs/reference/performance.md` has the results.

use super::{random::Random, route};
use crate::{
    disk_template::Reach,
    placement::{
        layout::{NodeState, amount, real, whole},
        model::{Entry, Model, Power},
        rules::{Change, Severity},
        score::Objective,
        usage::{Assignment, Usage},
    },
};

/// The most tries of one run, which take about 5 s.
const TRIES_MAX: f64 = 4e6;
/// The tries between two changes of the temperature and the weights.
const TRIES_PER_STAGE: i64 = 64;

/// A value that changes geometrically from the start of a run to its end.
#[derive(Debug, Clone, Copy)]
struct Ramp(f64, f64);

impl Ramp {
    fn at(self, progress: f64) -> f64 {
        self.0 * (self.1 / self.0).powf(progress)
    }
}

/// The weight of the share by which nodes are overfull, times the number of nodes.
const EXCESS: Ramp = Ramp(5.0, 300.0);
/// The factor on the objective's penalties for a node that fails N+1.
const FAILURE: Ramp = Ramp(0.001, 1.0);
/// The factor on the price. Starting high keeps instances with large disks from wandering off.
const PRICE: Ramp = Ramp(2.0, 1.0);

/// The settings for one kind of storage.
struct Tuning {
    /// The score that moving one node's share of all data must gain.
    price: f64,
    /// The price of a step, in terms of an average instance's data.
    step: f64,
    /// Times the number of nodes.
    temperature: Ramp,
    tries_per_instance: f64,
}

const MIRRORED: Tuning =
    Tuning { price: 0.06, step: 0.015, temperature: Ramp(0.5, 0.003), tries_per_instance: 300.0 };
const SHARED: Tuning =
    Tuning { price: 0.052, step: 0.3, temperature: Ramp(0.5, 0.001), tries_per_instance: 1000.0 };

/// The parameters of the runs in one group.
pub(super) struct Annealer<'a> {
    start: &'a Model,
    group: usize,
    objective: &'a Objective,
    /// The instances that may move, and the nodes that may receive them.
    movable: Vec<usize>,
    open: Vec<usize>,
    stages: i64,
    temperature: Ramp,
    price_per_mib: f64,
    price_per_step: f64,
    random: Random,
}

pub(super) fn is_movable(model: &Model, Entry { guest, at, .. }: &Entry, group: usize) -> bool {
    let nodes = &model.layout().nodes;
    let is_here = at.nodes().all(|node| nodes[node].group == group && nodes[node].obstacle.is_none());
    let is_drained = nodes[at.primary].state == NodeState::Drained;
    is_here && !is_drained && guest.auto_balance && !guest.is_pinned && guest.reach != Reach::Primary
}

impl<'a> Annealer<'a> {
    pub(super) fn new(start: &'a Model, group: usize, objective: &'a Objective, seed: u64) -> Self {
        let layout = start.layout();
        let movable = Vec::from_iter(
            (0..start.entries.len()).filter(|index| is_movable(start, &start.entries[*index], group)),
        );
        let is_open =
            |node: &usize| layout.nodes[*node].closed().is_none() && layout.nodes[*node].is_measured;
        let open: Vec<usize> = layout.online[group].iter().copied().filter(is_open).collect();
        let (count, nodes) = (real(amount(movable.len())), real(amount(open.len().max(1))));
        let guests = || movable.iter().map(|index| &start.entries[*index].guest);
        let data_mib: f64 = guests().map(|guest| real(guest.replica_disk + guest.size.memory)).sum();
        let is_mirrored =
            guests().filter(|guest| guest.reach == Reach::Secondary).count() * 2 > movable.len();
        let tuning = if is_mirrored { MIRRORED } else { SHARED };
        // A repair only has to find some way out.
        let effort = if objective.spread > 0.0 { 1.0 } else { 0.25 };
        let tries =
            if open.is_empty() { 0.0 } else { effort * (tuning.tries_per_instance * count).min(TRIES_MAX) };
        Annealer {
            start,
            group,
            objective,
            movable,
            open,
            stages: whole(tries) / TRIES_PER_STAGE,
            temperature: Ramp(tuning.temperature.0 / nodes, tuning.temperature.1 / nodes),
            price_per_mib: tuning.price * count / nodes / data_mib.max(1.0),
            price_per_step: tuning.price * tuning.step / nodes,
            random: Random(seed),
        }
    }

    /// Returns the number of instances that may move.
    pub(super) fn size(&self) -> usize {
        self.movable.len()
    }

    pub(super) fn price_per_mib(&self) -> f64 {
        self.price_per_mib
    }

    pub(super) fn raise_prices(&mut self, per_mib: f64, per_step: f64) {
        self.price_per_mib *= per_mib;
        self.price_per_step *= per_step;
    }

    /// Anneals a state that derives from the start, and returns an assignment for each entry. `skipped` is the share of the
    /// run that is left out at its hot end.
    pub(super) fn run(&mut self, from: &Model, skipped: f64) -> Vec<Assignment> {
        let mut at: Vec<Assignment> = from.entries.iter().map(|entry| entry.at).collect();
        let mut usage = from.usage.clone();
        for stage in whole(skipped * real(self.stages))..self.stages {
            let progress = real(stage) / real(self.stages);
            let objective = Objective {
                exposed: self.objective.exposed * FAILURE.at(progress),
                failing: self.objective.failing * FAILURE.at(progress),
                excess: EXCESS.at(progress) / real(amount(self.open.len())),
                ..*self.objective
            };
            let (temperature, price) = (self.temperature.at(progress), PRICE.at(progress));
            for _ in 0..TRIES_PER_STAGE {
                let index = self.random.pick(&self.movable);
                let slack = self.random.slack(temperature);
                at[index] = self.improve(&mut usage, (index, at[index]), &objective, price, slack);
            }
        }
        at
    }

    /// Moves an instance to the best of a few assignments, unless all are worse by more than `slack`.
    #[inline]
    fn improve(
        &mut self,
        usage: &mut Usage,
        (index, now): (usize, Assignment),
        objective: &Objective,
        price: f64,
        slack: f64,
    ) -> Assignment {
        let entry = &self.start.entries[index];
        let (one, other) = (self.random.pick(&self.open), self.random.pick(&self.open));
        let price = |to| {
            let (mib, steps) = route::cost(&entry.guest, entry.at, to);
            price * (self.price_per_mib * real(mib) + self.price_per_step * real(steps))
        };
        let (home, pair, single) = (entry.at, Assignment::pair, Assignment::single);
        let proposals: &[Assignment] = match now.secondary.zip(home.secondary) {
            Some((secondary, home_secondary)) => &[
                home,
                pair(secondary, now.primary),
                pair(home_secondary, home.primary),
                pair(home.primary, one),
                pair(home_secondary, one),
                pair(one, home.primary),
                pair(now.primary, other),
                pair(other, now.primary),
                pair(other, secondary),
            ],
            None => &[home, single(one), single(other)],
        };
        let (mut bar, mut best) = (usage.group_value(self.group, objective) + price(now) + slack, now);
        usage.remove(&entry.demand, now);
        for to in proposals.iter().filter(|to| **to != now && to.secondary != Some(to.primary)) {
            let value = usage.trial(&entry.demand, *to, objective);
            if value < bar
                && let value = value + price(*to)
                && value < bar
                && is_reachable(usage, entry, *to)
            {
                (bar, best) = (value, *to);
            }
        }
        usage.add(&entry.demand, best);
        best
    }
}

/// Whether an instance could get from its start to an assignment. The objective judges the room there, but a node that it
/// only passes through must have room now.
#[inline]
fn is_reachable(usage: &Usage, entry: &Entry, to: Assignment) -> bool {
    let mut from = entry.at;
    while entry.vetoes.is_some() && from != to {
        let next = route::next(from, to);
        if entry.is_vetoed(from, next) {
            return false;
        }
        from = next;
    }
    let change = Change {
        before: Some((&entry.demand, entry.at)),
        demand: &entry.demand,
        is_live: entry.guest.power == Power::Up,
    };
    let first = route::next(entry.at, to);
    let passes_through = first.primary != entry.at.primary && first.primary != to.primary;
    usage.allows_nodes(&change, to) && (!passes_through || usage.allows(&change, first, Severity::None))
}
