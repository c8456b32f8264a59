//! The checks and the plan that adding and changing a security group share.

use crate::{
    edit::Edit,
    firewall::{Direction, SecurityGroup},
    model::Cluster,
    ops::{Plan, Refusal},
};

/// Every packet of a member is compared with its rules.
const RULES_MAX: usize = 100;

pub(super) fn check_rules(cluster: &Cluster, group: &SecurityGroup) -> Result<(), Refusal> {
    if group.rules.len() > RULES_MAX {
        return Err(Refusal::no_capacity(format!(
            "it would have {} rules, and the limit is {RULES_MAX}",
            group.rules.len()
        )));
    }
    let owner = group.name.project().map(String::from).unwrap_or_default();
    for peer in group.rules.iter().filter_map(|rule| rule.peer.group()).filter(|it| **it != group.name) {
        // The answer is the same whether or not that group exists.
        if !peer.is_usable_in(&owner) {
            return Err(Refusal::policy_violation(format!(
                "its rules cannot name {peer}: a project's groups are known only within that project"
            )));
        }
        cluster.security_group(peer)?;
    }
    Ok(())
}

pub(super) fn plan(cluster: &Cluster, group: &SecurityGroup) -> Plan {
    let mut plan = Plan::new().edit(Edit::SecurityGroupPut { group: group.clone() });
    let sends = |group: &SecurityGroup| group.rules.iter().any(|rule| rule.direction == Direction::Out);
    if !sends(group) && cluster.security_groups.get(&group.name).is_none_or(sends) {
        plan.notes.push(format!(
            "{} has no outbound rule, such as 'out any to any': its members need another group to open connections",
            group.name
        ));
    }
    plan
}
