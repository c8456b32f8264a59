//! The part of a model that no move changes: groups and nodes, with their limits.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    cpus::CpuKinds,
    pools::Room,
    tags::{NodeTags, TagRules},
};
use crate::{
    cpu::HostCpu, firewall::TapModes, groups::AllocPolicy, ipolicy::InstancePolicy, params::NodeFields,
};

/// The largest amount in a model. Sums of a million such amounts still fit in an `i64`.
pub(super) const AMOUNT_MAX: i64 = 1 << 40;

/// Memory and disk space in MiB, and a number of vCPUs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amounts {
    pub memory: i64,
    pub disk: i64,
    pub vcpus: i64,
}

impl Amounts {
    #[inline]
    #[must_use]
    pub(super) fn plus(self, other: Amounts, times: i64) -> Amounts {
        Amounts {
            memory: self.memory + times * other.memory,
            disk: self.disk + times * other.disk,
            vcpus: self.vcpus + times * other.vcpus,
        }
    }

    /// Returns what this has more of than `other`.
    pub(super) fn beyond(self, other: Amounts) -> Amounts {
        let Amounts { memory, disk, vcpus } = self.plus(other, -1);
        Amounts { memory: memory.max(0), disk: disk.max(0), vcpus: vcpus.max(0) }
    }
}

pub(super) fn amount(number: impl TryInto<i64>) -> i64 {
    number.try_into().map_or(AMOUNT_MAX, |number| number.min(AMOUNT_MAX))
}

#[inline]
#[expect(clippy::as_conversions, reason = "amounts are far below 2^53, so the conversion is exact")]
pub(super) fn real(amount: i64) -> f64 {
    amount as f64
}

/// Rounds down to an amount.
#[expect(clippy::as_conversions, reason = "the conversion saturates, and has no other spelling")]
pub(super) fn whole(number: f64) -> i64 {
    (number.floor() as i64).clamp(-AMOUNT_MAX, AMOUNT_MAX)
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) uuid: String,
    pub(super) alloc_policy: AllocPolicy,
    pub(super) tags: Vec<String>,
    /// The UUIDs of its networks.
    pub(super) networks: Vec<String>,
    /// With the parts that it inherits.
    pub(super) policy: InstancePolicy,
}

/// Only online nodes count in the score. Instances on an offline node are penalized, those on a drained one are not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeState {
    Online,
    Drained,
    Offline,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Node {
    /// Its name, tags and facts.
    pub(super) fields: NodeFields,
    pub(super) group: usize,
    pub(super) state: NodeState,
    pub(super) is_master: bool,
    /// The reason why it cannot take instances although it is online, such as `is unreachable`.
    pub(super) obstacle: Option<String>,
    pub(super) lacks_shared_storage: bool,
    pub(super) lacks_firewall: TapModes,
    /// By the index of the pool.
    pub(super) pools: Vec<Room>,
    /// Otherwise its amounts are stand-ins, which only serve to spread instances.
    pub(super) is_measured: bool,
    /// The amounts of which the score takes shares; `vcpus` is the number of CPUs.
    pub(super) total: Amounts,
    /// The amounts that instances may have. As in Ganeti's htools, 1 MiB of memory and of disk space must stay free.
    pub(super) limit: Amounts,
    /// The CPUs that the host itself counts as using.
    pub(super) host_cpus: i64,
    pub(super) dedicated: std::collections::BTreeMap<super::dedicated::Resource, i64>,
    pub(super) cpu: Option<Arc<HostCpu>>,
}

impl Node {
    pub(super) fn name(&self) -> &str {
        &self.fields.name
    }

    /// Returns why the node takes no more instances, if it takes none.
    pub(super) fn closed(&self) -> Option<&str> {
        match self.state {
            NodeState::Online => self.obstacle.as_deref(),
            NodeState::Drained => Some("is drained"),
            NodeState::Offline => Some("is offline"),
        }
    }
}

/// The groups and nodes, with indexes over them.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) groups: Vec<Group>,
    pub(super) nodes: Vec<Node>,
    pub(super) cluster_tags: Vec<String>,
    pub(super) cluster_policy: InstancePolicy,
    /// The memory that the hypervisor adds to each instance.
    pub(super) overhead: i64,
    pub(super) tag_rules: TagRules,
    /// By node.
    pub(super) node_tags: Vec<NodeTags>,
    /// By node: the reciprocals of its total memory, disk space and CPUs.
    pub(super) scales: Vec<[f64; 3]>,
    /// By group: its online nodes.
    pub(super) online: Vec<Vec<usize>>,
    pub(super) cpus: CpuKinds,
    by_name: BTreeMap<String, usize>,
}

impl Layout {
    pub(super) fn new(
        groups: Vec<Group>,
        nodes: Vec<Node>,
        cluster_tags: Vec<String>,
        cluster_policy: InstancePolicy,
        overhead: i64,
    ) -> Self {
        let mut tag_rules = TagRules::new(&cluster_tags);
        let node_tags = nodes.iter().map(|node| tag_rules.of_node(&node.fields.tags)).collect();
        let scale = |total: i64| if total > 0 { 1.0 / real(total) } else { 0.0 };
        let scales = nodes
            .iter()
            .map(|Node { total, .. }| [total.memory, total.disk, total.vcpus].map(scale))
            .collect();
        let mut online = vec![Vec::new(); groups.len()];
        for (index, node) in nodes.iter().enumerate().filter(|(_, node)| node.state == NodeState::Online) {
            online[node.group].push(index);
        }
        let by_name = nodes.iter().enumerate().map(|(index, node)| (node.name().to_owned(), index)).collect();
        Layout {
            cpus: CpuKinds::of(&nodes),
            groups,
            nodes,
            cluster_tags,
            cluster_policy,
            overhead,
            tag_rules,
            node_tags,
            scales,
            online,
            by_name,
        }
    }

    pub(super) fn node_named(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    /// Returns the group of this name, or all groups.
    pub(super) fn groups_named(&self, name: Option<&str>) -> Result<Vec<usize>, String> {
        let groups = Vec::from_iter(
            (0..self.groups.len()).filter(|index| name.is_none_or(|it| it == self.groups[*index].name)),
        );
        match name.filter(|_| groups.is_empty()) {
            Some(name) => {
                Err(crate::names::unknown("group", name, self.groups.iter().map(|it| it.name.as_str())))
            }
            None => Ok(groups),
        }
    }

    pub(super) fn name(&self, node: usize) -> &str {
        self.nodes[node].name()
    }

    #[inline]
    pub(super) fn is_online(&self, node: usize) -> bool {
        self.nodes[node].state == NodeState::Online
    }
}
