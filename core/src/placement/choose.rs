//! The choice of nodes for one instance, and the check of nodes that somebody else has chosen.

use std::collections::BTreeMap;

use super::{
    model::{Guest, Model, Nodes},
    redundancy::Stranded,
    rules::{Change, Severity, Violation},
    score::Objective,
    usage::{Assignment, Demand, Usage},
};

/// The primary nodes that are paired with every secondary at a time. More follow only if none of these has one.
const PRIMARIES_PAIRED: usize = 8;
/// The best assignments that get the trial evacuation for shared storage, which takes time linear in the instances.
const TRIALS_MAX: usize = 16;

/// The nodes of one group that an instance may get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidates {
    pub primaries: Vec<String>,
    /// `None` if it has no secondary.
    pub secondaries: Option<Vec<String>>,
    /// Whether they are tried only after all others.
    pub is_last_resort: bool,
    /// The worst violation that is accepted if no candidate has a lesser one.
    pub tolerated: Severity,
}

/// A request to place a new instance, or one that the model has under the same name.
#[derive(Debug, Clone)]
pub struct Request {
    pub guest: Guest,
    /// Whether a change of the primary node is a live migration.
    pub is_live: bool,
    pub candidates: Vec<Candidates>,
    /// The nodes and groups that were ruled out, each with a reason such as `is drained`.
    pub excluded: BTreeMap<String, String>,
}

impl Request {
    /// Returns the request with no candidates but these nodes, as far as they are candidates.
    #[must_use]
    pub fn narrowed_to(&self, nodes: &Nodes) -> Request {
        let mut request = self.clone();
        for candidates in &mut request.candidates {
            candidates.primaries.retain(|name| *name == nodes.primary);
            candidates
                .secondaries
                .iter_mut()
                .for_each(|all| all.retain(|name| nodes.secondary.as_ref() == Some(name)));
        }
        request
    }
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq)]
pub struct Choice {
    pub nodes: Nodes,
    /// The best assignments, the chosen one first, each with the resulting cluster score.
    pub ranking: Vec<(Nodes, f64)>,
}

/// [`Candidates`] as indexes.
#[derive(Debug, Clone)]
pub(super) struct Pool {
    pub(super) primaries: Vec<usize>,
    pub(super) secondaries: Option<Vec<usize>>,
    pub(super) is_last_resort: bool,
    pub(super) tolerated: Severity,
}

impl Model {
    /// Chooses the best nodes, and ranks up to `count` assignments.
    ///
    /// # Errors
    /// If no candidate has room, with the reasons.
    pub fn choose(&mut self, request: &Request, count: usize) -> Result<Choice, String> {
        let pools = self.pools(&request.candidates);
        self.without(&request.guest, request.is_live, |model, change| {
            let ranked = model.usage.rank(change, &pools, count);
            let Some(best) = ranked.first() else { return Err(model.explain(request, change, &pools)) };
            let score = |at: &Assignment| {
                let group = model.layout().nodes[at.primary].group;
                let others = model.score() - model.usage.group_value(group, &Objective::SCORE);
                (model.nodes(*at), others + model.usage.trial(change.demand, *at, &Objective::SCORE))
            };
            Ok(Choice { nodes: model.nodes(*best), ranking: ranked.iter().map(score).collect() })
        })
    }

    /// Checks an instance on given nodes, and returns a warning for each tolerated violation. It assumes that nodes which
    /// have not reported their resources have room.
    ///
    /// # Errors
    /// If a violation is worse than `tolerated`: all violations, and the flag that would allow them.
    pub fn check(
        &mut self,
        guest: &Guest,
        nodes: &Nodes,
        is_live: bool,
        tolerated: Severity,
    ) -> Result<Vec<String>, String> {
        let Some(to) = self.assignment(nodes) else { return Ok(Vec::new()) };
        self.without(guest, is_live, |model, change| {
            let mut found = model.usage.all_violations(change, to);
            found.retain(|(_, it)| it.severity() != Severity::Closed && *it != Violation::Unmeasured);
            let worst =
                found.iter().map(|(_, violation)| violation.severity()).max().unwrap_or(Severity::None);
            let text = |(node, violation)| {
                format!("{} {}", model.layout().name(node), model.describe(guest, node, violation))
            };
            let mut texts: Vec<String> = found.into_iter().map(text).collect();
            if worst <= tolerated {
                return Ok(texts);
            }
            let secondaries = to.secondary.map(|node| vec![node]);
            let pool = Pool { primaries: vec![to.primary], secondaries, is_last_resort: false, tolerated };
            texts.extend(change.before.is_none().then(|| model.largest(change, &[pool])).flatten());
            let flag = if worst == Severity::Soft { "--ignore-soft-errors" } else { "--ignore-capacity" };
            Err(format!("{} ({flag} allows it)", texts.join("; ")))
        })
    }

    /// Takes an instance out of the usage, if it is in it, while `look` runs.
    fn without<T>(
        &mut self,
        guest: &Guest,
        is_live: bool,
        look: impl FnOnce(&mut Model, &Change<'_>) -> T,
    ) -> T {
        let demand = self.demand(guest);
        let before: Option<(Demand, Assignment)> =
            self.entry(&guest.name).map(|entry| (entry.demand.clone(), entry.at));
        let before = before.as_ref().map(|(demand, at)| (demand, *at));
        before.iter().for_each(|(demand, at)| self.usage.remove(demand, *at));
        let result = look(self, &Change { before, demand: &demand, is_live });
        before.iter().for_each(|(demand, at)| self.usage.add(demand, *at));
        result
    }

    pub(super) fn pools(&self, candidates: &[Candidates]) -> Vec<Pool> {
        let indexes =
            |names: &Vec<String>| names.iter().filter_map(|name| self.layout().node_named(name)).collect();
        let pool = |it: &Candidates| Pool {
            primaries: indexes(&it.primaries),
            secondaries: it.secondaries.as_ref().map(indexes),
            is_last_resort: it.is_last_resort,
            tolerated: it.tolerated,
        };
        candidates.iter().map(pool).collect()
    }
}

impl Usage {
    /// Lists every violation of a change. The trial evacuation runs only where the instance has room.
    pub(super) fn all_violations(&mut self, change: &Change<'_>, to: Assignment) -> Vec<(usize, Violation)> {
        let mut found = self.violations(change, to);
        let is_known = self.layout.online[self.layout.nodes[to.primary].group]
            .iter()
            .all(|it| self.layout.nodes[*it].is_measured);
        if is_known && !found.iter().any(|(_, violation)| matches!(violation, Violation::Memory { .. })) {
            let before = self.stranded_before(change, self.layout.nodes[to.primary].group);
            found.extend(self.check_stranded(change, to, &before).map(|violation| (to.primary, violation)));
        }
        found
    }

    /// Returns up to `count` assignments, best first, of the least severity for which there is one.
    pub(super) fn rank(&mut self, change: &Change<'_>, pools: &[Pool], count: usize) -> Vec<Assignment> {
        for tolerated in [Severity::None, Severity::Soft, Severity::Capacity, Severity::Required] {
            for is_last_resort in [false, true] {
                let pools = pools
                    .iter()
                    .filter(|it| it.is_last_resort == is_last_resort && it.tolerated >= tolerated);
                let mut found: Vec<_> =
                    pools.flat_map(|pool| self.best_of(change, pool, tolerated)).collect();
                found.sort_by(|a, b| a.0.total_cmp(&b.0));
                let found = found.into_iter().map(|(_, at)| at);
                let ranked = match tolerated {
                    Severity::None => self.redundant(change, found, count),
                    Severity::Soft | Severity::Capacity | Severity::Required | Severity::Closed => {
                        found.take(count).collect()
                    }
                };
                if !ranked.is_empty() {
                    return ranked;
                }
            }
        }
        Vec::new()
    }

    /// Returns the first assignments that keep N+1 for shared storage.
    fn redundant(
        &mut self,
        change: &Change<'_>,
        found: impl Iterator<Item = Assignment>,
        count: usize,
    ) -> Vec<Assignment> {
        let mut before: BTreeMap<usize, (Stranded, usize)> = BTreeMap::new();
        let keeps = |to: &Assignment| {
            let group = self.layout.nodes[to.primary].group;
            let (before, trials) =
                before.entry(group).or_insert_with(|| (self.stranded_before(change, group), 0));
            *trials += 1;
            *trials <= TRIALS_MAX && self.check_stranded(change, *to, before).is_none()
        };
        found.filter(keeps).take(count).collect()
    }

    /// Returns the best assignment for each of the best primaries, with the change of the objective.
    fn best_of(&self, change: &Change<'_>, pool: &Pool, tolerated: Severity) -> Vec<(f64, Assignment)> {
        let rate = |to: Assignment| {
            let group = self.layout.nodes[to.primary].group;
            let value = || {
                self.trial(change.demand, to, &Objective::BALANCE)
                    - self.group_value(group, &Objective::BALANCE)
            };
            self.allows(change, to, tolerated).then(|| (value(), to))
        };
        let mut primaries: Vec<_> =
            pool.primaries.iter().filter_map(|node| rate(Assignment::single(*node))).collect();
        let Some(secondaries) = &pool.secondaries else { return primaries };
        primaries.sort_by(|a, b| a.0.total_cmp(&b.0));
        let best_pair = |(_, Assignment { primary, .. }): &(f64, Assignment)| {
            let others = secondaries.iter().filter(|secondary| *secondary != primary);
            others
                .filter_map(|secondary| rate(Assignment::pair(*primary, *secondary)))
                .min_by(|a, b| a.0.total_cmp(&b.0))
        };
        let mut batches = primaries
            .chunks(PRIMARIES_PAIRED)
            .map(|batch| Vec::from_iter(batch.iter().filter_map(best_pair)));
        batches.find(|pairs| !pairs.is_empty()).unwrap_or_default()
    }
}
