//! The node list and the page of a single node.

use maud::{Html, html};
use muster_client::{
    fields::{self, disk_space, node_report},
    words::text::{size, visible_line},
};
use muster_proto::v1::{DiskSpace, InstanceInfo, NodeInfo, NodeState};

use super::usage::{cpu_wait, load, render_node};
use crate::{
    answer::Refusal,
    console::{
        actions::nodes::offered,
        request::{PageRequest, address},
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, capitalized, facts, link, links, name, section,
            status::{instance_badge, node_badge, of_node},
            table, text, title, usage,
        },
    },
};

pub(super) const NAME: Column<NodeInfo> =
    Column::new("name", "Node", |it| link("nodes", &it.name), |it| Order::text(&it.name));
pub(super) const STATUS: Column<NodeInfo> =
    Column::new("status", "Status", badges, |it| Order::text(status_text(it)));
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
        Column::new("cpu", "CPU", cpu_use, |it| Order::number(it.load.map_or(0, |load| load.cpu_permille()))),
        Column::new("load", "Load", load_average, |it| {
            Order::number(it.load.map_or(0, |load| load.load_average_milli()))
        }),
        Column::new("vcpus", "vCPUs", vcpus, |it| {
            Order::number(it.committed.map_or(0, |amounts| amounts.vcpus))
        }),
        Column::new(
            "memory",
            "Memory",
            |it| node_report(it).map(memory).unwrap_or_default(),
            |it| Order::number(node_report(it).map_or(0, |state| state.memory_free_mib)),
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
        [&node.name, &status_text(node), master, &node.primary_ip, &node.group, &node.tags.join(" ")]
            .join(" ")
    },
};

fn status_text(node: &NodeInfo) -> String {
    format!("{}{}", of_node(node).1, if node.starvation.is_empty() { "" } else { ", overloaded" })
}

fn badges(node: &NodeInfo) -> Html {
    if node.starvation.is_empty() { node_badge(node) } else { badge(Severity::Warning, &status_text(node)) }
}

fn or_unknown(value: Option<String>) -> String {
    value.unwrap_or_else(|| "unknown".to_owned())
}

fn cpu_use(node: &NodeInfo) -> Html {
    name(or_unknown(node.load.and_then(|it| Some(load(it.cpu_permille?.into())))))
}

fn load_average(node: &NodeInfo) -> Html {
    name(or_unknown(fields::load_average(node).map(|average| format!("{average:.1}"))))
}

fn pressures(node: &NodeInfo) -> Option<Html> {
    let measured = node.load?;
    let parts = fields::PRESSURES.map(|(_, resource, of)| {
        format!("{resource} {}", or_unknown(of(measured).map(|it| load(it.permille.into()))))
    });
    text(parts.join(", "))
}

/// Renders the assigned vCPUs, and their limit if it is known.
fn vcpus(node: &NodeInfo) -> Html {
    let limit = node.commit_limit.map(|limit| format!(" of {}", limit.vcpus)).unwrap_or_default();
    node.committed.map(|it| name(format!("{}{limit}", it.vcpus))).unwrap_or_default()
}

fn instance_table(instances: &[InstanceInfo]) -> Html {
    let row = |it: &InstanceInfo| {
        [
            link("instances", &it.name),
            instance_badge(it),
            html! { (it.vcpus) },
            name(fields::cpu_use(it).map(|used| load(used.into())).unwrap_or_default()),
            cpu_wait(it).unwrap_or_default(),
            name(size(it.memory_mib)),
            links("nodes", &it.secondaries).unwrap_or_default(),
        ]
    };
    let titles = ["Instance", "Status", "vCPUs", "CPU use", "CPU wait", "Memory", "Secondary node"];
    table(titles, instances.iter().map(row))
}

fn memory(state: &NodeState) -> Html {
    usage(state.memory_total_mib.saturating_sub(state.memory_free_mib), state.memory_total_mib)
}

fn disk(space: DiskSpace) -> Html {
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
        ("usage", render_node(visit, &node)),
        ("instances", section("Instances", in_list, instance_table(&own))),
        ("replicas", section("Secondary instances", html! {}, replicas)),
    ];
    Ok(Page::live(node.name, Tab::NODES, parts))
}

pub(super) fn buttons(visit: &PageRequest, node: &NodeInfo) -> Html {
    html! { @for action in offered(node) { (action.button(visit, &node.name)) } }
}

fn head(visit: &PageRequest, node: &NodeInfo) -> Html {
    html! {
        (title(&node.name, badges(node)))
        @for finding in &node.starvation { p .error { (capitalized(finding)) "." } }
        @if let Some(why) = &node.not_reached { p .error { (visible_line(why)) } }
        @if let Some(job) = node.blocked_by {
            p .error { "Locked by a killed job until the node confirms that the job has stopped: " (link("jobs", &job.to_string())) }
        }
        p .actions { (buttons(visit, node)) }
    }
}

fn about(node: &NodeInfo) -> Html {
    let said = node.state.as_ref();
    let secondary = Some(&node.secondary_ip).filter(|ip| **ip != node.primary_ip);
    facts(vec![
        ("Memory", node_report(node).map(memory)),
        ("Disk", disk_space(node).map(disk)),
        ("Assigned memory", node.committed.and_then(|it| text(size(it.memory_mib)))),
        ("N+1 reserve", text(size(node.reserved_memory_mib))),
        ("CPUs", said.and_then(|state| text(state.cpus.to_string()))),
        ("Assigned vCPUs", node.committed.map(|_| vcpus(node))),
        ("CPU use", Some(cpu_use(node))),
        ("Load average", Some(load_average(node))),
        ("Pressure", pressures(node)),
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
