//! The findings of a verification with their remedies: grouped on the overview, and in full on their own page.

use std::collections::HashMap;

use maud::{Markup, html};
use muster_proto::v1::{InstanceInfo, VerifyFinding, VerifyResponse};

use super::{
    balance,
    remedies::{Fix, Remedy},
};
use crate::{
    answer::Refusal,
    console::{
        actions::{SELECTION_MAX, instances::FOR_SELECTIONS},
        request::{PageRequest, address},
        ui::{Column, List, Order, Page, Severity, Tab, badge, link, loaded, message, name, title},
    },
};

/// Findings of one kind on the overview.
const GROUP_ROWS_MAX: usize = 3;
pub(super) const CHECKING: &str = "Checking the cluster";

type Problem<'a> = (&'a VerifyFinding, Remedy);

fn problems<'a>(found: &'a VerifyResponse, instances: &[InstanceInfo]) -> Vec<Problem<'a>> {
    let by_name: HashMap<_, _> = instances.iter().map(|it| (&it.name, it)).collect();
    found.findings.iter().map(|it| (it, Remedy::of(it, by_name.get(&it.object).copied()))).collect()
}

fn severity(finding: &VerifyFinding) -> Markup {
    if finding.error { badge(Severity::Bad, "error") } else { badge(Severity::Warning, "warning") }
}

fn object(finding: &VerifyFinding) -> Markup {
    match finding.object_type.as_str() {
        "node" => link("nodes", &finding.object),
        "instance" => link("instances", &finding.object),
        _ => name(&finding.object),
    }
}

/// Renders one card for each kind of problem. The master sends errors first.
pub(super) fn summary(visit: &PageRequest, found: &VerifyResponse, instances: &[InstanceInfo]) -> Markup {
    let mut groups: Vec<(Remedy, Vec<&VerifyFinding>)> = Vec::new();
    for (finding, remedy) in problems(found, instances) {
        match groups.iter_mut().find(|(known, _)| known.title == remedy.title) {
            Some((_, findings)) => findings.push(finding),
            None => groups.push((remedy, vec![finding])),
        }
    }
    html! {
        @if !groups.is_empty() { h2 { "Needs attention" } }
        @for (remedy, findings) in &groups {
            article .problem {
                div .heading { (severity(findings[0])) h3 { (remedy.title) } p { (remedy.advice) } (group_button(visit, remedy, findings)) }
                ul .findings {
                    @for finding in findings.iter().take(GROUP_ROWS_MAX) { li { (object(finding)) (message(&finding.text)) (remedy.button(visit, finding)) } }
                    @if findings.len() > GROUP_ROWS_MAX {
                        li { a href=(address("/console/problems", &[("q", remedy.title)])) { "Show all " (findings.len()) } }
                    }
                }
            }
        }
        @if !found.advice.is_empty() {
            details .suggestions {
                summary { "Suggestions (" (found.advice.len()) ")" }
                ul .findings { @for advice in &found.advice { li { (message(advice)) } } }
            }
        }
    }
}

/// Renders the fix for all findings of a kind.
fn group_button(visit: &PageRequest, remedy: &Remedy, findings: &[&VerifyFinding]) -> Markup {
    match remedy.fix {
        Fix::Run(action)
            if findings.len() > 1
                && action.is_permitted(visit)
                && FOR_SELECTIONS.iter().any(|it| it.name == action.name) =>
        {
            let names = Vec::from_iter(
                findings.iter().take(SELECTION_MAX).map(|it| ("instance", it.object.as_str())),
            );
            let which = if names.len() < findings.len() {
                format!("the first {}", names.len())
            } else {
                "all".to_owned()
            };
            html! { a .button href=(address(&action.selection_address(), &names)) { (action.title) " " (which) } }
        }
        Fix::Balance => {
            html! { a .button[visit.may_change()] href=(balance::mending_address()) { "Preview moves" } }
        }
        Fix::Open(tab) => html! { a href=(tab.path) { (tab.title) } },
        Fix::Manual | Fix::Run(_) | Fix::Repair => html! {},
    }
}

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let (instances, found) = (visit.data.instances().await?, visit.data.findings().await);
    let rows = loaded(&found, CHECKING, |found| {
        let list: List<'_, Problem<'_>> = List {
            what: "problem",
            columns: &[
                Column::new("object", "Object", |(it, _)| object(it), |(it, _)| Order::text(&it.object)),
                Column::new(
                    "severity",
                    "Severity",
                    |(it, _)| severity(it),
                    |(it, _)| Order::number(it.error),
                ),
                Column::new(
                    "problem",
                    "Problem",
                    |(it, _)| message(&it.text),
                    |(it, _)| Order::text(&it.text),
                ),
                Column::new(
                    "advice",
                    "Advice",
                    |(_, it)| message(it.advice),
                    |(_, it)| Order::text(it.advice),
                ),
            ],
            found_by: |(it, remedy)| format!("{} {} {} {}", it.object, it.code, it.text, remedy.title),
        };
        let buttons = |(it, remedy): &Problem<'_>| html! { (remedy.button(visit, it)) (group_button(visit, remedy, &[it])) };
        list.render(visit, &problems(found, &instances), buttons)
    });
    Ok(Page::live("Problems", Tab::OVERVIEW, vec![("title", title("Problems", html! {})), ("rows", rows)]))
}
