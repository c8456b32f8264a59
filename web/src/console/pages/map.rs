//! The map of the cluster: a bar of memory for each node, with its instances and its N+1 reserve, all on one scale.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

use maud::{Markup, html};
use muster_client::words::text::size;
use muster_core::verify::VerifyCode;
use muster_proto::v1::{InstanceInfo, NodeInfo, VerifyFinding};

use crate::console::{
    request::encoded,
    ui::{Severity, badge, link, status},
};

/// With more, the bars are small, and the instances in them have no labels or links.
const DETAILED_NODES_MAX: usize = 40;
const DETAILED_INSTANCES_MAX: usize = 1500;
/// An instance has a label if it takes at least one in so many parts of the scale.
const LABEL_SHARE: u64 = 22;

/// One node; sizes are MiB.
struct Bar<'a> {
    node: &'a NodeInfo,
    /// Each with its offset, the largest first.
    instances: Vec<(u64, &'a InstanceInfo)>,
    /// The memory that the hypervisor takes for each of them.
    overhead: u64,
    used: u64,
    limit: Option<u64>,
    fails_n1: bool,
}

pub(super) fn render(nodes: &[NodeInfo], instances: &[InstanceInfo], findings: &[VerifyFinding]) -> Markup {
    let failing: HashSet<_> = findings
        .iter()
        .filter(|it| it.code == VerifyCode::NodeNPlusOne.as_str())
        .map(|it| &it.object)
        .collect();
    let mut by_node: HashMap<&String, Vec<&InstanceInfo>> = HashMap::new();
    // As in placement, an instance that is marked offline takes no memory.
    for instance in instances.iter().filter(|it| !it.admin_offline) {
        by_node.entry(&instance.primary).or_default().push(instance);
    }
    let bars = nodes.iter().map(|node| {
        Bar::new(node, by_node.remove(&node.name).unwrap_or_default(), failing.contains(&node.name))
    });
    let mut bars = Vec::from_iter(bars);
    let is_detailed = nodes.len() <= DETAILED_NODES_MAX && instances.len() <= DETAILED_INSTANCES_MAX;
    // In a large map, the nodes that need a look come first.
    bars.sort_by_key(|bar| {
        (&bar.node.group, (!is_detailed).then(|| (bar.badges().is_empty(), Reverse(bar.used))))
    });
    let scale = bars.iter().map(|bar| bar.needed().max(bar.limit.unwrap_or(0))).max().unwrap_or(0).max(1);
    html! {
        div .heading {
            h2 { "Memory by node" }
            @for (class, label) in [("good", "running"), ("off", "stopped"), ("warning", "degraded"), ("bad", "failed"), ("reserve", "N+1 reserve")] {
                span class={ "key as-" (class) } { (label) }
            }
        }
        div .map .compact[!is_detailed] {
            @for group in bars.chunk_by(|one, next| one.node.group == next.node.group) {
                @if group.len() < bars.len() { h3 { "Group " (group[0].node.group) } }
                @for bar in group { (bar.render(scale, if is_detailed { bar.labelled(scale) } else { bar.outlines(scale) })) }
            }
        }
    }
}

fn percent(mib: u64, scale: u64) -> String {
    let hundredths = u128::from(mib) * 10_000 / u128::from(scale);
    format!("{}.{:02}%", hundredths / 100, hundredths % 100)
}

impl<'a> Bar<'a> {
    fn new(node: &'a NodeInfo, mut own: Vec<&'a InstanceInfo>, fails_n1: bool) -> Self {
        own.sort_by_key(|it| Reverse(it.memory_mib));
        let extra = node
            .committed
            .map_or(0, |it| it.memory_mib)
            .saturating_sub(own.iter().map(|it| it.memory_mib).sum());
        let overhead = extra.checked_div(own.len().try_into().unwrap_or(0)).unwrap_or(0);
        let (mut used, mut instances) = (0, Vec::new());
        for instance in own {
            instances.push((used, instance));
            used += instance.memory_mib + overhead;
        }
        Self { node, instances, overhead, used, limit: node.commit_limit.map(|it| it.memory_mib), fails_n1 }
    }

    fn needed(&self) -> u64 {
        self.used + self.node.reserved_memory_mib
    }

    fn badges(&self) -> Vec<(Severity, &'static str)> {
        let mut badges = Vec::from_iter(Some(status::of_node(self.node)).filter(|it| it.0 != Severity::Good));
        let limit = self.limit.unwrap_or(u64::MAX);
        if self.used > limit {
            badges.push((Severity::Bad, "overfull"));
        } else if self.fails_n1 || self.needed() > limit {
            badges.push((Severity::Warning, "N+1 at risk"));
        }
        badges
    }

    fn render(&self, scale: u64, instances: Markup) -> Markup {
        let (reserve, limit) = (self.node.reserved_memory_mib, percent(self.limit.unwrap_or(0), scale));
        html! {
            div .bar {
                div { (link("nodes", &self.node.name)) @for (severity, text) in self.badges() { " " (badge(severity, text)) } }
                svg {
                    rect .room width=(limit) height="100%" {}
                    (instances)
                    rect .as-reserve x=(percent(self.used, scale)) width=(percent(reserve, scale)) height="100%" {
                        title { (size(reserve)) " for the failure of another node" }
                    }
                    @if self.limit.is_some_and(|limit| self.needed() > limit) { line .limit x1=(limit) x2=(limit) y2="100%" {} }
                }
                small { (size(self.used)) @if let Some(limit) = self.limit { " of " (size(limit)) } }
            }
        }
    }

    fn labelled(&self, scale: u64) -> Markup {
        html! {
            @for (offset, instance) in &self.instances {
                @let (severity, status) = status::of_instance(instance);
                a href={ "/console/instances/" (encoded(&instance.name)) } tabindex="-1" {
                    title { (instance.name) ": " (size(instance.memory_mib)) ", " (status) }
                    svg x=(percent(*offset, scale)) width=(percent(instance.memory_mib + self.overhead, scale)) {
                        rect class={ "as-" (severity.class()) } width="100%" height="100%" {}
                        @if instance.memory_mib >= scale / LABEL_SHARE { text x="5" y="50%" { (instance.name.split('.').next().unwrap_or_default()) } }
                    }
                }
            }
        }
    }

    /// Draws neighbouring instances of one colour as a single path, which keeps the document small.
    fn outlines(&self, scale: u64) -> Markup {
        let severity = |instance| status::of_instance(instance).0;
        html! {
            svg viewBox={ "0 0 " (scale) " 1" } preserveAspectRatio="none" {
                @for run in self.instances.chunk_by(|one, next| severity(one.1) == severity(next.1)) {
                    path class={ "as-" (severity(run[0].1).class()) } d={ @for (offset, it) in run { "M" (offset) " 0v1h" (it.memory_mib + self.overhead) "V0" } } {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::Amounts;

    use super::*;

    #[test]
    fn instances_and_the_reserve_are_drawn_to_scale() {
        let commit_limit = Some(Amounts { memory_mib: 800, ..Default::default() });
        let committed = Some(Amounts { memory_mib: 500, ..Default::default() });
        let node = |reserved_memory_mib| NodeInfo {
            committed,
            commit_limit,
            reserved_memory_mib,
            ..Default::default()
        };
        let instances = [(90, false), (390, false), (999, true)].map(|(memory_mib, admin_offline)| {
            InstanceInfo { memory_mib, admin_offline, ..Default::default() }
        });
        assert!(!render(&[node(300)], &instances, &[]).0.contains("at risk"));
        let html = render(&[node(500)], &instances, &[]).0;
        for part in [
            r#"x="0.00%" width="40.00%""#,
            r#"x="40.00%" width="10.00%""#,
            r#"x="50.00%" width="50.00%""#,
            r#"x1="80.00%""#,
            "N+1 at risk",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
        let large = render(&vec![node(0); DETAILED_NODES_MAX + 1], &instances, &[]).0;
        assert!(large.contains("M0 0v1h400V0M400 0v1h100V0"), "{large}");
    }
}
