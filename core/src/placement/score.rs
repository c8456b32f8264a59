//! The score of a node group, kept as sums over its nodes so that one node's change costs constant time.
//!
//! Each term is rounded to a multiple of 2^-32. Additions of such numbers are exact in an `f64`, so the sums do not drift,
//! and equal states have equal scores however they were reached.

use super::{
    layout::{Layout, NodeState, real},
    usage::Load,
};

/// Adding and subtracting this rounds a number to a multiple of 2^-32.
const ROUNDER: f64 = 1_572_864.0;
/// Shares are cut off here, which keeps the sums of 4,096 nodes exact.
const SHARE_MAX: f64 = 20.0;
/// The weight of measured load. Moving a busy guest may unbalance memory and vCPUs, so it must outweigh both.
const MEASURED_WEIGHT: f64 = 3.0;

#[inline]
fn rounded(number: f64) -> f64 {
    (number + ROUNDER) - ROUNDER
}

/// The penalties of one instance's tags and filters, as counts.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Points {
    pub(super) violations: f64,
    pub(super) preferences: f64,
}

/// The weights of the terms. Broken rules and instances on offline nodes always count as in Ganeti.
#[derive(Debug, Clone, Copy)]
pub(super) struct Objective {
    /// Of the imbalance between the nodes, and of the total N+1 reserve.
    pub(super) spread: f64,
    pub(super) preferences: f64,
    /// Of each instance or replica on a node that fails N+1.
    pub(super) exposed: f64,
    /// Of each node that fails N+1 or is over a limit.
    pub(super) failing: f64,
    /// Of the share by which such nodes miss the mark. It shows a search the way, because it falls with each step.
    pub(super) excess: f64,
}

impl Objective {
    /// Ganeti's score.
    pub(super) const SCORE: Objective =
        Objective { spread: 1.0, preferences: 1.0, exposed: 1.0, failing: 0.0, excess: 0.0 };
    /// The score, with nodes over a limit counted too.
    pub(super) const BALANCE: Objective = Objective { failing: 1.0, excess: 10.0, ..Objective::SCORE };
    /// Broken rules alone.
    pub(super) const REPAIR: Objective =
        Objective { spread: 0.0, preferences: 0.0, exposed: 0.0, failing: 2.0, excess: 10.0 };
    /// The terms that every objective has.
    pub(super) const PENALTIES: Objective =
        Objective { spread: 0.0, preferences: 0.0, exposed: 0.0, failing: 0.0, excess: 0.0 };
    /// Those, and the imbalance.
    pub(super) const SPREAD: Objective = Objective { spread: 1.0, ..Objective::PENALTIES };
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sums {
    /// Over the online nodes: the shares of free memory, free disk space, used vCPUs and N+1 reserve.
    shares: [f64; 4],
    squares: [f64; 4],
    /// The same for the measured CPU demand.
    measured: f64,
    measured_squares: f64,
    violations: f64,
    preferences: f64,
    exposed: f64,
    failing: f64,
    excess: f64,
}

impl Sums {
    #[inline]
    pub(super) fn add_points(&mut self, points: Points, times: f64) {
        self.violations += times * 2.0 * points.violations;
        self.preferences += times * points.preferences;
    }

    #[inline]
    pub(super) fn replace_node(&mut self, layout: &Layout, node: usize, old: &Load, new: &Load) {
        self.add_node(layout, node, old, -1.0);
        self.add_node(layout, node, new, 1.0);
    }

    #[inline]
    pub(super) fn add_node(&mut self, layout: &Layout, index: usize, load: &Load, times: f64) {
        let (node, [memory, disk, cpus]) = (&layout.nodes[index], layout.scales[index]);
        let instances = load.primaries + load.replicas;
        match node.state {
            NodeState::Online => {}
            NodeState::Drained => return,
            NodeState::Offline => {
                return self.violations += times * real(4 * instances + 16 * load.primaries);
            }
        }
        let free = node.limit.plus(load.used, -1);
        let shares = [
            real(free.memory) * memory,
            // Ganeti counts a node without storage as empty.
            if node.total.disk > 0 { real(free.disk) * disk } else { 1.0 },
            real(load.used.vcpus + node.host_cpus) * cpus,
            real(load.reserve) * memory,
        ];
        for (term, share) in shares.into_iter().enumerate() {
            let share = share.clamp(-SHARE_MAX, SHARE_MAX);
            self.shares[term] += times * rounded(share);
            self.squares[term] += times * rounded(share * share);
        }
        if load.millicpus != 0 {
            let share = (real(load.millicpus) * cpus / 1000.0).min(SHARE_MAX);
            self.measured += times * rounded(share);
            self.measured_squares += times * rounded(share * share);
        }
        let spare = free.memory - load.reserve;
        if (spare | free.disk | free.vcpus) < 0 {
            let over = |free: i64, scale: f64| (real(-free) * scale).clamp(0.0, SHARE_MAX);
            self.exposed += if spare < 0 { times * real(instances) } else { 0.0 };
            self.failing += times;
            self.excess +=
                times * rounded(over(spare, memory) + over(free.disk, disk) + over(free.vcpus, cpus / 4.0));
        }
    }

    #[inline]
    pub(super) fn value(&self, online: usize, objective: &Objective) -> f64 {
        let each = 1.0 / f64::from(u32::try_from(online.max(1)).unwrap_or(u32::MAX));
        let mut spread = 0.25 * self.shares[3];
        for (sum, squares) in self.shares.into_iter().zip(self.squares) {
            let mean = sum * each;
            spread += (squares * each - mean * mean).max(0.0).sqrt();
        }
        if self.measured > 0.0 {
            let mean = self.measured * each;
            spread += MEASURED_WEIGHT * (self.measured_squares * each - mean * mean).max(0.0).sqrt();
        }
        self.violations
            + objective.spread * spread
            + objective.preferences * self.preferences
            + objective.exposed * self.exposed
            + objective.failing * self.failing
            + objective.excess * self.excess
    }
}
