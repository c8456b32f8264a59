//! The map of the cluster: a bar of memory for each node, with its instances and its N+1 reserve, all on one scale.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

use maud::{Html, html};
use muster_client::words::text::size;
use muster_core::verify::VerifyCode;
use muster_proto::v1::{ClusterInfo, InstanceInfo, NodeInfo, VerifyFinding};

use crate::console::{
    request::encoded,
    ui::{Severity, badge, link, status},
};

/// With more, the bars are small, and do not show single instances.
const DETAILED_NODES_MAX: u32 = 40;
const DETAILED_INSTANCES_MAX: u32 = 1500;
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

/// Whether the map of a cluster shows each instance.
pub(super) fn is_detailed(cluster: &ClusterInfo) -> bool {
    cluster.nodes <= DETAILED_NODES_MAX && cluster.instances <= DETAILED_INSTANCES_MAX
}

/// Renders the map; without `instances`, from the totals of the nodes.
pub(super) fn render(
    nodes: &[NodeInfo],
    instances: Option<&[InstanceInfo]>,
    findings: &[&VerifyFinding],
) -> Html {
    let failing: HashSet<_> = findings
        .iter()
        .filter(|it| it.code == VerifyCode::NodeNPlusOne.as_str())
        .map(|it| &it.object)
        .collect();
    let mut by_node: HashMap<&String, Vec<&InstanceInfo>> = HashMap::new();
    // As in placement, an instance that is marked offline takes no memory.
    for instance in instances.unwrap_or_default().iter().filter(|it| !it.admin_offline) {
        by_node.entry(&instance.primary).or_default().push(instance);
    }
    let bars = nodes.iter().map(|node| {
        Bar::new(node, by_node.remove(&node.name).unwrap_or_default(), failing.contains(&node.name))
    });
    let mut bars = Vec::from_iter(bars);
    let is_detailed = instances.is_some();
    let keys: &[_] = if is_detailed {
        &[("good", "running"), ("off", "stopped"), ("warning", "degraded"), ("bad", "failed")]
    } else {
        &[("good", "assigned to instances")]
    };
    // In a large map, the nodes that need a look come first.
    bars.sort_by_cached_key(|bar| {
        (&bar.node.group, (!is_detailed).then(|| (bar.badges().is_empty(), Reverse(bar.used))))
    });
    let scale = bars.iter().map(|bar| bar.needed().max(bar.limit.unwrap_or(0))).max().unwrap_or(0).max(1);
    html! {
        div .heading {
            h2 { "Memory by node" }
            @for (class, label) in keys.iter().chain(&[("reserve", "N+1 reserve")]) {
                span class={ "key as-" (class) } { (label) }
            }
        }
        div .map .compact[!is_detailed] {
            @for group in bars.chunk_by(|one, next| one.node.group == next.node.group) {
                @if group.len() < bars.len() { h3 { "Group " (group[0].node.group) } }
                @for bar in group { (bar.render(scale, if is_detailed { bar.labelled(scale) } else { bar.total(scale) })) }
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
        let used = if instances.is_empty() { extra } else { used };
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

    fn render(&self, scale: u64, instances: Html) -> Html {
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

    fn labelled(&self, scale: u64) -> Html {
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

    /// Draws all instances as one block, in the colour of the node.
    fn total(&self, scale: u64) -> Html {
        html! { rect class={ "as-" (status::of_node(self.node).0.class()) } width=(percent(self.used, scale)) height="100%" {} }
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
        assert!(!render(&[node(300)], Some(&instances), &[]).into_string().contains("at risk"));
        let html = render(&[node(500)], Some(&instances), &[]).into_string();
        for part in [
            r#"x="0.00%" width="40.00%""#,
            r#"x="40.00%" width="10.00%""#,
            r#"x="50.00%" width="50.00%""#,
            r#"x1="80.00%""#,
            "N+1 at risk",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
        let large = render(&[node(0)], None, &[]).into_string();
        assert!(large.contains(r#"width="62.50%""#), "{large}");
    }
}
