//! The node list and the page of a single node.

use maud::{Markup, html};
use muster_client::words::text::{counted, size, visible_line};
use muster_proto::v1::{NodeInfo, NodeState};

use super::{
    actions, instances,
    list::{Column, List, Order},
    page::{Page, Severity, Tab, badge, facts, link, links, text, usage},
    request::PageRequest,
};
use crate::answer::Refusal;

const COLUMNS: &[Column<NodeInfo>] = &[
    Column {
        name: "name",
        title: "Node",
        cell: |node| link("nodes", &node.name),
        order: |node| Order::text(&node.name),
    },
    Column { name: "status", title: "Status", cell: state, order: |node| Order::text(words(node).1) },
    Column {
        name: "memory",
        title: "Memory",
        cell: |node| node.state.as_ref().map(memory).unwrap_or_default(),
        order: |node| Order::number(node.state.as_ref().map_or(0, |state| state.memory_free_mib)),
    },
    Column {
        name: "disk",
        title: "Disk",
        cell: |node| node.state.as_ref().map(disk).unwrap_or_default(),
        order: |node| Order::number(node.state.as_ref().map_or(0, |state| state.disk_free_mib)),
    },
    Column {
        name: "instances",
        title: "Instances",
        cell: |node| html! { (node.primary_instances.len()) },
        order: |node| Order::number(u64::try_from(node.primary_instances.len()).unwrap_or(u64::MAX)),
    },
    Column {
        name: "group",
        title: "Group",
        cell: |node| html! { (node.group) },
        order: |node| Order::text(&node.group),
    },
];

const LIST: List<'static, NodeInfo> = List {
    path: "/console/nodes",
    what: "nodes",
    columns: COLUMNS,
    found_by: |node| {
        let master = if node.master { "master" } else { "" };
        format!(
            "{} {} {master} {} {} {}",
            node.name,
            words(node).1,
            node.primary_ip,
            node.group,
            node.tags.join(" ")
        )
    },
};

fn memory(state: &NodeState) -> Markup {
    usage(state.memory_total_mib.saturating_sub(state.memory_free_mib), state.memory_total_mib)
}

fn disk(state: &NodeState) -> Markup {
    usage(state.disk_total_mib.saturating_sub(state.disk_free_mib), state.disk_total_mib)
}

pub(crate) fn words(node: &NodeInfo) -> (Severity, &'static str) {
    match node {
        NodeInfo { mode, .. } if mode == "lost" => (Severity::Bad, "lost"),
        NodeInfo { mode, .. } if mode == "maintenance" => (Severity::Off, "in maintenance"),
        NodeInfo { offline: true, .. } => (Severity::Off, "offline"),
        NodeInfo { incompatible: true, .. } => (Severity::Bad, "incompatible release"),
        NodeInfo { not_reached: Some(_), .. } => (Severity::Bad, "unreachable"),
        NodeInfo { drained: true, .. } => (Severity::Warning, "drained"),
        NodeInfo { state: None, .. } => (Severity::Warning, "no response yet"),
        NodeInfo { master: true, .. } => (Severity::Good, "up, master"),
        NodeInfo { .. } => (Severity::Good, "up"),
    }
}

fn state(node: &NodeInfo) -> Markup {
    let (mood, text) = words(node);
    badge(mood, text)
}

pub(crate) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let nodes = visit.nodes(&[]).await?;
    let head = html! { div .title { h1 { "Nodes" } } (LIST.search(visit)) };
    Ok(Page::live("Nodes", Tab::Nodes, vec![("search", head), ("rows", LIST.rows(visit, nodes))]))
}

async fn find(visit: &PageRequest, name: &str) -> Result<NodeInfo, Refusal> {
    visit.nodes(&[name]).await?.into_iter().next().ok_or_else(Refusal::not_found)
}

/// What an operation on the node touches.
pub(super) async fn object(visit: &PageRequest, name: &str) -> Result<actions::Object, Refusal> {
    let node = find(visit, name).await?;
    Ok(actions::Object { contents: contents(visit, &node).await?, is_offline: node.offline })
}

pub(crate) async fn page(visit: &PageRequest, name: &str) -> Result<Page, Refusal> {
    let node = find(visit, name).await?;
    let instances = contents(visit, &node).await?;
    let parts = vec![("state", head(visit, &node)), ("facts", about(&node)), ("instances", instances)];
    Ok(Page::live(node.name.clone(), Tab::Nodes, parts))
}

fn head(visit: &PageRequest, node: &NodeInfo) -> Markup {
    // What would be refused is not offered.
    let mut offered = Vec::new();
    if !node.offline && node.mode != "maintenance" {
        offered.push(if node.drained { "undrain" } else { "drain" });
    }
    if !node.primary_instances.is_empty() || !node.secondary_instances.is_empty() {
        offered.push("evacuate");
    }
    if !node.master {
        offered.push(if node.offline { "online" } else { "offline" });
    }
    html! {
        div .title { h1 { (node.name) } (state(node)) }
        @if let Some(why) = &node.not_reached { p .error { (visible_line(why)) } }
        @if let Some(job) = node.blocked_by {
            p .error { "Locked by a killed job until the node confirms that the job has stopped: " (link("jobs", &job.to_string())) }
        }
        @if visit.may_change() { p .actions { (actions::buttons("nodes", &node.name, &offered)) } }
    }
}

fn about(node: &NodeInfo) -> Markup {
    let said = node.state.as_ref();
    let secondary = Some(&node.secondary_ip).filter(|ip| **ip != node.primary_ip);
    facts(vec![
        ("Memory", said.map(memory)),
        ("Disk", said.map(disk)),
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

/// Its instances, and those whose copies it has.
async fn contents(visit: &PageRequest, node: &NodeInfo) -> Result<Markup, Refusal> {
    let names: Vec<&str> = node.primary_instances.iter().map(String::as_str).collect();
    let own = match names.as_slice() {
        [] => Vec::new(),
        names => match visit.instances(names).await {
            Ok(own) => own,
            // One of them is gone, or has another name.
            Err(_) => {
                let all = visit.instances(&[]).await?.into_iter();
                all.filter(|instance| instance.primary == node.name).collect()
            }
        },
    };
    let running = node.state.iter().flat_map(|state| &state.guests).map(|guest| guest.memory_mib).sum();
    Ok(html! {
        @if !own.is_empty() {
            h2 { "Instances" }
            table .list {
                thead { tr { @for title in ["Instance", "Status", "Memory", "Secondary node"] { th scope="col" { (title) } } } }
                tbody { @for instance in &own { tr {
                    td data-title="Instance" { (link("instances", &instance.name)) }
                    td data-title="Status" { (instances::state(instance)) }
                    td data-title="Memory" { (size(instance.memory_mib)) }
                    td data-title="Secondary node" { @if let Some(nodes) = links("nodes", &instance.secondaries) { (nodes) } }
                } } }
            }
            p .more { (counted(own.len(), "instance")) ", " (size(running)) " of memory in use" }
        }
        @if let Some(names) = links("instances", &node.secondary_instances) {
            h2 { "Secondary instances" }
            p { (names) }
        }
    })
}
