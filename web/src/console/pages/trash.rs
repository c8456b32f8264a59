//! The list of the trash.

use maud::{Html, html};
use muster_core::{model::Part, text::size};
use muster_proto::v1::TrashEntryInfo;

use crate::{
    answer::Refusal,
    console::{
        actions::trash::{PURGE, RESTORE, REVERT},
        request::PageRequest,
        ui::{Column, List, Order, Page, Severity, Tab, badge, message, moment, name, title},
    },
};

fn expiry(entry: &TrashEntryInfo) -> Html {
    entry.expires_ms.map_or_else(|| badge(Severity::Warning, "waits for an admin"), moment)
}

const LIST: List<'static, TrashEntryInfo> = List {
    what: "item",
    columns: &[
        Column::new("created", "Since", |it| moment(it.created_ms), |it| Order::number(it.created_ms)),
        Column::new("instance", "Instance", |it| name(&it.instance), |it| Order::text(&it.instance)),
        Column::new("data", "Data", |it| message(&it.description), |it| Order::text(&it.description)),
        Column::new("project", "Project", |it| name(&it.project), |it| Order::text(&it.project)),
        Column::new("node", "Node", |it| name(&it.node), |it| Order::text(&it.node)),
        Column::new("size", "Size", |it| html! { (size(it.size_mib)) }, |it| Order::number(it.size_mib)),
        Column::new("expires", "Expires", expiry, |it| Order::number(it.expires_ms.unwrap_or(u64::MAX))),
    ],
    found_by: |it| format!("{} {} {} {} {}", it.id, it.instance, it.description, it.project, it.node),
};

fn buttons(visit: &PageRequest, entry: &TrashEntryInfo) -> Html {
    let (owner, uuid, instance) = (&visit.within(&entry.project), &entry.uuid, entry.instance.as_str());
    let has_disks = [Part::Disks, Part::Content, Part::Writes].iter().any(|part| part.as_str() == entry.kind);
    html! {
        @if entry.kind == Part::Instance.as_str() {
            (RESTORE.button_with(owner, uuid, "Restore", &[("name", instance)]))
        } @else {
            (REVERT.button_with(owner, uuid, REVERT.title, &[("instance", instance)]))
        }
        @if has_disks { " " (RESTORE.button(owner, uuid)) }
        " " (PURGE.button(owner, uuid))
    }
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let rows = LIST.render(visit, &visit.data.trash().await?, |entry| buttons(visit, entry));
    Ok(Page::live("Trash", Tab::TRASH, vec![("title", title("Trash", html! {})), ("rows", rows)]))
}
