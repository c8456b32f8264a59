//! The rules for the security groups of NICs and networks, which hold for every operation.

use crate::{
    calls::{Call, FirewallCall, MasterCall, NodeCall},
    firewall::{GroupNames, Tier},
    model::{Cluster, Instance, Nic},
    ops::{EffectKind, JobEffects, Plan, Refusal},
    params::NicMode,
};

/// Most groups that one NIC has itself, or that a network has of one owner.
const ATTACHED_MAX: usize = 16;

fn check_count(groups: &GroupNames) -> Result<(), Refusal> {
    let largest =
        groups.iter().map(|name| groups.iter().filter(|it| it.project() == name.project()).count()).max();
    match largest {
        Some(count) if count > ATTACHED_MAX => Err(Refusal::no_capacity(format!(
            "{count} security groups of one owner would be attached, and the limit is {ATTACHED_MAX}"
        ))),
        Some(_) | None => Ok(()),
    }
}

pub(crate) fn check_network(cluster: &Cluster, groups: &GroupNames) -> Result<(), Refusal> {
    groups.iter().try_for_each(|name| cluster.security_group(name).map(drop))?;
    check_count(groups)
}

/// Returns the state of a NIC before a job, unless the job adds it or changes its network.
fn kept<'a>(before: Option<&'a Instance>, nic: &Nic) -> Option<&'a Nic> {
    before?.nics.iter().find(|old| (old.id, old.network) == (nic.id, nic.network))
}

/// Refuses a NIC that newly names a group which does not exist, or which belongs to another project.
pub(crate) fn check(cluster: &Cluster, effects: &JobEffects) -> Result<(), Refusal> {
    for change in effects.edited() {
        let Some(after) = &change.after else { continue };
        let before = change.before.as_ref().filter(|it| it.project == after.project);
        let project = cluster.project_name(after.project);
        for (index, nic) in after.nics.iter().enumerate() {
            let own = nic.own_groups();
            let advise = |why: Refusal| {
                why.reworded(format!(
                    "NIC {index}: {why}; --net {index}:security_groups=NAME or =none chooses its groups"
                ))
            };
            for name in own.without(&kept(before, nic).map(Nic::own_groups).unwrap_or_default()).iter() {
                // The answer is the same whether or not that group exists.
                if !name.is_usable_in(project) {
                    let why = format!("project {project} may not use security group {name}");
                    return Err(advise(Refusal::policy_violation(why).about("project", project)));
                }
                cluster.security_group(name).map_err(advise)?;
            }
            check_count(&own)?;
        }
    }
    Ok(())
}

fn cluster_groups(nic: &Nic) -> GroupNames {
    nic.own_groups().in_tier(Tier::Cluster)
}

/// Keeps a confined caller from attaching, detaching or evading the cluster's groups. One more of them allows more, just as
/// none does.
pub(crate) fn check_confined(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
    is_copy: bool,
) -> Result<(), Refusal> {
    let refuse = |what: String, advice: &str| {
        Err(Refusal::policy_violation(format!(
            "{what} requires the role operator on the whole cluster{advice}"
        )))
    };
    let old_nics = before.map_or(&[][..], |it| &it.nics);
    for (index, old) in old_nics.iter().enumerate() {
        let groups = cluster_groups(old);
        let adds_nic = after.nics.iter().any(|nic| kept(before, nic).is_none());
        if !groups.is_empty() && (adds_nic || kept(Some(after), old).is_none()) {
            let what = format!(
                "NIC {index} has the cluster's security groups {groups}, so removing it, adding a NIC or changing a network"
            );
            return refuse(what, "");
        }
    }
    for (index, nic) in after.nics.iter().enumerate() {
        let groups = cluster_groups(nic);
        let had = kept(before, nic).map(cluster_groups).unwrap_or_default();
        if groups == had || (before.is_none() && is_copy && may_be_copied(cluster, after, nic)) {
            continue;
        }
        if had.is_empty() {
            let advice = format!("; --net {index}:security_groups=none leaves them out");
            return refuse(format!("giving NIC {index} the cluster's security groups {groups}"), &advice);
        }
        let advice = format!("; keep {had} in its security_groups");
        return refuse(format!("changing the cluster's security groups of NIC {index}"), &advice);
    }
    Ok(())
}

/// Whether a copy's groups only restrict it, and give it no access that its project lacks.
fn may_be_copied(cluster: &Cluster, copy: &Instance, nic: &Nic) -> bool {
    let is_alike = |other: &Nic| other.network == nic.network && cluster_groups(other) == cluster_groups(nic);
    cluster.inherited_groups(copy, nic).in_tier(Tier::Cluster).is_empty()
        && cluster.instances.in_project(copy.project).flat_map(|it| &it.nics).any(is_alike)
}

/// Warns of groups that have no effect, and of NICs that lose their protection or their connection.
pub(crate) fn warnings(old: &Cluster, plan: &Plan, effects: &JobEffects) -> Vec<String> {
    let Some(new) = &effects.after else { return Vec::new() };
    let replugs = plan.steps.iter().any(|it| matches!(it.call, Call::Node(_, NodeCall::Hotplug { .. })));
    let mut warnings = Vec::new();
    for change in effects.edited() {
        let Some(after) = &change.after else { continue };
        let before = change.before.as_ref();
        for (index, nic) in after.nics.iter().enumerate() {
            let groups = new.groups_of(after, nic);
            let previous = before.and_then(|it| Some((it, it.nics.iter().find(|old| old.id == nic.id)?)));
            let had = previous.map(|(instance, nic)| old.groups_of(instance, nic)).unwrap_or_default();
            if groups.is_empty() {
                warnings
                    .extend((!had.is_empty()).then(|| {
                        format!("NIC {index} loses its last security group, so all traffic passes")
                    }));
                continue;
            }
            let params = crate::params::resolve(&[&new.defaults.nic, &new.connected_layer(after, nic).1]);
            if had == groups
                && previous.is_some_and(|(instance, nic)| old.mode_of(instance, nic) == params.mode)
            {
                continue;
            }
            if params.mode == NicMode::User {
                warnings.push(format!(
                    "NIC {index} is in user mode, where its security groups {groups} have no effect"
                ));
            } else if nic.params.get("spoof_filter").is_some() && !params.spoof_filter {
                warnings
                    .push(format!("NIC {index} has security groups, which override its spoof_filter=false"));
            }
        }
        let Some(before) = before.filter(|it| it.up && after.up && !replugs) else { continue };
        for (index, nic) in before.nics.iter().enumerate() {
            if kept(Some(after), nic).is_none() && !old.enforced_groups(before, nic).is_empty() {
                warnings
                    .push(format!("NIC {index} of the running guest passes no traffic until its next start"));
            }
        }
    }
    warnings
}

/// Makes a job that changes the firewall wait until the nodes enforce the change.
pub(crate) fn add_update(plan: &mut Plan, effects: &JobEffects) {
    let kinds = effects.kinds();
    if kinds.contains(&EffectKind::ChangeFirewall) {
        // The instance's own node had its rules before the guest started. Another node must not make its creation an error.
        let is_required = !kinds.contains(&EffectKind::Create) && !kinds.contains(&EffectKind::Remove);
        plan.cleanups.push((Call::Master(MasterCall::Firewall(FirewallCall::Update { is_required })), true));
    }
}
