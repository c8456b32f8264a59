//! Measured CPU load in a model. It adds a term to the score, and changes no rule.

use std::collections::BTreeMap;

use super::{
    layout::{real, whole},
    model::{Model, Power},
};

/// CPU demand by name, where 1000 is one CPU.
#[derive(Debug, Clone, Default)]
pub struct MeasuredLoad {
    /// Without the nodes' guests.
    pub nodes: BTreeMap<String, u32>,
    pub instances: BTreeMap<String, u32>,
}

/// The online nodes and running instances whose load had to be estimated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unmeasured {
    pub nodes: Vec<String>,
    pub instances: Vec<String>,
}

impl Model {
    /// Adds measured load to one group, or to all. Whatever lacks a measurement counts as average: as idle, its
    /// node would attract the busy guests.
    ///
    /// # Errors
    /// If the group does not exist.
    pub fn weigh_load(&mut self, load: &MeasuredLoad, group: Option<&str>) -> Result<Unmeasured, String> {
        let mut unmeasured = Unmeasured::default();
        for group in self.layout().groups_named(group)? {
            self.weigh_nodes(&load.nodes, group, &mut unmeasured.nodes);
            self.weigh_instances(&load.instances, group, &mut unmeasured.instances);
        }
        Ok(unmeasured)
    }

    fn weigh_nodes(&mut self, known: &BTreeMap<String, u32>, group: usize, missing: &mut Vec<String>) {
        let layout = self.usage.layout.clone();
        let nodes = &layout.online[group];
        let sizes = Vec::from_iter(nodes.iter().map(|node| (layout.name(*node), 1)));
        for (node, millicpus) in nodes.iter().zip(demands(known, &sizes, missing)) {
            self.usage.add_millicpus(*node, millicpus);
        }
    }

    fn weigh_instances(&mut self, known: &BTreeMap<String, u32>, group: usize, missing: &mut Vec<String>) {
        let Model { usage, entries, .. } = self;
        let in_group = entries.iter_mut().filter(|it| usage.layout.nodes[it.at.primary].group == group);
        let running = Vec::from_iter(in_group.filter(|it| it.guest.power == Power::Up));
        let sizes = Vec::from_iter(running.iter().map(|it| (it.guest.name.as_str(), it.guest.size.vcpus)));
        for (millicpus, entry) in demands(known, &sizes, missing).into_iter().zip(running) {
            entry.demand.millicpus += millicpus;
            usage.add_millicpus(entry.at.primary, millicpus);
        }
    }

    pub(super) fn weighs_load(&self) -> bool {
        self.usage.loads.iter().any(|load| load.millicpus != 0)
    }

    /// Returns the CPU demand on the busiest online node, in thousandths of its CPUs.
    pub fn peak_load_permille(&self) -> u32 {
        let layout = self.layout();
        let share =
            |node: &usize| self.usage.loads[*node].millicpus.checked_div(layout.nodes[*node].total.vcpus);
        let peak = layout.online.iter().flatten().filter_map(share).max();
        u32::try_from(peak.unwrap_or(0)).unwrap_or(u32::MAX)
    }
}

/// Returns the demand of each named object. One that is not known gets the average for its size.
fn demands(known: &BTreeMap<String, u32>, sizes: &[(&str, i64)], missing: &mut Vec<String>) -> Vec<i64> {
    let measured = |name: &str| known.get(name).copied().map(i64::from);
    let pairs = sizes.iter().filter_map(|(name, size)| Some((measured(name)?, size)));
    let (total, total_size) = pairs.fold((0, 0), |sums, (demand, size)| (sums.0 + demand, sums.1 + size));
    let demand = |&(name, size): &(&str, i64)| {
        measured(name).unwrap_or_else(|| {
            missing.push(name.to_owned());
            whole(real(size) * real(total) / real(total_size.max(1)))
        })
    };
    sizes.iter().map(demand).collect()
}
