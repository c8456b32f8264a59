//! The list of security groups with the test of a connection, and the page of a single group.

use maud::{Html, html};
use muster_client::words::firewall::{headline, reasons};
use muster_proto::v1::{ExplainConnectionRequest, SecurityGroupInfo, SecurityGroupMember};

use crate::{
    answer::Refusal,
    console::{
        actions::firewall::{ADD, ADD_RULES, REMOVE, REMOVE_RULE},
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, error, facts, link, links, message, name,
            section, table, text, title,
        },
    },
};

const LIST: List<'static, SecurityGroupInfo> = List {
    what: "security group",
    columns: &[
        Column::new("name", "Security group", |it| link("firewall", &it.name), |it| Order::text(&it.name)),
        Column::new("project", "Project", |it| name(it.project()), |it| Order::text(it.project())),
        Column::new("rules", "Rules", |it| html! { (it.rules.len()) }, |it| Order::number(it.rules.len())),
        Column::new(
            "networks",
            "Networks",
            |it| links("networks", &it.networks).unwrap_or_default(),
            |it| Order::number(it.networks.len()),
        ),
        Column::new(
            "members",
            "Members",
            |it| html! { (it.members.len()) },
            |it| Order::number(it.members.len()),
        ),
    ],
    found_by: |it| it.rules.iter().fold(it.name.clone(), |all, rule| format!("{all} {}", rule.text)),
};

const MEMBERS: List<'static, SecurityGroupMember> = List {
    what: "member",
    columns: &[
        Column::new("name", "Instance", |it| link("instances", &it.instance), |it| Order::text(&it.instance)),
        Column::new("nic", "NIC", |it| html! { (it.nic) }, |it| Order::number(it.nic)),
        Column::new(
            "addresses",
            "Addresses",
            |it| message(&it.addresses.join(", ")),
            |it| Order::address(it.addresses.first().map(String::as_str)),
        ),
    ],
    found_by: |it| format!("{} {}", it.instance, it.addresses.join(" ")),
};

/// The fields of the test, with their labels and examples.
const TEST: [[&str; 3]; 3] =
    [["from", "From", "web1"], ["to", "To", "192.0.2.7"], ["service", "Service", "tcp/5432"]];

async fn verdict(visit: &PageRequest) -> Html {
    let [Some(source), Some(destination), Some(service)] = TEST.map(|[field, ..]| visit.text(field)) else {
        return html! {};
    };
    match visit.data.explain_connection(ExplainConnectionRequest { source, destination, service }).await {
        Ok(verdict) => html! {
            p { (if verdict.passes { badge(Severity::Good, "passes") } else { badge(Severity::Warning, "dropped") }) " " (headline(&verdict)) }
            ul { @for line in reasons(&verdict).iter().chain(&verdict.warnings) { li { (line) } } }
        },
        Err(status) => error(status.message()),
    }
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let rows = LIST.render(visit, &visit.data.security_groups(None).await?.groups, |_| html! {});
    let test = html! {
        form .search method="get" action=(Tab::FIREWALL.path) {
            @for [field, label, example] in TEST {
                label { (label) " " input name=(field) value=(visit.value(field)) placeholder=(example) required; }
            }
            button { "Explain" }
        }
    };
    let parts = vec![
        ("title", title("Firewall", ADD.button(visit, ""))),
        ("rows", rows),
        ("test", section("Does a connection pass?", html! {}, test)),
        ("verdict", verdict(visit).await),
    ];
    Ok(Page::live("Firewall", Tab::FIREWALL, parts))
}

pub(super) async fn page(visit: &PageRequest, wanted: &str) -> Result<Page, Refusal> {
    let (group, warnings) = visit.data.security_group(wanted).await?;
    // Its buttons need a role with its owner.
    let owner = &group.project.as_ref().map_or_else(|| visit.on_cluster(), |project| visit.within(project));
    let is_unused = group.members.is_empty() && group.networks.is_empty();
    let head = html! { h1 { (group.name) } p .actions { @if is_unused { (REMOVE.button(owner, wanted)) } } };
    let about = facts(vec![
        ("Owner", group.project.as_ref().map(|project| link("projects", project)).or(text("the cluster"))),
        ("Networks", links("networks", &group.networks)),
    ]);
    let rules = group.rules.iter().map(|rule| {
        let [packets, bytes] =
            [rule.packets, rule.bytes].map(|count| html! { @if let Some(count) = count { (count) } });
        [
            message(&rule.text),
            packets,
            bytes,
            REMOVE_RULE.button_with(owner, wanted, "Remove", &[("rules", &rule.text)]),
        ]
    });
    let rules = html! {
        (table(["Rule", "Packets", "Bytes", ""], rules))
        @for warning in &warnings { p .more { (warning) } }
    };
    let parts = vec![
        ("state", head),
        ("facts", about),
        ("rules", section("Rules", ADD_RULES.button(owner, wanted), rules)),
        ("rows", section("Members", html! {}, MEMBERS.render(visit, &group.members, |_| html! {}))),
    ];
    Ok(Page::live(group.name, Tab::FIREWALL, parts))
}
