//! The rules that the present state breaks, for `gnt-cluster verify` and for the balancer.

use super::{
    explain::sizes,
    layout::NodeState,
    model::{Entry, Model, Power},
    tags::Affinity,
};
use crate::text::counted;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// A node's running instances need more memory than it has.
    OutOfMemory,
    /// A node has committed more memory than its limit.
    Memory,
    Disk,
    Vcpus,
    /// The failure of a node would leave instances without memory.
    Redundancy,
    /// An instance breaks a tag rule or its `required_nodes`.
    Rule,
    /// An instance or its replica is on an offline node.
    Offline,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The name of the instance for [`ProblemKind::Rule`] and [`ProblemKind::Offline`], else of the node.
    pub object: String,
    /// The description, to follow that name.
    pub text: String,
}

impl Model {
    pub fn problems(&self) -> Vec<Problem> {
        let layout = self.layout();
        let mut running = vec![0; layout.nodes.len()];
        for entry in self.entries.iter().filter(|entry| entry.guest.power == Power::Up) {
            running[entry.at.primary] += entry.demand.primary.memory;
        }
        let mut problems = Vec::new();
        let mut add = |object: &str, found: Vec<(ProblemKind, String)>| {
            problems.extend(found.into_iter().map(|(kind, text)| Problem {
                kind,
                object: object.to_owned(),
                text,
            }));
        };
        for (index, node) in layout.nodes.iter().enumerate() {
            if node.is_measured && node.state != NodeState::Offline {
                add(node.name(), self.node_problems(index, running[index]));
            }
        }
        for (failed, memory) in (0..layout.groups.len()).flat_map(|group| self.usage.stranded(group)) {
            let (memory, _) = sizes(memory, 0);
            let text =
                format!("has instances with {memory} of memory that no other node could take if it fails");
            add(layout.name(failed), vec![(ProblemKind::Redundancy, text)]);
        }
        for ((node, resource), stock) in &self.usage.stocks {
            let (total, (peak, failed)) = (self.usage.offered(*node, resource), stock.peak());
            if peak <= total
                || !layout.nodes[*node].is_measured
                || layout.nodes[*node].state == NodeState::Offline
            {
                continue;
            }
            let (kind, need) = match stock.used > total {
                true => (ProblemKind::Memory, format!("its instances need {}", stock.used)),
                false => (ProblemKind::Redundancy, format!("needs {peak} if {} fails", layout.name(failed))),
            };
            add(layout.name(*node), vec![(kind, format!("has {}, but {need}", resource.show(total)))]);
        }
        for entry in &self.entries {
            add(&entry.guest.name, self.instance_problems(entry));
        }
        problems
    }

    fn node_problems(&self, index: usize, running: i64) -> Vec<(ProblemKind, String)> {
        let (node, used, free) =
            (&self.layout().nodes[index], self.usage.loads[index].used, self.usage.free(index));
        let mut found = Vec::new();
        if running > node.total.memory {
            let (total, running) = sizes(node.total.memory, running);
            found.push((
                ProblemKind::OutOfMemory,
                format!("has {total} of memory, but its running instances need {running}"),
            ));
        } else if free.memory < 0 && used.memory > 0 {
            let (limit, used) = sizes(node.limit.memory, used.memory);
            found.push((
                ProblemKind::Memory,
                format!("has {limit} of memory for instances, but they need {used} once all are started"),
            ));
        }
        for (pool, room) in node.pools.iter().enumerate() {
            let used = self.usage.pool_used(pool, index);
            if let Some((limit, used)) =
                room.limit.filter(|limit| used > *limit).map(|limit| sizes(limit, used))
            {
                found.push((
                    ProblemKind::Disk,
                    format!(
                        "has {limit} of space in pool {}, but its disks need {used} once all are full",
                        room.name
                    ),
                ));
            }
        }
        if free.disk < 0 && node.pools.is_empty() {
            let (limit, used) = sizes(node.limit.disk, used.disk);
            found.push((
                ProblemKind::Disk,
                format!("has {limit} of space for disks, but they need {used} once all are full"),
            ));
        }
        if free.vcpus < 0 && used.vcpus > 0 {
            let limit = counted(node.limit.vcpus.max(0), "vCPU");
            found.push((
                ProblemKind::Vcpus,
                format!("may have {limit}, but its instances have {}", used.vcpus),
            ));
        }
        for (failed, needs) in
            self.usage.takes_over[index].entries().iter().filter(|(_, needs)| *needs > free.memory)
        {
            let ((needs, free), failed) = (sizes(*needs, free.memory), self.layout().name(*failed));
            found.push((
                ProblemKind::Redundancy,
                format!(
                    "has too little memory for the instances of {failed} if that node fails: they need {needs}, but only \
                     {free} is free"
                ),
            ));
        }
        found
    }

    fn instance_problems(&self, Entry { demand, at, .. }: &Entry) -> Vec<(ProblemKind, String)> {
        let layout = self.layout();
        let offline = at.nodes().filter(|node| layout.nodes[*node].state == NodeState::Offline);
        let mut found: Vec<_> = offline
            .map(|node| (ProblemKind::Offline, format!("is on the offline node {}", layout.name(node))))
            .collect();
        let Some(rules) = &demand.rules else { return found };
        let primary = layout.name(at.primary);
        for (tag, affinity) in rules.tags.iter().filter(|_| layout.is_online(at.primary)) {
            let (nodes, tag) = (&self.usage.tags[*tag].nodes, &self.usage.tags[*tag].tag);
            let text = match affinity {
                Affinity::Apart if nodes.get(at.primary) > 1 => {
                    format!("shares {primary} with another instance that has the exclusion tag {tag}")
                }
                Affinity::Together if nodes.entries().len() > 1 => {
                    format!("is not on the same node as all other instances with the together tag {tag}")
                }
                Affinity::Apart | Affinity::Together | Affinity::PreferTogether => continue,
            };
            found.push((ProblemKind::Rule, text));
        }
        for node in at.nodes().filter(|node| rules.required.as_ref().is_some_and(|passes| !passes[*node])) {
            found.push((
                ProblemKind::Rule,
                format!("is on {}, which does not pass its required_nodes", layout.name(node)),
            ));
        }
        found
    }
}
