//! The nodes to which a running guest cannot migrate, because it would lose CPU features.

use std::{collections::BTreeSet, sync::Arc};

use super::layout::Node;
use crate::{
    cpu::HostCpu,
    params::{Accel, CpuType},
};

/// The parameters that decide which of its node's CPU features a guest gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GuestCpu {
    pub(super) cpu_type: CpuType,
    pub(super) accel: Accel,
}

/// The pairs of a source and a target kind between which a guest loses features.
pub(super) type Losses = Arc<BTreeSet<(usize, usize)>>;

/// The distinct CPUs of a cluster, which are few.
#[derive(Debug)]
pub(super) struct CpuKinds {
    kinds: Vec<Arc<HostCpu>>,
    /// By node: the index of its kind, if it has reported one.
    of_node: Vec<Option<usize>>,
}

impl CpuKinds {
    pub(super) fn of(nodes: &[Node]) -> Self {
        let mut kinds: Vec<Arc<HostCpu>> = Vec::new();
        let mut index = |cpu: &Arc<HostCpu>| {
            kinds.iter().position(|known| known == cpu).unwrap_or_else(|| {
                kinds.push(Arc::clone(cpu));
                kinds.len() - 1
            })
        };
        let of_node = nodes.iter().map(|node| node.cpu.as_ref().map(&mut index)).collect();
        CpuKinds { kinds, of_node }
    }

    /// Returns `None` if the guest loses nothing anywhere.
    pub(super) fn losses(&self, guest: &GuestCpu) -> Option<Losses> {
        let count = self.kinds.len();
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let losses = BTreeSet::from_iter(pairs.filter(|pair| !self.lost_between(guest, *pair).is_empty()));
        (!losses.is_empty()).then(|| Arc::new(losses))
    }

    /// Returns the kinds of two nodes.
    #[inline]
    pub(super) fn pair(&self, from: usize, to: usize) -> Option<(usize, usize)> {
        self.of_node[from].zip(self.of_node[to])
    }

    pub(super) fn lost_between(&self, guest: &GuestCpu, (from, to): (usize, usize)) -> Vec<&str> {
        self.kinds[from].lost_on(&self.kinds[to], &guest.cpu_type, guest.accel)
    }
}
