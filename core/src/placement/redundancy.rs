//! N+1 for instances that can run on any node: a trial evacuation of each node in a group.
//!
//! The failed node's mirrored instances go to their secondaries. The others go, largest first, to the node with the most
//! free memory. A group with fewer than two online nodes has no redundancy to keep.

use std::collections::BinaryHeap;

use super::{
    rules::{Change, Violation},
    usage::{Assignment, Usage},
};

/// The nodes whose failure would strand instances, each with the memory of those instances, in the order of the nodes.
pub(super) type Stranded = Vec<(usize, i64)>;

impl Usage {
    pub(super) fn stranded(&self, group: usize) -> Stranded {
        let exposed = self.exposed(group);
        if exposed.is_empty() {
            return Vec::new();
        }
        let mut roomiest: Vec<(i64, usize)> =
            self.layout.online[group].iter().map(|node| (self.free(*node).memory, *node)).collect();
        roomiest.sort_unstable_by(|a, b| b.cmp(a));
        let trials = exposed.into_iter().map(|failed| (failed, self.evacuate(failed, &roomiest)));
        trials.filter(|(_, memory)| *memory > 0).collect()
    }

    /// Lists the nodes whose evacuation could fail in some order. An instance finds no room only once every other node has
    /// at most its size free, so the memory beyond that size is certain to be usable.
    pub(super) fn exposed(&self, group: usize) -> Vec<usize> {
        let online = &self.layout.online[group];
        if self.floating_counts[group] == 0 || online.len() < 2 {
            return Vec::new();
        }
        let usable = |node: usize, largest: i64| (self.free(node).memory - largest).max(0);
        let mut totals: Vec<(i64, i64)> = Vec::new();
        let mut is_exposed = |failed: &usize| {
            let Some(&largest) = self.floating[*failed].first() else { return false };
            let total = totals.iter().find(|(size, _)| *size == largest).map(|(_, total)| *total);
            let total = total.unwrap_or_else(|| {
                totals.push((largest, online.iter().map(|node| usable(*node, largest)).sum()));
                totals[totals.len() - 1].1
            });
            total - usable(*failed, largest) <= self.loads[*failed].used.memory - largest
        };
        online.iter().copied().filter(|node| is_exposed(node)).collect()
    }

    /// Returns the memory of the instances that find no room.
    fn evacuate(&self, failed: usize, roomiest: &[(i64, usize)]) -> i64 {
        let sizes = &self.floating[failed];
        let (mut free, mut untouched) = (BinaryHeap::new(), 0);
        for (memory, node) in roomiest.iter().filter(|(_, node)| *node != failed) {
            let taken = self.takes_over[*node].get(failed);
            free.push(memory - taken);
            untouched += usize::from(taken == 0);
            // Each instance could have one of these nodes for itself, and the remaining nodes have less room.
            if untouched == sizes.len() {
                break;
            }
        }
        let mut stranded = 0;
        for size in sizes {
            match free.peek_mut() {
                Some(mut most) if *most > *size => *most -= size,
                Some(_) | None => stranded += size,
            }
        }
        stranded
    }

    /// Runs the trial on the state before a change, which the usage does not count at present.
    pub(super) fn stranded_before(&mut self, change: &Change<'_>, group: usize) -> Stranded {
        let Some((demand, from)) = change.before else { return self.stranded(group) };
        self.add(demand, from);
        let stranded = self.stranded(group);
        self.remove(demand, from);
        stranded
    }

    /// Returns the violation if a change would strand more memory at some node's failure than was stranded `before`.
    pub(super) fn check_stranded(
        &mut self,
        change: &Change<'_>,
        to: Assignment,
        before: &Stranded,
    ) -> Option<Violation> {
        self.add(change.demand, to);
        let after = self.stranded(self.layout.nodes[to.primary].group);
        self.remove(change.demand, to);
        worse(before, &after).map(|(failed, memory)| Violation::Stranded { failed, memory })
    }
}

/// Returns the first node that strands more than before.
pub(super) fn worse(before: &Stranded, after: &Stranded) -> Option<(usize, i64)> {
    let earlier = |node: usize| {
        before.binary_search_by_key(&node, |(node, _)| *node).map_or(0, |index| before[index].1)
    };
    after.iter().copied().find(|(node, memory)| *memory > earlier(*node))
}
