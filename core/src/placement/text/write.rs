//! The writer of the text format.

use super::SPEC;
use crate::{
    ipolicy::{Bounds, InstancePolicy, Limit, Specs},
    placement::{
        layout::NodeState,
        model::{Entry, Model, Power},
    },
};

fn yes_no(value: bool) -> char {
    if value { 'Y' } else { 'N' }
}

/// Writes a size. Instances are written without spindles, so no minimum asks for any.
fn specs(specs: &Specs, has_spindles: bool) -> String {
    let value = |limit: Limit| {
        specs.get(&limit).filter(|_| has_spindles || limit != Limit::SpindleUse).unwrap_or(&0).to_string()
    };
    SPEC.map(value).join(",")
}

fn policy(owner: &str, policy: &InstancePolicy) -> String {
    let InstancePolicy { bounds, std, disk_templates, .. } = policy.filled();
    let range = |range: &Bounds| format!("{};{}", specs(&range.min, false), specs(&range.max, true));
    let mut templates = disk_templates.unwrap_or_default();
    templates.sort();
    let (bounds, templates) = (Vec::from_iter(bounds.iter().map(range)).join(";"), templates.join(","));
    format!("{owner}|{}|{bounds}|{templates}|{:?}|32.0", specs(&std, false), policy.overcommit().vcpus)
}

fn instance(model: &Model, Entry { guest, at, .. }: &Entry) -> String {
    let status = match guest.power {
        Power::Up => "running",
        Power::Down => "ADMIN_down",
        Power::Offline => "ADMIN_offline",
    };
    let (size, nodes) = (guest.size, model.nodes(*at));
    // Ganeti has no DRBD instance without a secondary node.
    let template =
        if guest.template == "drbd" && nodes.secondary.is_none() { "plain" } else { guest.template };
    format!(
        "{}|{}|{}|{}|{status}|{}|{}|{}|{template}|{}|0|-|N",
        guest.name,
        size.memory,
        size.disk,
        size.vcpus,
        yes_no(guest.auto_balance),
        nodes.primary,
        nodes.secondary.unwrap_or_default(),
        guest.tags.join(",")
    )
}

/// Writes a cluster. As in Ganeti, a node that takes no instances is written as offline.
pub fn write(model: &Model) -> String {
    let layout = model.layout();
    let mut stopped = vec![0; layout.nodes.len()];
    for entry in model.entries.iter().filter(|entry| entry.guest.power == Power::Down) {
        stopped[entry.at.primary] += entry.guest.size.memory;
    }
    let groups = layout.groups.iter().map(|group| {
        let (tags, networks) = (group.tags.join(","), group.networks.join(","));
        format!("{}|{}|{}|{tags}|{networks}", group.name, group.uuid, group.alloc_policy.as_str())
    });
    let nodes = layout.nodes.iter().enumerate().map(|(index, node)| {
        let (total, free) = (node.total, model.usage.free(index));
        let amounts = [
            total.memory,
            total.memory - node.limit.memory,
            free.memory + stopped[index],
            total.disk,
            free.disk,
            total.vcpus,
        ];
        let amounts = amounts
            .map(|amount| if node.is_measured { amount.to_string() } else { "?".to_owned() })
            .join("|");
        let is_closed = node.state != NodeState::Online || node.obstacle.is_some();
        let role = if node.is_master && !is_closed { 'M' } else { yes_no(is_closed) };
        let (group, tags) = (&layout.groups[node.group].uuid, node.fields.tags.join(","));
        format!("{}|{amounts}|{role}|{group}|1|{tags}|N|0|{}|1.0", node.name(), node.host_cpus)
    });
    let policies = layout.groups.iter().map(|group| policy(&group.name, &group.policy));
    let sections: [Vec<String>; 5] = [
        groups.collect(),
        nodes.collect(),
        model.entries.iter().map(|entry| instance(model, entry)).collect(),
        layout.cluster_tags.clone(),
        std::iter::once(policy("", &layout.cluster_policy)).chain(policies).collect(),
    ];
    sections.map(|lines| lines.into_iter().map(|line| line + "\n").collect::<String>()).join("\n")
}
