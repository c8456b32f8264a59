//! The targets of notifications, with the state of their deliveries.

use maud::{Html, html};
use muster_client::words::text::counted;
use muster_proto::v1::TargetInfo;

use crate::{
    answer::Refusal,
    console::{
        actions::targets::{KINDS, PATH},
        request::{PageRequest, address},
        ui::{Page, Severity, Tab, badge, message, moment, name, table},
    },
};

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let targets = visit.data.targets().await?;
    let content = html! {
        h1 { "Notifications" }
        p .actions { @for kind in KINDS { a .button href=(address(PATH, &[("kind", kind)])) { "Add " (kind) " target" } } }
        (table(["Target", "State", "Kind", "Settings", "Last delivery (UTC)", ""], targets.iter().map(row)))
        p .more {
            @if targets.is_empty() { "No targets, so no mail or webhook reports a problem. " }
            @else { "The states cover the time since this master started. " }
            "Further settings are in " code { "gnt-cluster notify" } "."
        }
    };
    Ok(Page::live("Notifications", Tab::PROBLEMS, vec![("targets", content)]))
}

fn row(target: &TargetInfo) -> [Html; 6] {
    let state = match (target.failures, target.delivered_ms) {
        (0, _) if !target.error.is_empty() => badge(Severity::Bad, "refused a message"),
        (0, None) => badge(Severity::Off, "nothing sent yet"),
        (0, Some(_)) => badge(Severity::Good, "working"),
        (failures, _) => badge(Severity::Bad, &counted(failures, "failed attempt")),
    };
    let mut settings = Vec::from_iter(target.settings.iter().map(|(key, value)| format!("{key}={value}")));
    settings.sort();
    [
        name(&target.name),
        html! { (state) (message(&target.error)) },
        name(&target.kind),
        message(&settings.join(", ")),
        target.delivered_ms.map(moment).unwrap_or_default(),
        html! {
            form method="post" action="/console/test-target" {
                input type="hidden" name="name" value=(target.name);
                input name="reason" aria-label="Reason" placeholder="Reason" size="12" maxlength="1024"; " "
                button { "Test" } " "
                a .button href=(address(PATH, &[("kind", &target.kind), ("name", &target.name), ("exists", "yes")])) { "Edit" } " "
                button .danger formaction="/console/remove-target" { "Remove" }
            }
        },
    ]
}
