//! The effects on the firewall, with the rules that each one opens.
//!
//! Those rules may allow more than really passes, because the NIC's other tier can still drop it. They never allow less.

use std::{collections::BTreeSet, sync::Arc};

use super::{EffectKind, InstanceChange, JobEffect};
use crate::{
    edit::Edit,
    firewall::{Direction, GroupNames, Rule, Tier},
    model::{Cluster, Instance, Nic},
    names::SecurityGroupName,
    networks::Network,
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
        if had != groups {
            effects.push(effect(describe(&object, &groups), opened(new, &had, &groups)));
        } else if !groups.is_empty()
            && previous.is_some_and(|(_, was)| old.member_addresses(was) != new.member_addresses(nic))
        {
            effects.push(effect(
                format!("change the addresses of {object} in its security groups"),
                BTreeSet::new(),
            ));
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

pub(super) fn of_edit(cluster: &Cluster, edit: &Edit) -> Option<JobEffect> {
    let (text, opens) = if let Edit::SecurityGroupPut { group } = edit {
        let old = BTreeSet::from_iter(cluster.rules_of(&group.name).cloned());
        let verb = if cluster.security_groups.contains_key(&group.name) { "change" } else { "add" };
        (format!("{verb} security group {}", group.name), &group.rules - &old)
    } else if let Edit::SecurityGroupRemove { group } = edit {
        (format!("remove security group {group}"), BTreeSet::new())
    } else if let Edit::NetworkPut { network } = edit {
        of_network(cluster, network)?
    } else {
        return None;
    };
    Some(JobEffect { opens, ..JobEffect::new(EffectKind::ChangeFirewall, text) })
}
