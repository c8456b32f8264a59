//! The engine's model: the committed configuration plus the claims of running jobs, updated by the size of each change.
//!
//! A claim is the instance that a job will commit. Until it does, the instance counts where it is going, and what it
//! leaves behind stays committed too, because the job may still be undone.

use std::collections::BTreeSet;

use super::{
    dedicated::Resource,
    hosts::Hosts,
    layout::Amounts,
    model::{Guest, Model, Nodes},
};
use crate::{
    edit::ConfigPart,
    model::{Cluster, Instance},
    names::InstanceName,
};

/// With more changed instances than this, the model is dropped and built anew when it is needed.
const STALE_MAX: usize = 10_000;

#[derive(Debug, Clone, Default)]
pub struct Ledger {
    hosts: Hosts,
    /// `None` until it is needed, and after a change of its layout.
    model: Option<Model>,
    /// The instances that may differ from the configuration.
    stale: BTreeSet<InstanceName>,
    /// The amounts that claims leave behind, by node.
    held: Vec<(usize, Amounts)>,
    /// The same by pool and node.
    held_in_pools: Vec<(usize, usize, i64)>,
    /// The same by node and dedicated resource.
    held_dedicated: Vec<(usize, Resource, i64)>,
}

impl Ledger {
    pub fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    pub fn set_hosts(&mut self, hosts: Hosts) {
        if hosts != self.hosts {
            *self = Ledger { hosts, ..Ledger::default() };
        }
    }

    /// Notes a change of the configuration.
    pub fn note(&mut self, part: &ConfigPart) {
        match part {
            _ if self.model.is_none() => {}
            ConfigPart::Instance(name) if self.stale.len() < STALE_MAX => _ = self.stale.insert(name.clone()),
            ConfigPart::Export(_)
            | ConfigPart::Image(_)
            | ConfigPart::Client(_)
            | ConfigPart::Access(_)
            | ConfigPart::Cleanup(_)
            | ConfigPart::SecurityGroup(_) => {}
            ConfigPart::Instance(_)
            | ConfigPart::Network(_)
            | ConfigPart::Globals
            | ConfigPart::Node(_)
            | ConfigPart::Group(_)
            | ConfigPart::ClusterTags
            | ConfigPart::Roll
            | ConfigPart::Trash(_)
            | ConfigPart::BackupSchedules
            | ConfigPart::Remotes
            | ConfigPart::BackupHistory(_)
            | ConfigPart::Transition
            | ConfigPart::Unconfirmed
            | ConfigPart::Pools
            | ConfigPart::All
            | ConfigPart::Destroyed => {
                *self = Ledger { hosts: std::mem::take(&mut self.hosts), ..Ledger::default() }
            }
        }
    }

    /// Returns the model with these claims.
    pub fn model<'a>(&mut self, cluster: &Cluster, claims: impl Iterator<Item = &'a Instance>) -> &mut Model {
        let model = self.model.get_or_insert_with(|| Model::of(cluster, &self.hosts));
        for (node, amounts) in self.held.drain(..) {
            model.usage.hold(node, amounts, -1);
        }
        for (pool, node, mib) in self.held_in_pools.drain(..) {
            model.usage.hold_in_pool(pool, node, -mib);
        }
        for (node, resource, count) in self.held_dedicated.drain(..) {
            model.usage.stock(node, &resource).used -= count;
        }
        for name in std::mem::take(&mut self.stale) {
            match cluster.instances.get(&name) {
                Some(instance) => model.put(Guest::of(cluster, instance), &Nodes::of(instance)),
                None => model.remove(name.as_str()),
            }
        }
        for claim in claims {
            let before = model.entry(claim.name.as_str()).cloned();
            model.put(Guest::of(cluster, claim), &Nodes::of(claim));
            self.stale.insert(claim.name.clone());
            let Some((before, after)) = before.zip(model.entry(claim.name.as_str()).cloned()) else {
                continue;
            };
            for (resource, had) in before.demand.dedicated() {
                let node = before.at.primary;
                let kept = after
                    .demand
                    .dedicated()
                    .iter()
                    .find(|(it, _)| it == resource && after.at.primary == node);
                let left = (had - kept.map_or(0, |(_, has)| *has)).max(0);
                model.usage.stock(node, resource).used += left;
                self.held_dedicated.push((node, resource.clone(), left));
            }
            for node in before.at.nodes() {
                let left = before.demand.on(node, before.at).beyond(after.demand.on(node, after.at));
                model.usage.hold(node, left, 1);
                self.held.push((node, left));
                for (pool, _) in before.demand.shares() {
                    let [had, has] =
                        [&before, &after].map(|it| model.usage.pool_part((&it.demand, it.at), *pool, node));
                    model.usage.hold_in_pool(*pool, node, (had - has).max(0));
                    self.held_in_pools.push((*pool, node, (had - has).max(0)));
                }
            }
        }
        model
    }
}
