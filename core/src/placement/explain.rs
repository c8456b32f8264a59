//! The texts of violations, and the explanation of a request that no node can serve.

use std::collections::BTreeMap;

use super::{
    choose::{Pool, Request},
    layout::{Amounts, real, whole},
    model::{Guest, Model},
    pools::Share,
    rules::{Change, Severity, Violation},
    usage::{Assignment, Demand},
};
use crate::{model::FOREIGN_INSTANCE, name_ranges::name_ranges, text};

/// The nodes that get a line with all their reasons.
const NEAREST: usize = 3;
/// The nodes that pass the quick rules and get the trial evacuation; the others are taken to fail it like these.
const TRIALS_MAX: usize = 16;
/// The lines that summarize the other nodes.
const CAUSES_MAX: usize = 10;

/// A candidate with the reasons against it.
pub(super) struct Rejected {
    pub(super) node: usize,
    pub(super) violations: Vec<(usize, Violation)>,
}

pub(super) fn size(mib: i64) -> String {
    text::size(u64::try_from(mib).unwrap_or(0))
}

/// Formats two sizes so that they look different, if they are.
pub(super) fn sizes(one: i64, other: i64) -> (String, String) {
    match size(one) == size(other) {
        true => (format!("{}M", one.max(0)), format!("{}M", other.max(0))),
        false => (size(one), size(other)),
    }
}

/// Merges the reasons against nodes into lines such as `node[1-3]: is drained`.
pub fn by_reason(reasons: &BTreeMap<String, String>) -> Vec<String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, why) in reasons {
        names.entry(why).or_default().push(name);
    }
    let more = names.len().checked_sub(CAUSES_MAX).filter(|more| *more > 0);
    let lines =
        names.into_iter().take(CAUSES_MAX).map(|(why, names)| format!("{}: {why}", name_ranges(names)));
    lines.chain(more.map(|more| format!("and {more} more reasons"))).collect()
}

impl Violation {
    /// Names the kind of the violation, to follow a list of nodes.
    pub(super) fn cause(self) -> &'static str {
        match self {
            Violation::Closed => "not available",
            Violation::NoSharedStorage => "no shared storage",
            Violation::NoFirewall => "no firewall",
            Violation::PoolUnusable { .. } => "storage pool unusable",
            Violation::Unmeasured => "resources not reported",
            Violation::Filtered => "required_nodes",
            Violation::Memory { .. } => "memory",
            Violation::PoolSpace { .. } | Violation::Disk { .. } => "disk space",
            Violation::Vcpus { .. } => "vCPUs",
            Violation::Dedicated { .. } | Violation::DedicatedReserve { .. } => "huge pages or PCI devices",
            Violation::Reserve { .. } | Violation::Stranded { .. } => "memory for N+1",
            Violation::Exclusion { .. } => "exclusion tag",
            Violation::Separated { .. } => "together tag",
            Violation::Migration { .. } => "migration tags",
            Violation::Cpu { .. } => "CPU features",
        }
    }

    /// Returns how far the node is from passing, where 1 is a rule that no smaller size would satisfy.
    fn distance(self) -> f64 {
        match self {
            Violation::Memory { needs, has }
            | Violation::Disk { needs, has }
            | Violation::PoolSpace { needs, has, .. }
            | Violation::Dedicated { needs, has, .. }
            | Violation::Vcpus { needs, has } => real(needs - has.max(0)) / real(needs),
            Violation::Reserve { needs, free, .. } => real(needs - free.max(0)) / real(needs) / 2.0,
            Violation::Stranded { .. } | Violation::DedicatedReserve { .. } => 0.0,
            Violation::Filtered
            | Violation::Exclusion { .. }
            | Violation::Separated { .. }
            | Violation::Migration { .. }
            | Violation::Cpu { .. } => 1.0,
            Violation::Closed
            | Violation::NoSharedStorage
            | Violation::NoFirewall
            | Violation::PoolUnusable { .. }
            | Violation::Unmeasured => 100.0,
        }
    }
}

impl Model {
    fn describe_cpu(&self, guest: &Guest, from: usize, to: usize) -> String {
        let cpus = &self.layout().cpus;
        let lost =
            guest.cpu.as_ref().zip(cpus.pair(from, to)).map(|(cpu, pair)| cpus.lost_between(cpu, pair));
        format!(
            "lacks CPU features that the guest has on {}: {} (--ignore-cpu-mismatch allows it)",
            self.layout().name(from),
            lost.unwrap_or_default().join(", ")
        )
    }

    /// Names another instance that has a tag, and its primary node. One of the same project is preferred.
    fn mate(&self, guest: &Guest, tag: usize, is_place: impl Fn(usize) -> bool) -> (&str, &str) {
        let mates = self.entries.iter().filter(|it| {
            let mut tags = it.demand.rules.iter().flat_map(|rules| &rules.tags);
            it.guest.name != guest.name && is_place(it.at.primary) && tags.any(|(own, _)| *own == tag)
        });
        let Some(mate) = mates.min_by_key(|it| (it.guest.project != guest.project, &it.guest.name)) else {
            return Default::default();
        };
        let name = if mate.guest.project == guest.project { &mate.guest.name } else { FOREIGN_INSTANCE };
        (name, self.layout().name(mate.at.primary))
    }

    /// Describes a violation, to follow the name of its node.
    pub(super) fn describe(&self, guest: &Guest, node: usize, violation: Violation) -> String {
        let (name, pools) = (|node| self.layout().name(node), &self.layout().nodes[node].pools);
        match violation {
            Violation::Closed => self.layout().nodes[node].closed().unwrap_or_default().to_owned(),
            Violation::NoSharedStorage => "has no shared_storage_dir".to_owned(),
            Violation::NoFirewall => "cannot enforce security groups".to_owned(),
            Violation::Unmeasured => "has not reported its resources yet".to_owned(),
            Violation::Filtered => {
                format!(
                    "does not pass required_nodes ({})",
                    guest.required_nodes.as_ref().map_or("", |it| it.as_str())
                )
            }
            Violation::Memory { needs, has } => short("memory", needs, has),
            Violation::Disk { needs, has } => short("disk space", needs, has),
            Violation::PoolUnusable { pool } => format!(
                "cannot use pool {}: {}",
                pools[pool].name,
                pools[pool].problem.as_deref().unwrap_or_default()
            ),
            Violation::PoolSpace { pool, .. } if pools[pool].is_full => {
                format!("has too little free space in pool {} for new volumes", pools[pool].name)
            }
            Violation::PoolSpace { pool, needs, has } => {
                short(&format!("space in pool {}", pools[pool].name), needs, has + 1)
            }
            Violation::Vcpus { needs, has } => {
                format!("has {} left, but needs {needs}", text::counted(has.max(0), "vCPU"))
            }
            Violation::Reserve { failed, needs, free } => {
                let (needs, free) = sizes(needs, free - 1);
                format!(
                    "would have {free} of memory left, but must keep {needs} in case {} fails (N+1)",
                    name(failed)
                )
            }
            Violation::Stranded { failed, memory } => {
                format!(
                    "would leave no room for {} of the instances of {} if that node fails (N+1)",
                    size(memory),
                    name(failed)
                )
            }
            Violation::Exclusion { tag } => {
                let (mate, _) = self.mate(guest, tag, |primary| primary == node);
                format!("runs {mate}, which also has the exclusion tag {}", self.usage.tags[tag].tag)
            }
            Violation::Separated { tag } => {
                let (mate, at) = self.mate(guest, tag, |primary| primary != node);
                format!(
                    "is not {at}, which runs {mate} with the same together tag {}",
                    self.usage.tags[tag].tag
                )
            }
            Violation::Migration { from } => {
                let tags = &self.layout().node_tags;
                let missing =
                    Vec::from_iter(tags[from].requires.difference(&tags[node].accepts).map(String::as_str));
                format!("does not accept migrations from {} (tag {})", name(from), missing.join(", "))
            }
            Violation::Cpu { from } => self.describe_cpu(guest, from, node),
            Violation::Dedicated { index, needs, has } => {
                format!("has {} left, but the instance needs {needs}", guest.dedicated[index].0.show(has))
            }
            Violation::DedicatedReserve { index, failed, lacks } => {
                format!("would lack {} if {} fails", guest.dedicated[index].0.show(lacks), name(failed))
            }
        }
    }

    /// Lists the candidates for the role that cannot be filled, nearest first. For the secondary role, it also returns the
    /// primary with which they were tried.
    pub(super) fn rejected(&mut self, change: &Change<'_>, pools: &[Pool]) -> (Option<usize>, Vec<Rejected>) {
        let usage = &mut self.usage;
        let primaries = || pools.iter().flat_map(|pool| pool.primaries.iter().map(move |node| (*node, pool)));
        let paired = primaries().filter(|(node, pool)| {
            pool.secondaries.is_some() && usage.allows(change, Assignment::single(*node), pool.tolerated)
        });
        let paired = paired.max_by_key(|(node, _)| (usage.free(*node).memory, std::cmp::Reverse(*node)));
        let mut tried: Vec<(usize, Assignment, Severity)> = match paired {
            Some((primary, pool)) => {
                let others = pool.secondaries.iter().flatten().filter(|node| **node != primary);
                others.map(|node| (*node, Assignment::pair(primary, *node), pool.tolerated)).collect()
            }
            None => {
                primaries().map(|(node, pool)| (node, Assignment::single(node), pool.tolerated)).collect()
            }
        };
        tried.sort_by_key(|(node, ..)| std::cmp::Reverse(usage.free(*node).memory));
        let (mut stranded, mut trials) = (Vec::new(), 0);
        let mut rejected = Vec::new();
        for (node, to, tolerated) in tried {
            let mut violations = usage.violations(change, to);
            violations.retain(|(_, violation)| violation.severity() > tolerated);
            if violations.is_empty() {
                trials += 1;
                let found = if trials <= TRIALS_MAX { usage.all_violations(change, to) } else { Vec::new() };
                stranded = if found.is_empty() { stranded } else { found };
                violations.extend(stranded.iter().map(|(_, violation)| (to.primary, *violation)));
            }
            rejected.extend((!violations.is_empty()).then_some(Rejected { node, violations }));
        }
        let distance =
            |it: &Rejected| it.violations.iter().map(|(_, violation)| violation.distance()).sum::<f64>();
        rejected.sort_by(|a, b| distance(a).total_cmp(&distance(b)).then(a.node.cmp(&b.node)));
        (paired.map(|(primary, _)| primary), rejected)
    }

    /// Explains why an instance has no place: the nearest nodes with figures, the others by cause, and what would fit.
    pub(super) fn explain(&mut self, request: &Request, change: &Change<'_>, pools: &[Pool]) -> String {
        let Amounts { memory, disk, vcpus } = request.guest.size;
        let needs = format!(
            "{} of memory, {} of disk space and {}",
            size(memory),
            size(disk),
            text::counted(vcpus, "vCPU")
        );
        let (primary, rejected) = self.rejected(change, pools);
        let mut lines = vec![match primary {
            Some(primary) => {
                format!("no node can be the secondary of {} for {needs}", self.layout().name(primary))
            }
            None => format!("no node has room for {needs}"),
        }];
        let mut others = request.excluded.clone();
        for (index, Rejected { node, violations }) in rejected.iter().enumerate() {
            let name = self.layout().name(*node);
            let reason = |(at, violation): &(usize, Violation)| {
                let subject =
                    if at == node { String::new() } else { format!("{} ", self.layout().name(*at)) };
                subject + &self.describe(&request.guest, *at, *violation)
            };
            match violations.first() {
                Some(first) if first.1.distance() > 1.0 => {
                    drop(others.insert(name.to_owned(), reason(first)))
                }
                Some(_) | None if index < NEAREST => {
                    lines.push(format!(
                        "{name}: {}",
                        Vec::from_iter(violations.iter().map(reason)).join("; ")
                    ));
                }
                Some(_) | None => {
                    let kinds = Vec::from_iter(violations.iter().map(|(_, violation)| violation.cause()));
                    others.insert(name.to_owned(), format!("limited by {}", kinds.join(" and ")));
                }
            }
        }
        lines.extend(by_reason(&others));
        if change.before.is_none() {
            lines.extend(self.largest(change, pools));
        }
        lines.join("\n  ")
    }

    /// Finds by bisection how far each amount alone would have to shrink, or else all of them together. The memory is
    /// the value for `-m`, without the hypervisor's overhead.
    pub(super) fn largest(&mut self, change: &Change<'_>, pools: &[Pool]) -> Option<String> {
        let overhead = self.layout().overhead;
        let wanted = Amounts { memory: change.demand.primary.memory - overhead, ..change.demand.primary };
        let mut most = |limit: i64, resized: &dyn Fn(i64) -> Amounts| {
            let mut fits = |amount| {
                let own = resized(amount);
                let demand = change.demand.resized(Amounts { memory: own.memory + overhead, ..own });
                !self.usage.rank(&Change { demand: &demand, ..*change }, pools, 1).is_empty()
            };
            let (mut low, mut high) = (1, limit);
            if limit <= 1 || !fits(low) {
                return None;
            }
            while high - low > 1 {
                let middle = low + (high - low) / 2;
                if fits(middle) { low = middle } else { high = middle }
            }
            Some(low)
        };
        let alone = [
            most(wanted.memory, &|memory| Amounts { memory, ..wanted })
                .map(|mib| format!("{mib}M of memory")),
            most(wanted.disk, &|disk| Amounts { disk, ..wanted }).map(|mib| format!("{mib}M of disk space")),
            most(wanted.vcpus, &|vcpus| Amounts { vcpus, ..wanted })
                .map(|count| text::counted(count, "vCPU")),
        ];
        let alone: Vec<String> = alone.into_iter().flatten().collect();
        if !alone.is_empty() {
            return Some(format!("it would fit with {}", alone.join(", or with ")));
        }
        let least = Amounts { memory: 1, disk: wanted.disk.min(1), vcpus: 1 };
        let memory = most(wanted.memory + 1, &|memory| Amounts { memory, ..least })?;
        let disk = most(wanted.disk + 1, &|disk| Amounts { memory, disk, ..least }).unwrap_or(least.disk);
        let vcpus = most(wanted.vcpus + 1, &|vcpus| Amounts { memory, disk, vcpus }).unwrap_or(1);
        Some(format!(
            "it would fit with {memory}M of memory, {disk}M of disk space and {}",
            text::counted(vcpus, "vCPU")
        ))
    }
}

impl Demand {
    fn resized(&self, primary: Amounts) -> Demand {
        let scale = |mib| {
            if self.primary.disk > 0 {
                whole(real(mib) / real(self.primary.disk) * real(primary.disk))
            } else {
                mib
            }
        };
        let resize = |&(pool, share): &(usize, Share)| {
            (pool, Share { primary: scale(share.primary), replica: scale(share.replica), ..share })
        };
        let shares = self.shares.as_ref().map(|shares| shares.iter().map(resize).collect());
        let unless_zero = |old: i64, new: i64| if old > 0 { new } else { 0 };
        Demand {
            primary,
            replica_disk: unless_zero(self.replica_disk, primary.disk),
            protected: unless_zero(self.protected, primary.memory),
            shares,
            ..self.clone()
        }
    }
}

fn short(what: &str, needs: i64, has: i64) -> String {
    // The last MiB must stay free.
    let (needs, has) = sizes(needs, has - 1);
    format!("has {has} of {what} left, but {needs} is needed")
}
