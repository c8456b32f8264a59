//! The problems on the overview: a card for each cause with its consequences, and one for each other kind.

use maud::{Html, html};
use muster_core::verify::VerifyCode;
use muster_proto::v1::{ClusterStatus, VerifyFinding};

use super::{
    problems::{Entry, entries, object, severity, text},
    remedies, silences,
};
use crate::console::{
    request::{PageRequest, address},
    ui::{Tab, is_empty, links, message, moment},
};

/// Findings of one kind.
const ROWS_MAX: usize = 3;
/// Causes with a card of their own. When a whole rack fails, the others share one.
const CAUSES_MAX: usize = 5;
const QUIET_MAX: usize = 20;

pub(super) fn render(visit: &PageRequest, status: &ClusterStatus) -> Html {
    let all = entries(status);
    let (mut cards, mut causes) = (Vec::new(), 0);
    for entry in all.iter().filter(|it| it.needs_attention()) {
        let has_own_card = !entry.problem.consequences.is_empty() && causes < CAUSES_MAX;
        causes += usize::from(has_own_card);
        add_to_group(&mut cards, (&entry.finding.title, has_own_card.then_some(causes)), entry);
    }
    let quiet = Vec::from_iter(all.iter().filter(|it| !it.needs_attention() && !it.is_clearing()));
    html! {
        @if !cards.is_empty() { h2 { "Needs attention" } }
        @for (_, entries) in &cards { (card(visit, entries)) }
        @if !quiet.is_empty() {
            details #quiet .folded {
                summary { "Silenced or planned (" (quiet.len()) ")" }
                ul .findings {
                    @for it in quiet.iter().take(QUIET_MAX) {
                        li { (object(it.finding)) (message(&it.finding.title)) (it.state()) (remedies::button(visit, it.finding)) }
                    }
                    li { a href=(Tab::PROBLEMS.path) { "Show all problems and silences" } }
                }
            }
        }
        (suggestions(&status.advice))
    }
}

pub(super) fn suggestions(advice: &[String]) -> Html {
    html! {
        @if !advice.is_empty() {
            details .folded {
                summary { "Suggestions (" (advice.len()) ")" }
                ul .findings { @for advice in advice { li { (message(advice)) } } }
            }
        }
    }
}

fn add_to_group<K: PartialEq, T>(groups: &mut Vec<(K, Vec<T>)>, key: K, item: T) {
    match groups.iter_mut().find(|(known, _)| *known == key) {
        Some((_, items)) => items.push(item),
        None => groups.push((key, vec![item])),
    }
}

fn card(visit: &PageRequest, entries: &[&Entry<'_>]) -> Html {
    let findings = Vec::from_iter(entries.iter().map(|it| it.finding));
    let first = findings[0];
    html! {
        article .problem {
            div .heading { (severity(first)) h3 { (first.title) } p { (first.remedy) } (remedies::group_button(visit, &findings)) }
            ul .findings {
                @for it in entries.iter().take(ROWS_MAX) {
                    li {
                        (object(it.finding)) (text(it.finding))
                        @if it.problem.started_ms > 0 { small { "since " (moment(it.problem.started_ms)) " UTC" } }
                        (remedies::button(visit, it.finding)) (silences::button(visit, it))
                    }
                }
                (show_all(&findings))
            }
            @if let [only] = entries { (consequences(visit, &only.problem.consequences)) }
        }
    }
}

fn consequences(visit: &PageRequest, all: &[VerifyFinding]) -> Html {
    let mut groups = Vec::new();
    all.iter().for_each(|it| add_to_group(&mut groups, &it.title, it));
    let is_status = |it: &VerifyFinding| it.code == VerifyCode::InstanceState.as_str();
    groups.sort_by_key(|(_, findings)| !is_status(findings[0]));
    html! {
        @for (title, findings) in &groups {
            div .consequences {
                div .heading { h4 { (title) } p { (findings[0].remedy) } (remedies::group_button(visit, findings)) }
                ul .findings {
                    // Their texts only repeat the title.
                    @if is_status(findings[0]) && is_empty(&remedies::button(visit, findings[0])) {
                        li { span { (links("instances", &Vec::from_iter(findings.iter().map(|it| it.object.clone()))).unwrap_or_default()) } }
                    } @else {
                        @for it in findings.iter().take(ROWS_MAX) { li { (object(it)) (text(it)) (remedies::button(visit, it)) } }
                        (show_all(findings))
                    }
                }
            }
        }
    }
}

fn show_all(findings: &[&VerifyFinding]) -> Html {
    html! {
        @if findings.len() > ROWS_MAX {
            li { a href=(address(Tab::PROBLEMS.path, &[("q", &findings[0].title)])) { "Show all " (findings.len()) } }
        }
    }
}
