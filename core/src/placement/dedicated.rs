//! Huge pages and PCI devices: resources that a node has a number of, and that no two guests share.

use std::collections::BTreeMap;

use super::{
    layout::amount,
    rules::{Change, Violation},
    usage::{Assignment, Demand, Usage},
};
use crate::{
    facts::NodeFacts,
    params::{HugePages, HvParams},
    text::counted,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    /// Of this size.
    Pages(&'static str),
    /// Of this name.
    Devices(String),
}

impl Resource {
    pub(super) fn show(&self, count: i64) -> String {
        match self {
            Resource::Pages(size) => format!("{} of {size}", counted(count.max(0), "huge page")),
            Resource::Devices(name) => format!("{} named {name}", counted(count.max(0), "PCI device")),
        }
    }
}

/// Lists what a guest with so much memory takes.
pub(super) fn needs(hv: &HvParams, memory_mib: u64) -> Vec<(Resource, i64)> {
    let pages = hv.hugepages.map(|it| (Resource::Pages(it.as_str()), amount(memory_mib.div_ceil(it.mib()))));
    let mut all = BTreeMap::from_iter(pages);
    for name in hv.pci_devices.names() {
        *all.entry(Resource::Devices(name.clone())).or_default() += 1;
    }
    Vec::from_iter(all)
}

fn pages(facts: &NodeFacts) -> impl Iterator<Item = (HugePages, i64)> {
    HugePages::ALL.into_iter().filter_map(|size| Some((size, (*facts.hugepages.get(size.as_str())?).into())))
}

/// Lists what a host has.
pub(super) fn offers(facts: &NodeFacts) -> BTreeMap<Resource, i64> {
    let devices =
        facts.pci_devices.iter().map(|(name, count)| (Resource::Devices(name.clone()), (*count).into()));
    pages(facts).map(|(size, count)| (Resource::Pages(size.as_str()), count)).chain(devices).collect()
}

/// Returns the memory in a host's huge pages, which no other guest can use.
pub(super) fn reserved_mib(facts: &NodeFacts) -> i64 {
    pages(facts).map(|(size, count)| amount(size.mib()) * count).sum()
}

/// The use of one resource on one node.
#[derive(Debug, Clone, Default)]
pub(super) struct Stock {
    pub(super) used: i64,
    /// The added use after the failure of each other node.
    pub(super) standby: BTreeMap<usize, i64>,
}

impl Demand {
    pub(super) fn dedicated(&self) -> &[(Resource, i64)] {
        self.rules.as_ref().map_or(&[], |rules| &rules.dedicated)
    }
}

impl Stock {
    fn count(&mut self, node: usize, demand: &Demand, at: Assignment, count: i64) {
        if node == at.primary {
            self.used += count;
        } else if at.has(node) && demand.auto_balance {
            *self.standby.entry(at.primary).or_default() += count;
        }
    }

    /// Returns the use after the worst failure, with the failed node.
    pub(super) fn peak(&self) -> (i64, usize) {
        self.standby
            .iter()
            .map(|(failed, count)| (self.used + count, *failed))
            .max()
            .unwrap_or((self.used, 0))
    }
}

impl Usage {
    pub(super) fn stock(&mut self, node: usize, resource: &Resource) -> &mut Stock {
        self.stocks.entry((node, resource.clone())).or_default()
    }

    pub(super) fn offered(&self, node: usize, resource: &Resource) -> i64 {
        self.layout.nodes[node].dedicated.get(resource).copied().unwrap_or(0)
    }

    pub(super) fn count_dedicated(&mut self, demand: &Demand, at: Assignment, times: i64) {
        for (resource, count) in demand.dedicated() {
            at.nodes().for_each(|node| self.stock(node, resource).count(node, demand, at, times * count));
        }
    }

    /// Checks the resource at an index of a change's demand on one of its nodes.
    pub(super) fn check_dedicated(
        &self,
        change: &Change<'_>,
        to: Assignment,
        node: usize,
        index: usize,
    ) -> Option<Violation> {
        let resource = &change.demand.dedicated()[index].0;
        let [before, after] = [change.before, Some((change.demand, to))].map(|own| {
            let mut stock = self.stocks.get(&(node, resource.clone())).cloned().unwrap_or_default();
            if let Some((demand, at)) = own
                && let Some((_, count)) = demand.dedicated().iter().find(|(it, _)| it == resource)
            {
                stock.count(node, demand, at, *count);
            }
            stock
        });
        let (total, (peak, failed)) = (self.offered(node, resource), after.peak());
        if after.used > total.max(before.used) {
            return Some(Violation::Dedicated {
                index,
                needs: after.used - before.used,
                has: total - before.used,
            });
        }
        (peak > total.max(before.peak().0)).then_some(Violation::DedicatedReserve {
            index,
            failed,
            lacks: peak - total,
        })
    }
}
