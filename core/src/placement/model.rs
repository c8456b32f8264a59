//! The model: a layout, the instances on it, and their usage.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use super::{
    cpus::{GuestCpu, Losses},
    dedicated::Resource,
    layout::{Amounts, Layout},
    pools::Shares,
    score::Objective,
    usage::{Assignment, Demand, Rules, Usage},
    vetoes::Vetoes,
};
use crate::{
    disk_template::Reach,
    firewall::TapModes,
    params::{NodeFilter, TagScope},
};

/// The admin state of an instance. One that is down keeps its resources; one that is offline keeps only its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Power {
    Up,
    Down,
    Offline,
}

/// An instance as placement sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guest {
    pub(super) name: String,
    /// The memory includes the hypervisor's overhead, and no huge pages.
    pub(super) size: Amounts,
    pub(super) dedicated: Vec<(Resource, i64)>,
    /// The disk space on its secondary node.
    pub(super) replica_disk: i64,
    pub(super) shares: Shares,
    /// Whether it has a disk in the built-in pool `sharedfile`.
    pub(super) needs_shared_storage: bool,
    pub(super) needs_firewall: TapModes,
    /// Ganeti's name of its disk template.
    pub(super) template: &'static str,
    pub(super) reach: Reach,
    pub(super) power: Power,
    pub(super) auto_balance: bool,
    /// Whether the balancer must leave it alone, whatever `auto_balance` says.
    pub(super) is_pinned: bool,
    pub(super) tags: Vec<String>,
    pub(super) project: Uuid,
    pub(super) tag_scope: TagScope,
    pub(super) required_nodes: Option<NodeFilter>,
    pub(super) preferred_nodes: Option<NodeFilter>,
    /// `None` if it may migrate to any CPU.
    pub(super) cpu: Option<GuestCpu>,
}

impl Guest {
    /// Lets it migrate to nodes that lack some of its CPU features, if `is_ignored`.
    #[must_use]
    pub fn ignoring_cpu(self, is_ignored: bool) -> Self {
        Guest { cpu: self.cpu.filter(|_| !is_ignored), ..self }
    }

    /// Returns what it takes of its primary node.
    pub(super) fn on_primary(&self) -> Amounts {
        let disk = if self.reach == Reach::AnyNode { 0 } else { self.size.disk };
        match self.power {
            Power::Up | Power::Down => Amounts { disk, ..self.size },
            Power::Offline => Amounts { disk, ..Amounts::default() },
        }
    }
}

/// The nodes of an instance, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nodes {
    pub primary: String,
    pub secondary: Option<String>,
}

/// Writes the nodes as `-n` takes them.
impl std::fmt::Display for Nodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.primary)?;
        self.secondary.iter().try_for_each(|secondary| write!(f, ":{secondary}"))
    }
}

/// An instance in a model.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) guest: Arc<Guest>,
    pub(super) demand: Demand,
    pub(super) at: Assignment,
    pub(super) vetoes: Option<Arc<Vetoes>>,
}

/// A cluster as placement sees it.
#[derive(Debug, Clone)]
pub struct Model {
    pub(super) usage: Usage,
    pub(super) entries: Vec<Entry>,
    by_name: BTreeMap<String, usize>,
    /// The nodes that pass each filter that an instance has.
    selections: BTreeMap<NodeFilter, Arc<[bool]>>,
    /// The same for each CPU that an instance has.
    losses: Vec<(GuestCpu, Option<Losses>)>,
}

impl Model {
    pub(super) fn new(layout: Layout) -> Self {
        Model {
            usage: Usage::new(layout),
            entries: Vec::new(),
            by_name: BTreeMap::new(),
            selections: BTreeMap::new(),
            losses: Vec::new(),
        }
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.usage.layout
    }

    /// Returns the cluster score, which is that of `hbal --ignore-dynu` summed over the groups. Lower is better.
    pub fn score(&self) -> f64 {
        self.usage.value(&Objective::SCORE)
    }

    fn losses_of(&mut self, cpu: &GuestCpu) -> Option<Losses> {
        if let Some((_, losses)) = self.losses.iter().find(|(known, _)| known == cpu) {
            return losses.clone();
        }
        let losses = self.layout().cpus.losses(cpu);
        self.losses.push((cpu.clone(), losses.clone()));
        losses
    }

    /// Resolves an instance's tags and filters against the layout.
    pub(super) fn demand(&mut self, guest: &Guest) -> Demand {
        let layout = self.usage.layout.clone();
        let mut select = |filter: &NodeFilter| {
            let select = || filter.select(layout.nodes.iter().map(|node| &node.fields)).into();
            Arc::clone(self.selections.entry(filter.clone()).or_insert_with(select))
        };
        let (required, preferred) =
            (guest.required_nodes.as_ref().map(&mut select), guest.preferred_nodes.as_ref().map(&mut select));
        let shared = guest.tags.iter().filter_map(|tag| Some((tag, layout.tag_rules.affinity(tag)?)));
        let scope = (guest.tag_scope == TagScope::Project).then_some(guest.project);
        let tags = shared.map(|(tag, affinity)| (self.usage.tag_index(tag, scope), affinity)).collect();
        let (desired, cpu_losses) =
            (layout.tag_rules.desired(&guest.tags), guest.cpu.as_ref().and_then(|cpu| self.losses_of(cpu)));
        let rules =
            Rules { tags, desired, required, preferred, cpu_losses, dedicated: guest.dedicated.clone() };
        let primary = guest.on_primary();
        Demand {
            primary,
            millicpus: 0,
            replica_disk: guest.replica_disk,
            protected: if guest.auto_balance { primary.memory } else { 0 },
            auto_balance: guest.auto_balance,
            reach: guest.reach,
            needs_shared_storage: guest.needs_shared_storage,
            needs_firewall: guest.needs_firewall,
            shares: guest.shares.clone(),
            rules: (rules != Rules::default()).then(|| Arc::new(rules)),
        }
    }

    pub(super) fn entry(&self, name: &str) -> Option<&Entry> {
        self.by_name.get(name).map(|index| &self.entries[*index])
    }

    pub(super) fn entry_mut(&mut self, name: &str) -> Option<&mut Entry> {
        self.by_name.get(name).map(|index| &mut self.entries[*index])
    }

    /// Adds an instance, in place of any of the same name.
    pub(super) fn insert(&mut self, guest: Guest, at: Assignment) {
        self.remove(&guest.name);
        let demand = self.demand(&guest);
        self.usage.add(&demand, at);
        self.by_name.insert(guest.name.clone(), self.entries.len());
        self.entries.push(Entry { guest: Arc::new(guest), demand, at, vetoes: None });
    }

    pub(super) fn remove(&mut self, name: &str) {
        let Some(index) = self.by_name.remove(name) else { return };
        let entry = self.entries.swap_remove(index);
        self.usage.remove(&entry.demand, entry.at);
        if let Some(moved) = self.entries.get(index) {
            self.by_name.insert(moved.guest.name.clone(), index);
        }
    }

    /// Moves the instance at an index.
    pub(super) fn relocate(&mut self, index: usize, to: Assignment) {
        let entry = &mut self.entries[index];
        self.usage.remove(&entry.demand, entry.at);
        self.usage.add(&entry.demand, to);
        entry.at = to;
    }

    /// Adds an instance on the named nodes, or moves it there. It is left out if the model lacks one of them.
    pub fn put(&mut self, guest: Guest, nodes: &Nodes) {
        match self.assignment(nodes) {
            Some(at) => self.insert(guest, at),
            None => self.remove(&guest.name),
        }
    }

    pub(super) fn assignment(&self, nodes: &Nodes) -> Option<Assignment> {
        let secondary = match &nodes.secondary {
            Some(name) => Some(self.layout().node_named(name)?),
            None => None,
        };
        Some(Assignment { primary: self.layout().node_named(&nodes.primary)?, secondary })
    }

    pub(super) fn nodes(&self, at: Assignment) -> Nodes {
        let name = |node| self.layout().name(node).to_owned();
        Nodes { primary: name(at.primary), secondary: at.secondary.map(name) }
    }
}
