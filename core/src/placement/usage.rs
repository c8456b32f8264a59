//! The running sums of a model: what each node has committed, and where each shared tag is.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use super::{
    cpus::Losses,
    dedicated::{Resource, Stock},
    layout::{Amounts, Layout},
    pools::{Share, Shares},
    score::{Objective, Points, Sums},
    tags::Affinity,
};
use crate::{disk_template::Reach, firewall::TapModes};

/// The nodes of an instance, by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Assignment {
    pub(super) primary: usize,
    pub(super) secondary: Option<usize>,
}

impl Assignment {
    #[inline]
    pub(super) fn single(primary: usize) -> Self {
        Assignment { primary, secondary: None }
    }

    #[inline]
    pub(super) fn pair(primary: usize, secondary: usize) -> Self {
        Assignment { primary, secondary: Some(secondary) }
    }

    #[inline]
    pub(super) fn has(self, node: usize) -> bool {
        self.primary == node || self.secondary == Some(node)
    }

    pub(super) fn nodes(self) -> impl Iterator<Item = usize> {
        std::iter::once(self.primary).chain(self.secondary)
    }
}

/// The tags and filters of an instance, as indexes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Rules {
    pub(super) tags: Vec<(usize, Affinity)>,
    pub(super) desired: Vec<Option<usize>>,
    /// By node.
    pub(super) required: Option<Arc<[bool]>>,
    pub(super) preferred: Option<Arc<[bool]>>,
    pub(super) cpu_losses: Option<Losses>,
    pub(super) dedicated: Vec<(Resource, i64)>,
}

/// An instance's requirements, resolved against a layout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) primary: Amounts,
    /// Its measured CPU demand; 0 unless load is weighed.
    pub(super) millicpus: i64,
    pub(super) replica_disk: i64,
    pub(super) shares: Shares,
    /// The memory that it needs elsewhere if its primary node fails.
    pub(super) protected: i64,
    pub(super) auto_balance: bool,
    pub(super) reach: Reach,
    pub(super) needs_shared_storage: bool,
    pub(super) needs_firewall: TapModes,
    pub(super) rules: Option<Arc<Rules>>,
}

impl Demand {
    pub(super) fn shares(&self) -> &[(usize, Share)] {
        self.shares.as_deref().unwrap_or_default()
    }

    pub(super) fn share(&self, pool: usize) -> Share {
        self.shares().iter().find(|(index, _)| *index == pool).map(|(_, share)| *share).unwrap_or_default()
    }

    /// Returns what it takes of a node.
    #[inline]
    pub(super) fn on(&self, node: usize, at: Assignment) -> Amounts {
        if at.primary == node {
            self.primary
        } else {
            Amounts {
                disk: if at.secondary == Some(node) { self.replica_disk } else { 0 },
                ..Amounts::default()
            }
        }
    }
}

/// The commitments of one node.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) used: Amounts,
    /// The most memory that the failure of one other node would move here.
    pub(super) reserve: i64,
    pub(super) primaries: i64,
    pub(super) replicas: i64,
    /// The measured CPU demand of the host and its guests; 0 unless load is weighed.
    pub(super) millicpus: i64,
}

impl Load {
    #[inline]
    fn with_primary(&self, demand: &Demand, times: i64) -> Load {
        Load {
            used: self.used.plus(demand.primary, times),
            primaries: self.primaries + times,
            millicpus: self.millicpus + times * demand.millicpus,
            ..*self
        }
    }
}

/// A few keys with nonzero amounts, in the order of the keys.
#[derive(Debug, Clone, Default)]
pub(super) struct Tally(Vec<(usize, i64)>);

impl Tally {
    #[inline]
    pub(super) fn get(&self, key: usize) -> i64 {
        self.0.iter().find(|(known, _)| *known == key).map_or(0, |(_, amount)| *amount)
    }

    pub(super) fn entries(&self) -> &[(usize, i64)] {
        &self.0
    }

    fn add(&mut self, key: usize, amount: i64) {
        match self.0.binary_search_by_key(&key, |(known, _)| *known) {
            Ok(index) if self.0[index].1 == -amount => _ = self.0.remove(index),
            Ok(index) => self.0[index].1 += amount,
            Err(_) if amount == 0 => {}
            Err(index) => self.0.insert(index, (key, amount)),
        }
    }
}

/// The online primary nodes of the instances that share a tag.
#[derive(Debug, Clone)]
pub(super) struct TagUse {
    pub(super) tag: String,
    pub(super) nodes: Tally,
    locations: Tally,
}

#[derive(Debug, Clone)]
pub(super) struct Usage {
    pub(super) layout: Arc<Layout>,
    /// By node.
    pub(super) loads: Vec<Load>,
    /// By secondary node: the memory that the failure of each primary would move there.
    pub(super) takes_over: Vec<Tally>,
    /// By node: the memory of each instance that could restart on any node, largest first.
    pub(super) floating: Vec<Vec<i64>>,
    /// By group: the number of such instances.
    pub(super) floating_counts: Vec<i64>,
    /// The committed space, by the index of the pool and, for a local pool, that of the node.
    pools: BTreeMap<(usize, Option<usize>), i64>,
    /// By node and resource.
    pub(super) stocks: BTreeMap<(usize, Resource), Stock>,
    pub(super) tags: Vec<TagUse>,
    tag_indexes: BTreeMap<(String, Option<Uuid>), usize>,
    /// By group.
    sums: Vec<Sums>,
}

impl Usage {
    pub(super) fn new(layout: Layout) -> Self {
        let count = layout.nodes.len();
        let mut sums = vec![Sums::default(); layout.groups.len()];
        for (index, node) in layout.nodes.iter().enumerate() {
            sums[node.group].add_node(&layout, index, &Load::default(), 1.0);
        }
        Usage {
            loads: vec![Load::default(); count],
            takes_over: vec![Tally::default(); count],
            floating: vec![Vec::new(); count],
            floating_counts: vec![0; layout.groups.len()],
            pools: BTreeMap::new(),
            stocks: BTreeMap::new(),
            tags: Vec::new(),
            tag_indexes: BTreeMap::new(),
            sums,
            layout: Arc::new(layout),
        }
    }

    /// Numbers a tag that counts within a project, or else in the whole cluster.
    pub(super) fn tag_index(&mut self, tag: &str, project: Option<Uuid>) -> usize {
        *self.tag_indexes.entry((tag.to_owned(), project)).or_insert_with(|| {
            self.tags.push(TagUse {
                tag: tag.to_owned(),
                nodes: Tally::default(),
                locations: Tally::default(),
            });
            self.tags.len() - 1
        })
    }

    #[inline]
    pub(super) fn free(&self, node: usize) -> Amounts {
        self.layout.nodes[node].limit.plus(self.loads[node].used, -1)
    }

    pub(super) fn add(&mut self, demand: &Demand, at: Assignment) {
        self.count_points(demand, at, 1.0);
        self.count(demand, at, 1);
    }

    pub(super) fn remove(&mut self, demand: &Demand, at: Assignment) {
        self.count(demand, at, -1);
        self.count_points(demand, at, -1.0);
    }

    /// Commits amounts that belong to no instance, or releases them.
    pub(super) fn hold(&mut self, node: usize, amounts: Amounts, times: i64) {
        self.set_load(node, Load { used: self.loads[node].used.plus(amounts, times), ..self.loads[node] });
    }

    /// Adds measured CPU demand to a node.
    pub(super) fn add_millicpus(&mut self, node: usize, millicpus: i64) {
        self.set_load(node, Load { millicpus: self.loads[node].millicpus + millicpus, ..self.loads[node] });
    }

    fn pool_key(&self, pool: usize, node: usize) -> (usize, Option<usize>) {
        (pool, (!self.layout.nodes[node].pools[pool].is_shared).then_some(node))
    }

    /// Returns the committed space of a pool as a node sees it.
    pub(super) fn pool_used(&self, pool: usize, node: usize) -> i64 {
        self.pools.get(&self.pool_key(pool, node)).copied().unwrap_or(0)
    }

    /// Returns an instance's part of that.
    pub(super) fn pool_part(&self, (demand, at): (&Demand, Assignment), pool: usize, node: usize) -> i64 {
        let (share, is_here) =
            (demand.share(pool), |other| self.pool_key(pool, other) == self.pool_key(pool, node));
        share.primary * i64::from(is_here(at.primary))
            + share.replica * i64::from(at.secondary.is_some_and(is_here))
    }

    /// Commits space in a pool, or releases it.
    pub(super) fn hold_in_pool(&mut self, pool: usize, node: usize, mib: i64) {
        *self.pools.entry(self.pool_key(pool, node)).or_default() += mib;
    }

    fn count_points(&mut self, demand: &Demand, at: Assignment, times: f64) {
        let points = self.points(demand, at);
        self.sums[self.layout.nodes[at.primary].group].add_points(points, times);
    }

    fn count(&mut self, demand: &Demand, at: Assignment, times: i64) {
        let primary = at.primary;
        self.count_dedicated(demand, at, times);
        for (pool, share) in demand.shares() {
            for (node, mib) in at.nodes().zip([share.primary, share.replica]) {
                self.hold_in_pool(*pool, node, times * mib);
            }
        }
        if let Some(rules) = demand.rules.as_ref().filter(|_| self.layout.is_online(primary)) {
            for (tag, _) in &rules.tags {
                let tag = &mut self.tags[*tag];
                tag.nodes.add(primary, times);
                self.layout.node_tags[primary].locations.iter().for_each(|at| tag.locations.add(*at, times));
            }
        }
        if demand.reach == Reach::AnyNode && demand.protected > 0 {
            let sizes = &mut self.floating[primary];
            let index = sizes.partition_point(|size| *size > demand.protected);
            if times > 0 {
                sizes.insert(index, demand.protected);
            } else {
                sizes.remove(index);
            }
            self.floating_counts[self.layout.nodes[primary].group] += times;
        }
        self.set_load(primary, self.loads[primary].with_primary(demand, times));
        if let Some(secondary) = at.secondary {
            let (load, peers) = (self.loads[secondary], &mut self.takes_over[secondary]);
            peers.add(primary, times * demand.protected);
            let reserve = peers.entries().iter().map(|(_, memory)| *memory).max().unwrap_or(0);
            let used = load.used.plus(demand.on(secondary, at), times);
            self.set_load(secondary, Load { used, reserve, replicas: load.replicas + times, ..load });
        }
    }

    #[inline]
    fn set_load(&mut self, node: usize, load: Load) {
        self.sums[self.layout.nodes[node].group].replace_node(&self.layout, node, &self.loads[node], &load);
        self.loads[node] = load;
    }

    /// Returns the penalty for the tags and filters of an instance that is not counted at present.
    #[inline]
    pub(super) fn points(&self, demand: &Demand, at: Assignment) -> Points {
        let mut points = Points::default();
        if !self.layout.is_online(at.primary) {
            return points;
        }
        let locations = &self.layout.node_tags[at.primary].locations;
        if let Some(secondary) = at.secondary.filter(|_| !locations.is_empty()) {
            let others = &self.layout.node_tags[secondary].locations;
            points.preferences += locations.iter().filter(|it| others.contains(it)).map(|_| 1.0).sum::<f64>();
        }
        let Some(rules) = &demand.rules else { return points };
        for (tag, affinity) in &rules.tags {
            let tag = &self.tags[*tag];
            match affinity {
                Affinity::Apart => {
                    points.violations += f64::from(tag.nodes.get(at.primary) > 0);
                    let shared = locations.iter().filter(|it| tag.locations.get(**it) > 0);
                    points.preferences += shared.map(|_| 1.0).sum::<f64>();
                }
                Affinity::Together => points.violations += f64::from(tag.is_elsewhere(at.primary)),
                Affinity::PreferTogether => points.preferences += f64::from(tag.is_elsewhere(at.primary)),
            }
        }
        let missed = rules.desired.iter().filter(|it| it.is_none_or(|it| !locations.contains(&it)));
        points.preferences += missed.map(|_| 1.0).sum::<f64>();
        points.preferences += f64::from(rules.preferred.as_ref().is_some_and(|passes| !passes[at.primary]));
        if let Some(passes) = &rules.required {
            points.violations += at.nodes().map(|node| f64::from(!passes[node])).sum::<f64>();
        }
        points
    }

    pub(super) fn value(&self, objective: &Objective) -> f64 {
        (0..self.sums.len()).map(|group| self.group_value(group, objective)).sum()
    }

    #[inline]
    pub(super) fn group_value(&self, group: usize, objective: &Objective) -> f64 {
        self.sums[group].value(self.layout.online[group].len(), objective)
    }

    /// Returns the value that the primary's group would have with an instance that is not counted at present.
    #[inline]
    pub(super) fn trial(&self, demand: &Demand, at: Assignment, objective: &Objective) -> f64 {
        let (layout, group) = (&*self.layout, self.layout.nodes[at.primary].group);
        let mut sums = self.sums[group];
        sums.add_points(self.points(demand, at), 1.0);
        let load = &self.loads[at.primary];
        let with = load.with_primary(demand, 1);
        sums.replace_node(layout, at.primary, load, &with);
        let Some(secondary) = at.secondary else { return sums.value(layout.online[group].len(), objective) };
        let load = &self.loads[secondary];
        let reserve = load.reserve.max(self.takes_over[secondary].get(at.primary) + demand.protected);
        let with = Load {
            used: load.used.plus(demand.on(secondary, at), 1),
            reserve,
            replicas: load.replicas + 1,
            ..*load
        };
        let other = layout.nodes[secondary].group;
        if other == group {
            sums.replace_node(layout, secondary, load, &with);
            return sums.value(layout.online[group].len(), objective);
        }
        let mut others = self.sums[other];
        others.replace_node(layout, secondary, load, &with);
        let change = others.value(layout.online[other].len(), objective) - self.group_value(other, objective);
        sums.value(layout.online[group].len(), objective) + change
    }
}

impl TagUse {
    /// Whether instances with the tag are on other nodes, and none is on this one.
    pub(super) fn is_elsewhere(&self, node: usize) -> bool {
        !self.nodes.entries().is_empty() && self.nodes.get(node) == 0
    }
}
