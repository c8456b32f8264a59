//! The balancer: finds a better placement at a low cost, and the steps that lead there.
//!
//! `anneal` searches end states, charging each instance for the data that would have to be copied to get it there. `order`
//! turns an end state into steps that each pass the check of a job. Both are bounded by tries, not by time, and their only
//! randomness comes from the seed.
//!
//! The search is repeated on its own result until it finds nothing worth doing. That last search is the one that a second
//! run would make, so a second run moves nothing.

mod anneal;
mod order;
mod random;
mod route;

use self::{
    anneal::Annealer,
    order::{Budget, Outcome, realize},
    route::Step,
};
use super::{
    layout::real,
    model::{Model, Nodes},
    problems::Problem,
    score::Objective,
};

/// A plan that mends nothing must gain this much, and [`GAIN_SHARE_MIN`] of the imbalance.
const GAIN_MIN: f64 = 0.1;
const GAIN_SHARE_MIN: f64 = 0.1;
/// The most searches in one run.
const ROUNDS_MAX: usize = 8;
/// The most times that the price is raised to fit a plan into its limits, and the factor.
const PRICE_RISES_MAX: usize = 4;
const PRICE_RISE: f64 = 3.0;
/// In a small group the result depends on a few large instances, and varies widely between runs. It gets further runs: from
/// the start (0), or from the best result so far, reheated to this point of a run.
const FURTHER_RUNS: [f64; 7] = [0.0, 0.0, 0.3, 0.3, 0.3, 0.3, 0.3];
const SMALL_NODES_MAX: usize = 16;
const SMALL_INSTANCES_MAX: usize = 500;
/// The most moves that run at the same time.
const BATCH_MAX: usize = 20;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalanceOptions {
    /// Mends broken rules, and leaves the imbalance alone.
    pub only_violations: bool,
    /// The limit on disk space and memory sent, in MiB.
    pub max_copied_mib: Option<u64>,
    pub max_steps: Option<u32>,
    /// Balances this group alone.
    pub group: Option<String>,
    pub seed: u64,
}

/// One step of a plan, which is one job: a migration if the primary node changes, and else a new secondary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub instance: String,
    pub from: Nodes,
    pub to: Nodes,
    /// The disk space or memory that crosses the network.
    pub copied_mib: u64,
    /// The moves of one batch have no node in common, and may run at the same time. Batches run in order, from 0.
    pub batch: u32,
}

#[derive(Debug, Clone)]
pub struct BalancePlan {
    pub moves: Vec<Move>,
    pub score_before: f64,
    pub problems_before: Vec<Problem>,
    /// The cluster after the last move.
    pub end: Model,
}

/// Plans the moves that balance each group. Instances stay in their groups.
///
/// # Errors
/// If the options name a group that does not exist.
pub fn balance(start: &Model, options: &BalanceOptions) -> Result<BalancePlan, String> {
    let groups = start.layout().groups_named(options.group.as_deref())?;
    let mut budget = Budget::of(options);
    let (mut model, mut steps) = (start.clone(), Vec::new());
    // With limits, the violations of all groups come before the imbalance of any.
    let repairs = (options.only_violations || budget.is_limited()).then_some(true);
    for only_violations in repairs.into_iter().chain((!options.only_violations).then_some(false)) {
        for group in &groups {
            for _ in 0..ROUNDS_MAX {
                let search = Search { start: &model, group: *group, seed: options.seed, budget };
                let Some(found) = search.run(only_violations) else { break };
                budget = budget.less(&found.steps);
                steps.extend(found.steps);
                model = found.end;
            }
        }
    }
    Ok(BalancePlan {
        moves: moves(start, &steps),
        score_before: start.score(),
        problems_before: start.problems(),
        end: model,
    })
}

/// Lists the instances that a plan with these options could move.
pub fn movable(model: &Model, options: &BalanceOptions) -> Vec<String> {
    let groups = model.layout().groups_named(options.group.as_deref()).unwrap_or_default();
    let entries =
        model.entries.iter().filter(|it| groups.iter().any(|group| anneal::is_movable(model, it, *group)));
    entries.map(|it| it.guest.name.clone()).collect()
}

/// One search in one group.
struct Search<'a> {
    start: &'a Model,
    group: usize,
    seed: u64,
    budget: Budget,
}

impl Search<'_> {
    /// Returns a plan that is worth its cost, if it finds one.
    fn run(&self, only_violations: bool) -> Option<Outcome> {
        let value = |model: &Model, objective| model.usage.group_value(self.group, objective);
        let before = self.start.problems().len();
        let mends = |found: &Outcome| found.end.problems().len() < before;
        let repair = (value(self.start, &Objective::REPAIR) > 0.0)
            .then(|| self.plan(&Objective::REPAIR))
            .filter(mends);
        if only_violations {
            return repair;
        }
        let base = repair.as_ref().map_or(self.start, |repair| &repair.end);
        let full = self.plan(&Objective::BALANCE);
        let gain = value(base, &Objective::BALANCE) - value(&full.end, &Objective::BALANCE);
        let imbalance = value(base, &Objective::SPREAD) - value(base, &Objective::PENALTIES);
        let is_better = gain >= GAIN_MIN.max(GAIN_SHARE_MIN * imbalance)
            || (gain > 0.0 && repair.is_none() && mends(&full));
        // The gain from measured load has no bound, and must not be bought with a rule that stays broken.
        let skips_repair = self.start.weighs_load() && full.end.problems().len() > base.problems().len();
        if is_better && !skips_repair { Some(full) } else { repair }
    }

    /// Returns the best plan within the budget. If an end state costs too much, cheaper ones are tried too.
    fn plan(&self, objective: &Objective) -> Outcome {
        let mut annealer = Annealer::new(self.start, self.group, objective, self.seed);
        let price = annealer.price_per_mib() / 2.0;
        let merit = |found: &Outcome| {
            let copied = found.steps.iter().map(|step| real(step.copied)).sum::<f64>();
            found.end.usage.group_value(self.group, objective) + price * copied
        };
        let attempt = |annealer: &mut Annealer<'_>, from: &Model, skipped| {
            realize(self.start, self.group, &annealer.run(from, skipped), objective, self.budget)
        };
        let better = |best: Outcome, found: Outcome| if merit(&found) < merit(&best) { found } else { best };
        let mut best = attempt(&mut annealer, self.start, 0.0);
        let mut is_cut = best.is_cut;
        for _ in 0..PRICE_RISES_MAX {
            if is_cut {
                annealer.raise_prices(
                    PRICE_RISE,
                    if self.budget.limits_steps() { PRICE_RISE.powi(2) } else { PRICE_RISE },
                );
                let found = attempt(&mut annealer, self.start, 0.0);
                is_cut = found.is_cut;
                best = better(best, found);
            }
        }
        let nodes = self.start.layout().online[self.group].len();
        if objective.spread > 0.0 && nodes <= SMALL_NODES_MAX && annealer.size() <= SMALL_INSTANCES_MAX {
            for skipped in FURTHER_RUNS {
                let found =
                    attempt(&mut annealer, if skipped > 0.0 { &best.end } else { self.start }, skipped);
                best = better(best, found);
            }
        }
        best
    }
}

/// Names the steps and sorts them into batches.
fn moves(start: &Model, steps: &[Step]) -> Vec<Move> {
    let layout = start.layout();
    let (mut next_batch, mut sizes) = (vec![0; layout.nodes.len()], Vec::new());
    let mut moves = Vec::with_capacity(steps.len());
    for step in steps {
        let group = layout.nodes[step.from.primary].group;
        let mut nodes: Vec<usize> = step.from.nodes().chain(step.to.nodes()).collect();
        // N+1 for shared storage depends on all nodes of the group.
        if start.usage.floating_counts[group] > 0 {
            nodes.extend(&layout.online[group]);
        }
        let first = nodes.iter().map(|node| next_batch[*node]).max().unwrap_or(0);
        let batch = (first..sizes.len()).find(|batch| sizes[*batch] < BATCH_MAX).unwrap_or(sizes.len());
        sizes.resize(sizes.len().max(batch + 1), 0);
        sizes[batch] += 1;
        nodes.iter().for_each(|node| next_batch[*node] = batch + 1);
        moves.push(Move {
            instance: start.entries[step.instance].guest.name.clone(),
            from: start.nodes(step.from),
            to: start.nodes(step.to),
            copied_mib: step.copied.unsigned_abs(),
            batch: u32::try_from(batch).unwrap_or(u32::MAX),
        });
    }
    moves.sort_by_key(|it| it.batch);
    moves
}
