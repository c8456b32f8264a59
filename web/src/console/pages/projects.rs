//! The project list and the page of a single project, with the use of their quotas.

use maud::{Html, html};
use muster_client::words::text::{size, visible_line};
use muster_proto::v1::{ProjectAmounts, ProjectInfo};

use super::access;
use crate::{
    answer::Refusal,
    console::{
        actions::{
            access::ADD_GRANT,
            creation::CREATE,
            projects::{ADD, MODIFY, REMOVE, allowed_text},
        },
        request::{PageRequest, address},
        ui::{Column, List, Order, Page, Tab, facts, link, message, section, text, title},
    },
};

/// A resource that a quota limits.
struct Resource {
    title: &'static str,
    amount: fn(ProjectAmounts) -> Option<u64>,
    format: fn(u64) -> String,
}

const INSTANCES: Resource =
    Resource { title: "Instances", amount: |it| it.instances, format: |it| it.to_string() };
const VCPUS: Resource = Resource { title: "vCPUs", amount: |it| it.vcpus, ..INSTANCES };
const MEMORY: Resource = Resource { title: "Memory", amount: |it| it.memory_mib, format: size };
const DISK: Resource = Resource { title: "Disk", amount: |it| it.disk_mib, format: size };

const IMAGES: Resource = Resource { title: "Own images", amount: |it| it.image_mib, format: size };
const BACKUPS: Resource = Resource { title: "Unscheduled backups", amount: |it| it.backup_mib, format: size };

impl Resource {
    fn used(&self, project: &ProjectInfo) -> u64 {
        project.used.and_then(self.amount).unwrap_or(0)
    }

    fn render(&self, project: &ProjectInfo) -> Html {
        let used = self.used(project);
        html! {
            span .usage {
                @if let Some(limit) = project.quota.and_then(self.amount) {
                    meter max=(limit.max(1)) high=(limit / 5 * 4 + limit % 5 * 4 / 5) optimum="0" value=(used) {}
                    span { ((self.format)(used)) " of " ((self.format)(limit)) }
                } @else {
                    ((self.format)(used)) " " small { "no quota" }
                }
            }
        }
    }
}

const LIST: List<'static, ProjectInfo> = List {
    what: "project",
    columns: &[
        Column::new("name", "Project", |it| link("projects", &it.name), |it| Order::text(&it.name)),
        Column::new(
            "description",
            "Description",
            |it| message(&it.description),
            |it| Order::text(&it.description),
        ),
        Column::new(
            "instances",
            INSTANCES.title,
            |it| INSTANCES.render(it),
            |it| Order::number(INSTANCES.used(it)),
        ),
        Column::new("vcpus", VCPUS.title, |it| VCPUS.render(it), |it| Order::number(VCPUS.used(it))),
        Column::new("memory", MEMORY.title, |it| MEMORY.render(it), |it| Order::number(MEMORY.used(it))),
        Column::new("disk", DISK.title, |it| DISK.render(it), |it| Order::number(DISK.used(it))),
    ],
    found_by: |it| format!("{} {}", it.name, it.description),
};

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let rows = LIST.render(visit, &visit.data.projects().await?, |_| html! {});
    let head = title("Projects", ADD.button(visit, ""));
    Ok(Page::live(
        "Projects",
        Tab::PROJECTS,
        vec![("title", head), ("rows", rows), ("note", ADD.admin_note(visit))],
    ))
}

fn quota(project: &ProjectInfo) -> Html {
    html! {
        @if !project.description.is_empty() { p .more { (visible_line(&project.description)) } }
        @let stored = [IMAGES, BACKUPS].into_iter().filter(|it| it.used(project) > 0 || project.quota.and_then(it.amount).is_some());
        div .tiles { @for resource in [INSTANCES, VCPUS, MEMORY, DISK].into_iter().chain(stored) { div { (resource.title) (resource.render(project)) } } }
    }
}

fn instance_links(visit: &PageRequest, project: &str) -> Html {
    let which = &[("project", project)];
    html! {
        (CREATE.button_with(&visit.within(project), "", CREATE.title, which))
        a href=(address(Tab::INSTANCES.path, which)) { "Show instances" }
    }
}

/// Renders a project as a section of the overview.
pub(super) fn summary(visit: &PageRequest, project: &ProjectInfo) -> Html {
    html! {
        div .heading { h2 { "Project " (link("projects", &project.name)) } (instance_links(visit, &project.name)) }
        (quota(project))
    }
}

pub(super) async fn page(visit: &PageRequest, wanted: &str) -> Result<Page, Refusal> {
    let project = visit.data.project(wanted).await?;
    let name = project.name.as_str();
    let is_removable = name != "default" && INSTANCES.used(&project) == 0;
    let head = html! {
        h1 { "Project " (name) }
        p .actions { (MODIFY.button(visit, name)) @if is_removable { (REMOVE.button(visit, name)) } (instance_links(visit, name)) }
    };
    let allowed = [
        ("Networks", &project.networks),
        ("Storage pools", &project.pools),
        ("Images", &project.images),
        ("Node groups", &project.node_groups),
        ("Remotes", &project.remotes),
        ("Drills and own images", &project.abilities),
    ];
    let allowed = facts(allowed.map(|(label, names)| (label, text(allowed_text(names.as_ref())))).into());
    let mut parts =
        vec![("state", head), ("quota", quota(&project)), ("facts", section("May use", html! {}, allowed))];
    if visit.role.is_admin() || visit.roles().administered.contains(&project.name) {
        let grants = visit.data.access().await?.grants;
        let rows = access::grants(visit, grants.iter().filter(|grant| grant.project() == name));
        let add = ADD_GRANT.button_with(visit, "", ADD_GRANT.title, &[("project", name)]);
        parts.push(("grants", section("Grants", add, rows)));
    }
    Ok(Page::live(name, Tab::PROJECTS, parts))
}
