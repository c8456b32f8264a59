//! The page of all problems that the master keeps, and of the full check that also asks the nodes.

use std::collections::HashMap;

use maud::{Html, html};
use muster_client::words::text::counted;
use muster_core::verify::VerifyCode;
use muster_host::wall_clock_ms;
use muster_proto::v1::{ClusterStatus, Problem, ProblemState, VerifyFinding};

use super::{attention, remedies, silences};
use crate::{
    answer::Refusal,
    console::{
        data::FullCheck,
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, link, loaded, message, moment, name, section,
            table, title, words,
        },
    },
};

/// Findings of a full check.
const CHECK_ROWS_MAX: usize = 200;

/// A problem's own finding, or one of its consequences.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) problem: &'a Problem,
    pub(super) finding: &'a VerifyFinding,
    pub(super) cause: Option<&'a VerifyFinding>,
}

impl Entry<'_> {
    pub(super) fn is_clearing(&self) -> bool {
        self.problem.state() == ProblemState::Clearing
    }

    pub(super) fn needs_attention(&self) -> bool {
        !self.is_clearing()
            && self.problem.state() != ProblemState::Planned
            && self.problem.silenced_until_ms.is_none()
    }

    pub(super) fn state(&self) -> Html {
        match self.problem.silenced_until_ms {
            _ if self.needs_attention() => severity(self.finding),
            _ if self.is_clearing() => badge(Severity::Good, "clearing"),
            Some(_) => badge(Severity::Off, "silenced"),
            None => badge(Severity::Off, "planned"),
        }
    }

    fn description(&self) -> Html {
        html! {
            (description(self.finding))
            @if let Some(cause) = self.cause { small { "Caused by " (object(cause)) ": " (cause.title) } }
        }
    }
}

/// Lists the problems and planned conditions, without consequences: in the master's order, but dead nodes first and quiet ones last.
pub(super) fn entries(status: &ClusterStatus) -> Vec<Entry<'_>> {
    let all = status.problems.iter().chain(&status.planned);
    let mut all = Vec::from_iter(
        all.filter_map(|problem| Some(Entry { problem, finding: problem.finding.as_ref()?, cause: None })),
    );
    all.sort_by_key(|it| (!it.needs_attention(), it.finding.code != VerifyCode::NodeUnreachable.as_str()));
    all
}

/// Lists the same, each followed by its consequences.
pub(super) fn with_consequences(status: &ClusterStatus) -> Vec<Entry<'_>> {
    let all = entries(status).into_iter().flat_map(|own| {
        let caused = own.problem.consequences.iter();
        [own].into_iter().chain(caused.map(move |finding| Entry { finding, cause: Some(own.finding), ..own }))
    });
    all.collect()
}

/// Renders the number of problems that need attention.
pub(super) fn health(status: &ClusterStatus) -> Html {
    let all = entries(status);
    let count = |error| all.iter().filter(|it| it.needs_attention() && it.finding.error == error).count();
    let silenced =
        all.iter().filter(|it| it.problem.silenced_until_ms.is_some() && !it.is_clearing()).count();
    let (mood, text) = match (count(true), count(false)) {
        (0, 0) if status.health.is_empty() => (Severity::Off, "not checked yet".to_owned()),
        (0, 0) if silenced > 0 => (Severity::Off, counted(silenced, "silenced problem")),
        (0, 0) => (Severity::Good, "no problems found".to_owned()),
        (0, warnings) => (Severity::Warning, counted(warnings, "warning")),
        (errors, 0) => (Severity::Bad, counted(errors, "error")),
        (errors, warnings) => {
            (Severity::Bad, format!("{}, {}", counted(errors, "error"), counted(warnings, "warning")))
        }
    };
    badge(mood, &text)
}

pub(super) fn severity(finding: &VerifyFinding) -> Html {
    if finding.error { badge(Severity::Bad, "error") } else { badge(Severity::Warning, "warning") }
}

pub(super) fn object(finding: &VerifyFinding) -> Html {
    match finding.object_type.as_str() {
        "node" => link("nodes", &finding.object),
        "instance" => link("instances", &finding.object),
        "job" => link("jobs", &finding.object),
        _ => name(&finding.object),
    }
}

pub(super) fn text(finding: &VerifyFinding) -> Html {
    message(&words::finding(&finding.text))
}

fn description(finding: &VerifyFinding) -> Html {
    html! { b title=(finding.code) { (finding.title) } " " (text(finding)) " " }
}

fn fixes(visit: &PageRequest, finding: &VerifyFinding) -> Html {
    html! { (remedies::button(visit, finding)) (remedies::group_button(visit, &[finding])) }
}

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let status = visit.data.status().await?;
    let all = with_consequences(&status);
    let check = match visit.number("check")?.filter(|_| !visit.roles().is_confined()) {
        Some(since_ms) => {
            let check = visit.data.full_check(since_ms).await;
            section(
                "Full check",
                html! {},
                loaded(&check, "Asking all nodes", |it| full_check(visit, it, &all)),
            )
        }
        None => html! {},
    };
    let list: List<'_, Entry<'_>> = List {
        what: "finding",
        columns: &[
            Column::new("object", "Object", |it| object(it.finding), |it| Order::text(&it.finding.object)),
            Column::new("severity", "State", Entry::state, |it| {
                Order::number(it.finding.error && it.needs_attention())
            }),
            Column::new("problem", "Problem", Entry::description, |it| Order::text(&it.finding.title)),
            Column::new(
                "advice",
                "Advice",
                |it| html! { (it.finding.remedy) },
                |it| Order::text(&it.finding.remedy),
            ),
            Column::new(
                "since",
                "Since (UTC)",
                |it| html! { @if it.problem.started_ms > 0 && it.cause.is_none() { (moment(it.problem.started_ms)) } },
                |it| Order::number(it.problem.started_ms),
            ),
        ],
        found_by: |Entry { finding: it, cause, .. }| {
            [it.object.as_str(), &it.code, &it.text, &it.title, cause.map_or("", |it| &it.object)].join(" ")
        },
    };
    let buttons = |it: &Entry<'_>| html! { @if !it.is_clearing() { (fixes(visit, it.finding)) (silences::button(visit, it)) } };
    let parts = vec![
        ("title", head(visit, &status)),
        ("check", check),
        ("rows", list.render(visit, &all, buttons)),
        ("silences", silences::list(visit, &status.silences)),
    ];
    Ok(Page::live("Problems", Tab::PROBLEMS, parts))
}

fn head(visit: &PageRequest, status: &ClusterStatus) -> Html {
    let targets = html! { @if Tab::NOTIFICATIONS.is_open_to(visit.roles()) { a .button href=(Tab::NOTIFICATIONS.path) { "Notifications" } } };
    html! {
        // The badge does not count what only a full check finds.
        (title("Problems", html! { @if !visit.has("check") { (health(status)) } (targets) }))
        @if !visit.roles().is_confined() {
            form .actions method="get" {
                button name="check" value=(wall_clock_ms()) { "Run a full check" }
                small { "It also asks each node about hook scripts, hook sets, images, backup files and volumes." }
            }
        }
    }
}

/// Renders the findings that the list of problems lacks.
fn full_check(visit: &PageRequest, check: &FullCheck, known: &[Entry<'_>]) -> Html {
    let present = known.iter().filter(|it| !it.is_clearing()).map(|it| it.finding);
    let texts = HashMap::<_, _>::from_iter(present.map(|it| ((&it.code, &it.object), &it.text)));
    let found = &check.found;
    let new = Vec::from_iter(found.findings.iter().filter(|it| {
        // The master joins the texts of one code and object.
        texts.get(&(&it.code, &it.object)).is_none_or(|text| !text.contains(&it.text))
    }));
    let row = |it: &&VerifyFinding| {
        [object(it), severity(it), description(it), html! { (it.remedy) }, fixes(visit, it)]
    };
    html! {
        p {
            "Checked " (counted(found.nodes_checked, "node")) " at " (moment(check.started_ms)) " UTC: " (counted(new.len(), "further finding")) "."
            @if new.len() > CHECK_ROWS_MAX { " For more than the first " (CHECK_ROWS_MAX) ", run " code { "gnt-cluster verify" } "." }
        }
        (table(["Object", "State", "Problem", "Advice", ""], new.iter().take(CHECK_ROWS_MAX).map(row)))
        (attention::suggestions(&found.advice))
        h2 { "Known to the master" }
    }
}
