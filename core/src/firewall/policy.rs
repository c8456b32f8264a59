//! The part of the firewall that one node enforces.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use serde::Serialize;
use uuid::Uuid;

use super::{GroupNames, Rule};
use crate::{
    model::{Cluster, Instance},
    names::{NodeName, SecurityGroupName},
};

/// A NIC in a network. A guest that is still connected to its previous network must not get the groups of the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct NicKey {
    pub nic: Uuid,
    pub network: Option<Uuid>,
}

/// The default is the policy of a cluster that uses no security groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodePolicy {
    pub is_in_use: bool,
    /// All NICs that the node's guests may have, including those without groups.
    pub nics: BTreeMap<NicKey, GroupNames>,
    /// For each of their groups.
    pub rules: BTreeMap<SecurityGroupName, BTreeSet<Rule>>,
    /// For each group that those rules name as a peer.
    pub members: BTreeMap<SecurityGroupName, Arc<BTreeSet<IpAddr>>>,
}

impl NodePolicy {
    /// Whether any NIC has a group.
    pub fn filters(&self) -> bool {
        !self.rules.is_empty()
    }
}

/// The policies of all nodes in one configuration. The default is for a cluster that uses no security groups.
#[derive(Debug, Default)]
pub struct Policies {
    is_in_use: bool,
    nics: BTreeMap<NodeName, BTreeMap<NicKey, GroupNames>>,
    members: BTreeMap<SecurityGroupName, Arc<BTreeSet<IpAddr>>>,
}

fn nics_of<'a>(
    cluster: &'a Cluster,
    instance: &'a Instance,
) -> impl Iterator<Item = (NicKey, GroupNames)> + 'a {
    instance
        .nics
        .iter()
        .map(|nic| (NicKey { nic: nic.id, network: nic.network }, cluster.groups_of(instance, nic)))
}

impl Policies {
    /// Reads every instance once.
    pub fn of(cluster: &Cluster) -> Self {
        let names_group = |it: &Instance| it.nics.iter().any(|nic| !cluster.groups_of(it, nic).is_empty());
        if cluster.security_groups.is_empty() && !cluster.instances.values().any(names_group) {
            return Policies::default();
        }
        let peers =
            cluster.security_groups.values().flat_map(|it| &it.rules).filter_map(|it| it.peer.group());
        let mut members = BTreeMap::from_iter(peers.map(|name| (name.clone(), BTreeSet::new())));
        let mut nics = BTreeMap::<NodeName, BTreeMap<_, _>>::new();
        for instance in cluster.instances.values() {
            nics.entry(instance.primary.clone()).or_default().extend(nics_of(cluster, instance));
            for nic in &instance.nics {
                for name in cluster.enforced_groups(instance, nic).iter() {
                    if let Some(addresses) = members.get_mut(name) {
                        addresses.extend(cluster.member_addresses(nic));
                    }
                }
            }
        }
        let members = members.into_iter().map(|(name, addresses)| (name, Arc::new(addresses))).collect();
        Policies { is_in_use: true, nics, members }
    }

    /// Returns a node's policy. `claims` are the instances that running jobs would commit: they add the NICs that the node
    /// is about to get, but change none that it has.
    pub fn of_node<'a>(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        claims: impl Iterator<Item = &'a Instance>,
    ) -> NodePolicy {
        if !self.is_in_use {
            return NodePolicy::default();
        }
        let mut nics = self.nics.get(node).cloned().unwrap_or_default();
        for claim in claims.filter(|it| it.primary == *node) {
            for (key, groups) in nics_of(cluster, claim) {
                nics.entry(key).or_insert(groups);
            }
        }
        let mut policy = NodePolicy { is_in_use: true, ..NodePolicy::default() };
        for name in BTreeSet::from_iter(nics.values().flat_map(GroupNames::iter)) {
            for peer in cluster.rules_of(name).filter_map(|rule| rule.peer.group()) {
                policy.members.insert(peer.clone(), self.members.get(peer).cloned().unwrap_or_default());
            }
            policy.rules.insert(name.clone(), cluster.rules_of(name).cloned().collect());
        }
        NodePolicy { nics, ..policy }
    }
}
