//! Builds the model of a live cluster from its configuration and its hosts.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    cpus::GuestCpu,
    dedicated,
    hosts::{Host, Hosts},
    layout::{self, Amounts, Group, Layout, NodeState, amount, real, whole},
    model::{Guest, Model, Nodes, Power},
    pools,
};
use crate::{
    disk_template::Reach,
    groups::AllocPolicy,
    ipolicy::Overcommit,
    model::{Cluster, CopyState, Instance, Node},
    names::NodeName,
    params::{BeParams, HvParams, NodeFields},
    storage::PoolName,
};

/// The size assumed for a node that has not reported its own.
const UNMEASURED: Amounts = Amounts { memory: 1 << 20, disk: 1 << 26, vcpus: 256 };

impl Nodes {
    pub fn of(instance: &Instance) -> Self {
        let secondary = instance.disks.iter().flat_map(|disk| &disk.mirrors).next();
        Nodes {
            primary: instance.primary.to_string(),
            secondary: secondary.map(|mirror| mirror.node.to_string()),
        }
    }
}

fn replica_disk(instance: &Instance) -> i64 {
    amount(instance.disks.iter().flat_map(|disk| disk.mirrors.iter().map(|_| disk.size_mib)).sum::<u64>())
}

/// Returns the MiB that a guest takes outside huge pages. A balloon does not lower it, because the guest can deflate that.
fn memory(cluster: &Cluster, be: &BeParams, hv: &HvParams) -> u64 {
    cluster.hypervisor.memory_overhead_mib() + if hv.hugepages.is_some() { 0 } else { be.memory_mib() }
}

impl Guest {
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let (be, hv) = (cluster.be_of(instance), cluster.hv_of(instance));
        let reach = match instance.template.reach() {
            Reach::Secondary if instance.replicas().next().is_none() => Reach::Primary,
            reach @ (Reach::Primary | Reach::Secondary | Reach::AnyNode) => reach,
        };
        Guest {
            name: instance.name.to_string(),
            size: Amounts {
                memory: amount(memory(cluster, &be, &hv)),
                disk: amount(
                    instance
                        .disks
                        .iter()
                        .filter(|disk| disk.is_local() || reach == Reach::AnyNode)
                        .map(|disk| disk.size_mib)
                        .sum::<u64>(),
                ),
                vcpus: be.vcpus.0.into(),
            },
            dedicated: if instance.offline { Vec::new() } else { dedicated::needs(&hv, be.memory_mib()) },
            replica_disk: replica_disk(instance),
            shares: pools::shares_of(cluster, instance),
            needs_shared_storage: instance.shared_volumes().any(|it| it.pool == PoolName::SHARED_FILE),
            needs_firewall: cluster.firewall_needs(instance),
            template: instance.template.ganeti_name(),
            reach,
            power: match (instance.offline, instance.up) {
                (true, _) => Power::Offline,
                (false, true) => Power::Up,
                (false, false) => Power::Down,
            },
            auto_balance: be.auto_balance,
            is_pinned: (instance.up && (be.always_failover || hv.passes_devices()))
                || !can_move(cluster, instance),
            tags: instance.tags.to_texts(),
            project: instance.project,
            tag_scope: be.tag_scope,
            required_nodes: be.required_nodes,
            preferred_nodes: be.preferred_nodes,
            cpu: (instance.up && cluster.hypervisor.migrates_live())
                .then(|| GuestCpu { accel: hv.accelerator(), cpu_type: hv.cpu_type }),
        }
    }

    /// Whether the two take the same of their nodes.
    pub fn has_same_size(&self, other: &Guest) -> bool {
        let size = |guest: &Guest| (guest.on_primary(), guest.replica_disk, guest.auto_balance);
        size(self) == size(other) && self.shares == other.shares && self.dedicated == other.dedicated
    }
}

/// Whether migrations and new replicas of an instance would be accepted as things are.
fn can_move(cluster: &Cluster, instance: &Instance) -> bool {
    let is_offline = |name: &NodeName| cluster.nodes.get(name).is_none_or(|node| node.offline);
    let is_ready = |disk: &crate::model::Disk| match &disk.mirrors[..] {
        [replica] => replica.state == CopyState::Consistent || is_offline(&replica.node),
        _ => !instance.template_of(disk).has_copies(),
    };
    let is_allocable =
        cluster.group_of(&instance.primary).is_some_and(|it| it.alloc_policy != AllocPolicy::Unallocable);
    is_allocable
        && !instance.disks_active
        && !is_offline(&instance.primary)
        && instance.disks.iter().all(is_ready)
}

/// Returns a host without the space of the trash that never gives way. All other trash counts as free.
fn without_pinned<'a>(cluster: &Cluster, node: &NodeName, host: &'a Host) -> Cow<'a, Host> {
    let mut host = Cow::Borrowed(host);
    if cluster.trash.values().any(|entry| entry.is_pinned() && entry.node == *node) {
        let Host { disk_mib, pools, .. } = host.to_mut();
        let added = pools.iter_mut().map(|(pool, state)| (pool, &mut state.capacity_mib));
        for (pool, capacity_mib) in added.chain([(&PoolName::FILE, disk_mib)]) {
            *capacity_mib = capacity_mib.map(|mib| mib.saturating_sub(cluster.pinned_mib(node, pool)));
        }
    }
    host
}

/// Returns the totals of a host with the ratios applied, and the limits for its instances.
fn sizes(cluster: &Cluster, host: Option<&Host>, overcommit: Overcommit) -> Option<(Amounts, Amounts)> {
    let host = host?;
    let (memory, cpus) = (amount(host.facts.memory_mib?), i64::from(host.facts.cpus?));
    let memory = (memory - dedicated::reserved_mib(&host.facts)).max(memory.min(1));
    let times = |amount: i64, ratio: f64| whole(real(amount) * ratio);
    let reserved = amount(overcommit.host_memory_mib).min(memory);
    let added = pools::rooms_of(cluster, Some(host), overcommit.disk)
        .into_iter()
        .filter(|it| !it.is_shared && !it.name.is_built_in());
    let limit = Amounts {
        memory: times(memory - reserved, overcommit.memory),
        disk: times(amount(host.disk_mib?), overcommit.disk) + added.filter_map(|it| it.limit).sum::<i64>(),
        vcpus: times(cpus, overcommit.vcpus),
    };
    Some((Amounts { memory: memory.max(limit.memory + reserved), disk: limit.disk, vcpus: cpus }, limit))
}

/// Returns the amounts that a node's instances may have, if the node has reported its resources.
pub fn limits_of(cluster: &Cluster, node: &NodeName, host: Option<&Host>) -> Option<Amounts> {
    let host = host.map(|host| without_pinned(cluster, node, host));
    sizes(cluster, host.as_deref(), cluster.ipolicy_on(node).overcommit()).map(|(_, limit)| limit)
}

/// Returns the amounts that a node's primary and secondary instances take of it.
pub fn committed<'a>(
    cluster: &Cluster,
    node: &NodeName,
    instances: impl Iterator<Item = &'a Instance>,
) -> Amounts {
    instances.fold(Amounts::default(), |sum, instance| {
        let replica = Amounts { disk: replica_disk(instance), ..Amounts::default() };
        sum.plus(
            if instance.primary == *node { Guest::of(cluster, instance).on_primary() } else { replica },
            1,
        )
    })
}

/// Returns the memory that a node needs to take over those of its secondary instances that any one node runs.
pub fn reserved_memory<'a>(cluster: &Cluster, secondaries: impl Iterator<Item = &'a Instance>) -> u64 {
    let mut by_primary = BTreeMap::<_, u64>::new();
    for instance in secondaries.filter(|instance| !instance.offline) {
        let be = cluster.be_of(instance);
        if be.auto_balance {
            *by_primary.entry(&instance.primary).or_default() +=
                memory(cluster, &be, &cluster.hv_of(instance));
        }
    }
    by_primary.into_values().max().unwrap_or_default()
}

fn fields(node: &Node, group: &Group, host: Option<&Host>) -> NodeFields {
    let own = NodeFields {
        name: node.name.to_string(),
        group: group.name.clone(),
        tags: node.tags.to_texts(),
        ..NodeFields::default()
    };
    let Some(Host { facts, .. }) = host else { return own };
    NodeFields {
        cpus: facts.cpus,
        host_memory: facts.memory_mib.and_then(|mib| mib.try_into().ok()),
        cpu_model: facts.cpu_model.clone(),
        os_name: facts.os_name.clone(),
        os_version: facts.os_version.clone(),
        kernel: facts.kernel.clone(),
        qemu_version: facts.qemu_version.clone(),
        hypervisors: facts.hypervisors.clone(),
        ..own
    }
}

fn layout_of(cluster: &Cluster, hosts: &Hosts) -> Layout {
    let group = |group: &crate::groups::Group| Group {
        name: group.name.to_string(),
        uuid: group.uuid.to_string(),
        alloc_policy: group.alloc_policy,
        tags: group.tags.to_texts(),
        networks: cluster
            .networks
            .values()
            .filter(|it| it.groups.contains_key(&group.uuid))
            .map(|it| it.uuid.to_string())
            .collect(),
        policy: group.ipolicy.inheriting(&cluster.defaults.ipolicy),
    };
    let groups: Vec<Group> = cluster.groups.values().map(group).collect();
    let needs = cluster.hypervisor_needs();
    let node = |node: &Node| {
        let group = cluster.groups.keys().position(|uuid| *uuid == node.group)?;
        let host = hosts.known.get(&node.name).map(|host| without_pinned(cluster, &node.name, host));
        let host = host.as_deref();
        let measured = sizes(cluster, host, groups[group].policy.overcommit());
        let (total, limit) = measured.unwrap_or((UNMEASURED, UNMEASURED));
        let lacks = || Some(format!("lacks {}", host?.facts.lacks(&needs)?));
        Some(layout::Node {
            fields: fields(node, &groups[group], host),
            group,
            state: match (node.offline, node.drained) {
                (true, _) => NodeState::Offline,
                (false, true) => NodeState::Drained,
                (false, false) => NodeState::Online,
            },
            is_master: node.name == cluster.master,
            obstacle: hosts
                .unreachable
                .contains(&node.name)
                .then(|| "is unreachable".to_owned())
                .or_else(lacks),
            lacks_shared_storage: host.is_some_and(|host| host.lacks_shared_storage),
            lacks_firewall: host.map(|host| host.lacks_firewall).unwrap_or_default(),
            pools: pools::rooms_of(cluster, host, groups[group].policy.overcommit().disk),
            is_measured: measured.is_some(),
            total,
            limit,
            host_cpus: 0,
            dedicated: host.map(|host| dedicated::offers(&host.facts)).unwrap_or_default(),
            cpu: host.and_then(|host| host.cpu.clone()),
        })
    };
    let nodes = cluster.nodes.values().filter(|node| !node.hooks_only).filter_map(node).collect();
    let overhead = amount(cluster.hypervisor.memory_overhead_mib());
    Layout::new(groups, nodes, cluster.tags.to_texts(), cluster.defaults.ipolicy.clone(), overhead)
}

impl Model {
    /// Builds the model of the committed configuration. Nodes that only run hooks are left out.
    pub fn of(cluster: &Cluster, hosts: &Hosts) -> Self {
        let mut model = Model::new(layout_of(cluster, hosts));
        for instance in cluster.instances.values() {
            model.put(Guest::of(cluster, instance), &Nodes::of(instance));
        }
        model
    }
}
