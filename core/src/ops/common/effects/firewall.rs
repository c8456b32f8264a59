//! The effects on the firewall, with the rules that each one opens.
//!
//! Those rules may allow more than really passes, because the NIC's other tier can still drop it. They never allow less.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use super::{EffectKind, InstanceChange, JobEffect, objects::ObjectKey};
use crate::{
    edit::Edit,
    firewall::{Direction, GroupNames, Peer, Rule, Tier},
    model::{Cluster, Instance, Nic},
    names::SecurityGroupName,
    networks::Network,
    params::{IpPrefix, NicMode},
};

fn rules(cluster: &Cluster, groups: &GroupNames) -> BTreeSet<Rule> {
    groups.iter().flat_map(|name| cluster.rules_of(name)).cloned().collect()
}

/// Returns the rules that begin to apply when a NIC's groups change.
fn opened(cluster: &Cluster, before: &GroupNames, after: &GroupNames) -> BTreeSet<Rule> {
    if after.is_empty() && !before.is_empty() {
        return Direction::ALL.map(Rule::everything).into();
    }
    // Without one tier, the other allows whatever that tier has held back.
    let loses_tier =
        Tier::ALL.iter().any(|it| after.in_tier(*it).is_empty() && !before.in_tier(*it).is_empty());
    if loses_tier { rules(cluster, after) } else { rules(cluster, &after.without(before)) }
}

/// Lists the addresses that stand for a NIC as a member, but that no network has given it. They can be any host's.
fn claimed_addresses(cluster: &Cluster, nic: &Nic) -> BTreeSet<IpAddr> {
    let mut addresses = BTreeSet::from_iter(nic.allowed_hosts());
    addresses.extend(nic.ip.filter(|_| cluster.network_of(nic).is_none()));
    addresses
}

/// Returns a rule about a group as it applies to one address of a member.
fn for_address(rule: &Rule, address: IpAddr) -> Rule {
    Rule { peer: Peer::Prefix(IpPrefix::host(address)), ..rule.clone() }
}

/// Returns the rules of any group that begin to apply to a NIC's claimed addresses.
fn admitted(
    old: &Cluster,
    new: &Cluster,
    previous: Option<(&Instance, &Nic)>,
    (instance, nic): (&Instance, &Nic),
) -> BTreeSet<Rule> {
    let of = |cluster: &Cluster, instance: &Instance, nic: &Nic| {
        let groups = cluster.groups_of(instance, nic);
        let mut found = BTreeSet::new();
        for address in claimed_addresses(cluster, nic) {
            let rules = cluster.security_groups.values().flat_map(|group| &group.rules);
            let naming = rules.filter(|rule| rule.peer.group().is_some_and(|name| groups.0.contains(name)));
            found.extend(naming.map(|rule| for_address(rule, address)));
        }
        found
    };
    &of(new, instance, nic) - &previous.map(|(instance, nic)| of(old, instance, nic)).unwrap_or_default()
}

fn describe(object: &str, groups: &GroupNames) -> String {
    match groups.is_empty() {
        true => format!("leave {object} without a security group"),
        false => format!("give {object} the security groups {groups}"),
    }
}

/// Returns an effect for each NIC that joins or leaves a group, or that is a member with other addresses.
pub(super) fn on_instance(old: &Cluster, new: &Cluster, change: &Arc<InstanceChange>) -> Vec<JobEffect> {
    fn find<'a>(state: Option<&'a Instance>, nic: &Nic) -> Option<(&'a Instance, &'a Nic)> {
        Some((state?, state?.nics.iter().find(|it| it.id == nic.id)?))
    }
    let (before, after, name) = (change.before.as_ref(), change.after.as_ref(), &change.latest().name);
    let effect = |text, opens| JobEffect { opens, ..JobEffect::on(change, EffectKind::ChangeFirewall, text) };
    let mut effects = Vec::new();
    if let Some(instance) = before {
        for (index, nic) in instance.nics.iter().enumerate().filter(|(_, nic)| find(after, nic).is_none()) {
            let groups = old.enforced_groups(instance, nic);
            if !groups.is_empty() {
                let text = format!("remove NIC {index} of {name} from the security groups {groups}");
                effects.push(effect(text, BTreeSet::new()));
            }
        }
    }
    let Some(instance) = after else { return effects };
    for (index, nic) in instance.nics.iter().enumerate() {
        let groups = new.enforced_groups(instance, nic);
        let previous = find(before, nic);
        // A new NIC without groups opens a guest that they have protected, even if it replaces no NIC.
        let had = match (previous, before) {
            (Some((instance, nic)), _) => old.enforced_groups(instance, nic),
            (None, Some(it)) if groups.is_empty() => {
                it.nics.iter().flat_map(|nic| old.enforced_groups(it, nic).0).collect()
            }
            (None, _) => GroupNames::default(),
        };
        let object = format!("NIC {index} of {name}");
        let mut opens = admitted(old, new, previous, (instance, nic));
        let is_connected = new.mode_of(instance, nic) != NicMode::None;
        let was_disconnected =
            previous.is_some_and(|(instance, nic)| old.mode_of(instance, nic) == NicMode::None);
        if had != groups && !is_connected {
            effects.push(effect(format!("disconnect {object}"), opens));
        } else if had != groups {
            opens.extend(opened(new, &had, &groups));
            effects.push(effect(describe(&object, &groups), opens));
        } else if was_disconnected && is_connected && !new.security_groups.is_empty() {
            // It may have shed its groups while it was disconnected.
            opens.extend(Direction::ALL.map(Rule::everything));
            effects.push(effect(describe(&object, &groups), opens));
        } else if !opens.is_empty()
            || (!groups.is_empty()
                && previous.is_some_and(|(_, was)| old.member_addresses(was) != new.member_addresses(nic)))
        {
            effects.push(effect(format!("change the addresses of {object} in its security groups"), opens));
        }
    }
    effects
}

/// Returns the effect on the NICs that a network has now or gets later, in any project.
fn of_network(cluster: &Cluster, network: &Network) -> Option<(String, BTreeSet<Rule>)> {
    let before = cluster.networks.get(&network.uuid).map(|it| it.security_groups.clone()).unwrap_or_default();
    let after = &network.security_groups;
    if before == *after {
        return None;
    }
    let owners = before.iter().chain(after.iter()).filter_map(SecurityGroupName::project).map(String::from);
    let mut opens = BTreeSet::new();
    // The empty name stands for the projects that have no group here.
    for project in owners.chain([String::new()]) {
        let [old, new] =
            [&before, after].map(|all| all.iter().filter(|it| it.is_usable_in(&project)).cloned().collect());
        opens.extend(opened(cluster, &old, &new));
    }
    Some((describe(&format!("network {}", network.name), after), opens))
}

/// Adds to new rules about groups what they mean for the claimed addresses of the members.
fn with_members(cluster: &Cluster, mut rules: BTreeSet<Rule>) -> BTreeSet<Rule> {
    for rule in rules.clone() {
        let Some(group) = rule.peer.group() else { continue };
        for (instance, index) in cluster.members_of(group) {
            let addresses = claimed_addresses(cluster, &instance.nics[index]);
            rules.extend(addresses.into_iter().map(|address| for_address(&rule, address)));
        }
    }
    rules
}

pub(super) fn of_edit(cluster: &Cluster, new: &Cluster, edit: &Edit) -> Option<JobEffect> {
    let (key, (text, opens)) = if let Edit::SecurityGroupPut { group } = edit {
        let old = BTreeSet::from_iter(cluster.rules_of(&group.name).cloned());
        let verb = if cluster.security_groups.contains_key(&group.name) { "change" } else { "add" };
        let text = format!("{verb} security group {}", group.name);
        (ObjectKey::SecurityGroup(group.name.clone()), (text, with_members(cluster, &group.rules - &old)))
    } else if let Edit::SecurityGroupRemove { group } = edit {
        (ObjectKey::SecurityGroup(group.clone()), (format!("remove security group {group}"), BTreeSet::new()))
    } else if let Edit::NetworkPut { network } = edit {
        (ObjectKey::Network(network.uuid), of_network(cluster, network)?)
    } else {
        return None;
    };
    let object = Some(key.change(Some(cluster), Some(new)));
    Some(JobEffect { object, opens, ..JobEffect::new(EffectKind::ChangeFirewall, text) })
}
