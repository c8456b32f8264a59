//! The node list and the page of a single node.

use maud::{Markup, html};
use muster_client::{
    fields::disk_space,
    words::text::{size, visible_line},
};
use muster_proto::v1::{DiskSpace, NodeInfo, NodeState};

use crate::{
    answer::Refusal,
    console::{
        actions::nodes::offered,
        request::{PageRequest, address},
        ui::{
            Column, List, Order, Page, Tab, facts, link, links, name, section,
            status::{instance_table, node_badge, of_node},
            text, title, usage,
        },
    },
};

pub(super) const NAME: Column<NodeInfo> =
    Column::new("name", "Node", |it| link("nodes", &it.name), |it| Order::text(&it.name));
pub(super) const STATUS: Column<NodeInfo> =
    Column::new("status", "Status", node_badge, |it| Order::text(of_node(it).1));
pub(super) const INSTANCES: Column<NodeInfo> = Column::new(
    "instances",
    "Instances",
    |it| html! { (it.primary_instances.len()) },
    |it| Order::number(it.primary_instances.len()),
);

pub(super) const LIST: List<'static, NodeInfo> = List {
    what: "node",
    columns: &[
        NAME,
        STATUS,
        Column::new(
            "memory",
            "Memory",
            |it| it.state.as_ref().map(memory).unwrap_or_default(),
            |it| Order::number(it.state.as_ref().map_or(0, |state| state.memory_free_mib)),
        ),
        Column::new(
            "disk",
            "Disk",
            |it| disk_space(it).map(disk).unwrap_or_default(),
            |it| Order::number(disk_space(it).map_or(0, |space| space.free_mib)),
        ),
        INSTANCES,
        Column::new("group", "Group", |it| name(&it.group), |it| Order::text(&it.group)),
    ],
    found_by: |node| {
        let master = if node.master { "master" } else { "" };
        [&node.name, of_node(node).1, master, &node.primary_ip, &node.group, &node.tags.join(" ")].join(" ")
    },
};

fn memory(state: &NodeState) -> Markup {
    usage(state.memory_total_mib.saturating_sub(state.memory_free_mib), state.memory_total_mib)
}

fn disk(space: DiskSpace) -> Markup {
    usage(space.total_mib.saturating_sub(space.free_mib), space.total_mib)
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let rows = LIST.render(visit, &visit.data.nodes().await?, |_| html! {});
    Ok(Page::live("Nodes", Tab::NODES, vec![("title", title("Nodes", html! {})), ("rows", rows)]))
}

pub(super) async fn page(visit: &PageRequest, name: &str) -> Result<Page, Refusal> {
    let node = visit.data.node(name).await?;
    let own = visit.data.instances_named(&node.primary_instances).await?;
    let in_list = html! { a href=(address(Tab::INSTANCES.path, &[("node", &node.name)])) { "Show in the instance list" } };
    let replicas = links("instances", &node.secondary_instances).unwrap_or_default();
    let parts = vec![
        ("state", head(visit, &node)),
        ("facts", about(&node)),
        ("instances", section("Instances", in_list, instance_table(&own))),
        ("replicas", section("Secondary instances", html! {}, replicas)),
    ];
    Ok(Page::live(node.name, Tab::NODES, parts))
}

pub(super) fn buttons(visit: &PageRequest, node: &NodeInfo) -> Markup {
    html! { @for action in offered(node) { (action.button(visit, &node.name)) } }
}

fn head(visit: &PageRequest, node: &NodeInfo) -> Markup {
    html! {
        (title(&node.name, node_badge(node)))
        @if let Some(why) = &node.not_reached { p .error { (visible_line(why)) } }
        @if let Some(job) = node.blocked_by {
            p .error { "Locked by a killed job until the node confirms that the job has stopped: " (link("jobs", &job.to_string())) }
        }
        p .actions { (buttons(visit, node)) }
    }
}

fn about(node: &NodeInfo) -> Markup {
    let said = node.state.as_ref();
    let secondary = Some(&node.secondary_ip).filter(|ip| **ip != node.primary_ip);
    facts(vec![
        ("Memory", said.map(memory)),
        ("Disk", disk_space(node).map(disk)),
        ("Assigned memory", node.committed.and_then(|it| text(size(it.memory_mib)))),
        ("N+1 reserve", text(size(node.reserved_memory_mib))),
        ("CPUs", said.and_then(|state| text(state.cpus.to_string()))),
        ("IP address", text(&node.primary_ip)),
        ("Replication address", secondary.and_then(text)),
        ("Group", text(&node.group)),
        ("Master candidate", node.master_candidate.then(|| html! { "yes" })),
        ("Tags", text(node.tags.join(", "))),
        (
            "Certificate",
            said.and_then(|state| text(format!("valid for {} more days", state.certificate_days))),
        ),
        ("Version", said.and_then(|state| text(&state.version))),
    ])
}
