//! The check of one instance's change. A change breaks a rule only if it makes something worse, so a node that is already
//! over a limit can still be relieved.

use std::ops::ControlFlow;

use super::{
    layout::{Amounts, NodeState},
    tags::Affinity,
    usage::{Assignment, Demand, Usage},
};

/// The severity of a violation. Tolerating one level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    None,
    /// N+1, vCPUs and tags.
    Soft,
    /// Memory and disk space.
    Capacity,
    /// The parameter `required_nodes`, and huge pages and PCI devices, which cannot be overcommitted.
    Required,
    /// The node takes no instances. Operations decide that for the nodes that they name.
    Closed,
}

/// A rule that a change would break on a node. `needs` is what the change adds, and `has` what was free before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Violation {
    Closed,
    NoSharedStorage,
    NoFirewall,
    PoolUnusable {
        pool: usize,
    },
    PoolSpace {
        pool: usize,
        needs: i64,
        has: i64,
    },
    Unmeasured,
    Filtered,
    Memory {
        needs: i64,
        has: i64,
    },
    Disk {
        needs: i64,
        has: i64,
    },
    Vcpus {
        needs: i64,
        has: i64,
    },
    /// Of the instance's dedicated resource at this index.
    Dedicated {
        index: usize,
        needs: i64,
        has: i64,
    },
    DedicatedReserve {
        index: usize,
        failed: usize,
        lacks: i64,
    },
    /// The node could not take over the mirrored instances of `failed`.
    Reserve {
        failed: usize,
        needs: i64,
        free: i64,
    },
    /// Instances of `failed` on shared storage could restart nowhere.
    Stranded {
        failed: usize,
        memory: i64,
    },
    Exclusion {
        tag: usize,
    },
    Separated {
        tag: usize,
    },
    Migration {
        from: usize,
    },
    /// The guest would lose CPU features that it has on `from`.
    Cpu {
        from: usize,
    },
}

impl Violation {
    pub(super) fn severity(self) -> Severity {
        match self {
            Violation::Closed
            | Violation::NoSharedStorage
            | Violation::NoFirewall
            | Violation::PoolUnusable { .. }
            | Violation::Cpu { .. } => Severity::Closed,
            Violation::Filtered | Violation::Dedicated { .. } => Severity::Required,
            Violation::Unmeasured
            | Violation::Memory { .. }
            | Violation::Disk { .. }
            | Violation::PoolSpace { .. } => Severity::Capacity,
            Violation::Vcpus { .. }
            | Violation::Reserve { .. }
            | Violation::DedicatedReserve { .. }
            | Violation::Stranded { .. }
            | Violation::Exclusion { .. }
            | Violation::Separated { .. }
            | Violation::Migration { .. } => Severity::Soft,
        }
    }
}

/// The change of an instance that the usage does not count at present.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change<'a> {
    /// `None` for a new instance.
    pub(super) before: Option<(&'a Demand, Assignment)>,
    pub(super) demand: &'a Demand,
    /// Whether a change of the primary node is a live migration.
    pub(super) is_live: bool,
}

/// Receives a node and a violation on it.
trait Report: FnMut(usize, Violation) -> ControlFlow<()> {}
impl<F: FnMut(usize, Violation) -> ControlFlow<()>> Report for F {}

impl Usage {
    /// Whether a change has no violation above a severity. It does not try the N+1 rule for shared storage, which is slow.
    #[inline]
    pub(super) fn allows(&self, change: &Change<'_>, to: Assignment, tolerated: Severity) -> bool {
        let mut report = |_, violation: Violation| match violation.severity() > tolerated {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        self.check(change, to, &mut report).is_continue()
    }

    /// Whether a change passes the rules that depend on nothing but its nodes.
    #[inline]
    pub(super) fn allows_nodes(&self, change: &Change<'_>, to: Assignment) -> bool {
        let mut report = |_, violation: Violation| match violation.severity() >= Severity::Required
            || matches!(violation, Violation::Migration { .. })
        {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        self.check(change, to, &mut report).is_continue()
    }

    /// Lists the violations that [`Usage::allows`] sees, each with its node.
    pub(super) fn violations(&self, change: &Change<'_>, to: Assignment) -> Vec<(usize, Violation)> {
        let mut all = Vec::new();
        let _: ControlFlow<()> = self.check(change, to, &mut |node, violation| {
            all.push((node, violation));
            ControlFlow::Continue(())
        });
        all
    }

    #[inline]
    fn check(&self, change: &Change<'_>, to: Assignment, report: &mut impl Report) -> ControlFlow<()> {
        let from = change.before.map(|(_, from)| from);
        if from.is_none_or(|from| from.primary != to.primary) {
            self.check_arrival(change.demand, to.primary, report)?;
            self.check_tags(change, to.primary, report)?;
        }
        self.check_room(change, to, to.primary, report)?;
        let Some(secondary) = to.secondary else { return ControlFlow::Continue(()) };
        if from.is_none_or(|from| !from.has(secondary)) {
            self.check_arrival(change.demand, secondary, report)?;
        }
        self.check_room(change, to, secondary, report)
    }

    #[inline]
    fn check_arrival(&self, demand: &Demand, index: usize, report: &mut impl Report) -> ControlFlow<()> {
        let node = &self.layout.nodes[index];
        if node.closed().is_some() {
            report(index, Violation::Closed)?;
        } else if node.lacks_shared_storage && demand.needs_shared_storage {
            report(index, Violation::NoSharedStorage)?;
        } else if node.lacks_firewall.overlaps(demand.needs_firewall) {
            report(index, Violation::NoFirewall)?;
        } else if let Some(&(pool, _)) =
            demand.shares().iter().find(|(pool, _)| node.pools[*pool].problem.is_some())
        {
            report(index, Violation::PoolUnusable { pool })?;
        } else if !node.is_measured {
            report(index, Violation::Unmeasured)?;
        }
        match demand.rules.as_ref().and_then(|rules| rules.required.as_ref()) {
            Some(passes) if !passes[index] => report(index, Violation::Filtered),
            Some(_) | None => ControlFlow::Continue(()),
        }
    }

    /// Checks a new primary node.
    #[inline]
    fn check_tags(&self, change: &Change<'_>, node: usize, report: &mut impl Report) -> ControlFlow<()> {
        let from = change.before.map(|(_, from)| from.primary);
        if let Some(from) =
            from.filter(|from| change.is_live && self.layout.nodes[*from].state != NodeState::Offline)
        {
            let requires = &self.layout.node_tags[from].requires;
            if !requires.is_empty() && !requires.is_subset(&self.layout.node_tags[node].accepts) {
                report(node, Violation::Migration { from })?;
            }
            if let Some(losses) = change.demand.rules.as_ref().and_then(|rules| rules.cpu_losses.as_ref())
                && self.layout.cpus.pair(from, node).is_some_and(|pair| losses.contains(&pair))
            {
                report(node, Violation::Cpu { from })?;
            }
        }
        for &(tag, affinity) in change.demand.rules.iter().flat_map(|rules| &rules.tags) {
            let used = &self.tags[tag];
            let was_elsewhere =
                || from.is_some_and(|from| self.layout.is_online(from) && used.is_elsewhere(from));
            match affinity {
                Affinity::Apart if used.nodes.get(node) > 0 => report(node, Violation::Exclusion { tag })?,
                Affinity::Together if used.is_elsewhere(node) && !was_elsewhere() => {
                    report(node, Violation::Separated { tag })?;
                }
                Affinity::Apart | Affinity::Together | Affinity::PreferTogether => {}
            }
        }
        ControlFlow::Continue(())
    }

    #[inline]
    fn check_room(
        &self,
        change: &Change<'_>,
        to: Assignment,
        index: usize,
        report: &mut impl Report,
    ) -> ControlFlow<()> {
        let node = &self.layout.nodes[index];
        if !node.is_measured || node.state == NodeState::Offline {
            return ControlFlow::Continue(());
        }
        let had = change.before.map_or(Amounts::default(), |(demand, from)| demand.on(index, from));
        let (has, needs) = (self.free(index).plus(had, -1), change.demand.on(index, to).plus(had, -1));
        let is_full = needs.memory > 0 && needs.memory >= has.memory;
        if is_full {
            report(index, Violation::Memory { needs: needs.memory, has: has.memory })?;
        }
        if change.demand.shares.is_some() {
            self.check_pools(change, to, index, report)?;
        } else if needs.disk > 0 && needs.disk >= has.disk {
            report(index, Violation::Disk { needs: needs.disk, has: has.disk })?;
        }
        for resource in 0..change.demand.dedicated().len() {
            if let Some(violation) = self.check_dedicated(change, to, index, resource) {
                report(index, violation)?;
            }
        }
        if needs.vcpus > 0 && needs.vcpus > has.vcpus {
            report(index, Violation::Vcpus { needs: needs.vcpus, has: has.vcpus })?;
        }
        match self.check_reserve(change, to, index, [has.memory, has.memory - needs.memory]) {
            Some(violation) if !is_full => report(index, violation),
            Some(_) | None => ControlFlow::Continue(()),
        }
    }

    fn check_pools(
        &self,
        change: &Change<'_>,
        to: Assignment,
        node: usize,
        report: &mut impl Report,
    ) -> ControlFlow<()> {
        for &(pool, share) in change.demand.shares() {
            let room = &self.layout.nodes[node].pools[pool];
            let Some(limit) = room.limit.filter(|_| node == to.primary || !room.is_shared) else { continue };
            let had = change.before.map_or(0, |before| self.pool_part(before, pool, node));
            // A volume that is being adopted has its space already.
            let adopted = share.adopted - change.before.map_or(0, |(before, _)| before.share(pool).adopted);
            let needs = self.pool_part((change.demand, to), pool, node)
                - had
                - adopted.max(0) * i64::from(node == to.primary);
            let has = if room.is_full { 0 } else { limit - self.pool_used(pool, node) - had };
            if needs > 0 && needs > has {
                report(node, Violation::PoolSpace { pool, needs, has })?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Finds the failure of another node for which this one would lack the most memory, and more than before the change.
    #[inline]
    fn check_reserve(
        &self,
        change: &Change<'_>,
        to: Assignment,
        node: usize,
        [had, free]: [i64; 2],
    ) -> Option<Violation> {
        let is_secondary = to.secondary == Some(node);
        let own = if is_secondary { change.demand.protected } else { 0 };
        if free > self.loads[node].reserve + own {
            return None;
        }
        let peers = &self.takes_over[node];
        let share = |(demand, at): (&Demand, Assignment), failed| {
            if at == Assignment::pair(failed, node) { demand.protected } else { 0 }
        };
        let failures =
            peers.entries().iter().copied().chain(is_secondary.then(|| (to.primary, peers.get(to.primary))));
        let worse = failures.filter_map(|(failed, others)| {
            let needed = others + change.before.map_or(0, |before| share(before, failed));
            let needs = others + share((change.demand, to), failed);
            (needs > 0 && needs >= free && needs - free > needed - had).then_some((needs, failed))
        });
        worse.max().map(|(needs, failed)| Violation::Reserve { failed, needs, free })
    }
}
