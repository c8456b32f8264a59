//! The instance list, with its filters and the actions on a row or a selection.

use std::time::Instant;

use maud::{Html, html};
use muster_client::{fields, words::text::size};
use muster_core::status::InstanceStatus;
use muster_host::lock;
use muster_proto::{
    transport::Role,
    v1::{AgentReport, InstanceInfo},
};

use super::{instance, usage};
use crate::{
    answer::Refusal,
    console::{
        actions::{creation::CREATE, instances::FOR_SELECTIONS},
        data::history::Metric,
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, link, name,
            status::{instance_badge, of_instance},
            tags, title,
        },
    },
};

/// Guests without a configured address whose agents are asked for one.
const AGENTS_MAX: usize = 1000;
/// Addresses and tags in one row; the instance's page has all.
const ITEMS_MAX: usize = 3;

const STATUSES: [(&str, &str); 4] =
    [("", "Any status"), ("running", "Running"), ("stopped", "Stopped"), ("problem", "With a problem")];

struct Row<'a> {
    instance: &'a InstanceInfo,
    agent: Option<&'a AgentReport>,
    load: Option<u64>,
    is_selectable: bool,
}

impl<'a> Row<'a> {
    /// Lists the configured addresses, and those that the agent reports, except link-local ones.
    fn addresses(&self) -> impl Iterator<Item = &'a str> {
        let reported = self.agent.into_iter().flat_map(|it| &it.interfaces).flat_map(|it| &it.addresses);
        let reported = reported.filter_map(|it| it.split('/').next()).filter(|ip| !ip.starts_with("fe80:"));
        self.instance.nics.iter().filter_map(|nic| nic.ip.as_deref()).chain(reported)
    }

    fn disk_mib(&self) -> u64 {
        self.instance.disks.iter().map(|disk| disk.size_mib).sum()
    }

    fn name_cell(&self) -> Html {
        let name = &self.instance.name;
        html! {
            div .switch {
                @if self.is_selectable { input type="checkbox" form="selection" name="instance" value=(name) aria-label={ "Select " (name) } autocomplete="off"; }
                (link("instances", name))
            }
        }
    }

    fn tags_cell(&self) -> Html {
        let (shown, others) = self.instance.tags.split_at(self.instance.tags.len().min(ITEMS_MAX));
        html! { (tags(shown).unwrap_or_default()) @if !others.is_empty() { small title=(others.join(" ")) { "+" (others.len()) } } }
    }

    fn search_text(&self) -> String {
        let InstanceInfo { name, status, primary, secondaries, os, tags, .. } = self.instance;
        let words =
            [name, status, primary, os].into_iter().chain(secondaries).chain(tags).map(String::as_str);
        Vec::from_iter(words.chain(self.addresses()).chain([of_instance(self.instance).1])).join(" ")
    }

    fn project_column() -> Column<Self> {
        Column::new(
            "project",
            "Project",
            |it| link("projects", &it.instance.project),
            |it| Order::text(&it.instance.project),
        )
    }

    fn columns() -> [Column<Self>; 9] {
        [
            Column::new("name", "Instance", Self::name_cell, |it| Order::text(&it.instance.name)),
            Column::new(
                "status",
                "Status",
                |it| instance_badge(it.instance),
                |it| Order::text(&it.instance.status),
            ),
            Column::new(
                "node",
                "Node",
                |it| link("nodes", &it.instance.primary),
                |it| Order::text(&it.instance.primary),
            ),
            Column::new(
                "ip",
                "Addresses",
                |it| html! { @for ip in it.addresses().take(ITEMS_MAX) { div { (name(ip)) } " " } },
                |it| Order::address(it.addresses().next()),
            ),
            Column::new(
                "cpu",
                "CPU",
                |it| name(it.load.map(usage::load).unwrap_or_default()),
                |it| Order::number(it.load.unwrap_or(0)),
            ),
            Column::new(
                "memory",
                "Memory",
                |it| name(size(it.instance.memory_mib)),
                |it| Order::number(it.instance.memory_mib),
            ),
            Column::new(
                "disk",
                "Disk",
                |it| html! { @if it.disk_mib() > 0 { (size(it.disk_mib())) } },
                |it| Order::number(it.disk_mib()),
            ),
            Column::new(
                "uptime",
                "Uptime",
                |it| name(usage::uptime(it.instance).unwrap_or_default()),
                |it| Order::number(fields::stats(it.instance).map_or(0, |stats| stats.uptime_ms)),
            ),
            Column::new("tags", "Tags", Self::tags_cell, |it| Order::text(it.instance.tags.join(" "))),
        ]
    }
}

fn passes(visit: &PageRequest, instance: &InstanceInfo) -> bool {
    let (node, tag) = (visit.value("node"), visit.value("tag"));
    let has_status = match visit.value("status") {
        "running" => instance.status == InstanceStatus::Running.as_str(),
        "stopped" => of_instance(instance).0 == Severity::Off,
        "problem" => matches!(of_instance(instance).0, Severity::Bad | Severity::Warning),
        other => other.is_empty(),
    };
    let is_on_node =
        instance.primary.strip_prefix(node).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    has_status
        && ["", &instance.project].contains(&visit.value("project"))
        && (node.is_empty() || is_on_node)
        && (tag.is_empty() || instance.tags.iter().any(|it| it == tag))
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let instances = visit.data.instances().await?;
    let needs_agent =
        |it: &InstanceInfo| instance::has_real_guest(visit, it) && it.nics.iter().all(|nic| nic.ip.is_none());
    let asked =
        instances.iter().filter(|it| needs_agent(it)).take(AGENTS_MAX).map(|it| it.name.clone()).collect();
    let agents = visit.data.agents("", asked).await;
    let rows = {
        let (history, now) = (lock(&visit.data.shared.history), Instant::now());
        Vec::from_iter(instances.iter().map(|instance| Row {
            instance,
            agent: agents.get(&instance.name).filter(|_| needs_agent(instance)),
            load: history.latest(now, instance, Metric::Cpu),
            is_selectable: visit.roles().within(&instance.project) >= Role::Operator,
        }))
    };
    let has_projects = instances.iter().any(|it| !matches!(it.project.as_str(), "" | "default"));
    let mut columns = Vec::from(Row::columns());
    if has_projects {
        columns.insert(2, Row::project_column());
    }
    let list = List { what: "instance", columns: &columns, found_by: Row::search_text };
    let menu = |row: &Row<'_>| {
        html! {
            @if row.is_selectable {
                details .menu { summary aria-label={ "Actions on " (row.instance.name) } { "⋯" } div { (instance::buttons(visit, row.instance, &[])) } }
            }
        }
    };
    let parts = vec![
        (
            "search",
            html! { (title("Instances", CREATE.button(visit, ""))) (list.search(visit, filters(visit))) },
        ),
        ("toolbar", html! { @if visit.may_change() && !rows.is_empty() { (selection_form(visit)) } }),
        ("rows", list.rows(visit, &rows, |row| passes(visit, row.instance), menu)),
    ];
    Ok(Page::live("Instances", Tab::INSTANCES, parts))
}

fn filters(visit: &PageRequest) -> Html {
    html! {
        select name="status" aria-label="Status" {
            @for (value, label) in STATUSES { option value=(value) selected[visit.value("status") == value] { (label) } }
        }
        @for (name, label) in [("project", "Project"), ("node", "Node"), ("tag", "Tag")] {
            input name=(name) value=(visit.value(name)) placeholder=(label) aria-label=(label) size="9" autocapitalize="off";
        }
    }
}

fn selection_form(visit: &PageRequest) -> Html {
    html! {
        form #selection .actions method="get" {
            label .switch { input #select-all type="checkbox" hidden; span #selected { "Selection" } }
            @for action in FOR_SELECTIONS.iter().filter(|action| action.is_permitted(visit)) {
                button formaction=(action.selection_address()) { (action.title) }
            }
        }
    }
}
