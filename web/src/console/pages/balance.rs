//! The balancing page: the options, the preview of a plan, and the button that runs it.

use maud::{Html, html};
use muster_client::{
    balance::is_migration,
    fields::percent,
    words::text::{counted, size},
};
use muster_host::wall_clock_ms;
use muster_proto::v1::{BalanceStep, PlanBalanceRequest};

use crate::{
    answer::Refusal,
    console::{
        data::Plan,
        request::PageRequest,
        ui::{Page, Tab, error, link, loaded, message, name, table},
    },
};

const STEPS_DEFAULT: u32 = 100;
/// All steps are queued at once, and their job IDs must fit into a URL.
const STEPS_MAX: u32 = 500;

/// Returns the URL of a plan that only mends violations.
pub(super) fn mending_address() -> String {
    format!("{}?only_violations=yes&attempt={}", Tab::BALANCE.path, wall_clock_ms())
}

fn request(visit: &PageRequest) -> Result<PlanBalanceRequest, Refusal> {
    let steps = visit.number("max_steps")?.unwrap_or(STEPS_DEFAULT);
    if !(1..=STEPS_MAX).contains(&steps) {
        return Err(Refusal::bad(format!("max_steps is {steps}; it must be from 1 to {STEPS_MAX}")));
    }
    if visit.switch("load") && visit.switch("only_violations") {
        return Err(Refusal::bad("a plan that only mends violations cannot weigh load: choose one option"));
    }
    Ok(PlanBalanceRequest {
        weigh_load: visit.switch("load"),
        only_violations: visit.switch("only_violations"),
        max_copied_mib: visit.size("max_copied")?,
        max_steps: Some(steps),
        group: visit.text("group"),
        ..PlanBalanceRequest::default()
    })
}

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let groups = visit.data.groups().await?;
    let options = html! {
        h1 { "Balancing" }
        p .more { "Plans moves that mend overfull nodes, N+1 and placement rules, and even out the nodes. A preview changes nothing." }
        form .search method="get" {
            input type="hidden" name="attempt" value=(wall_clock_ms());
            select name="group" aria-label="Node group" {
                option value="" { "All node groups" }
                @for group in &groups { option selected[group.name == visit.value("group")] { (group.name) } }
            }
            label { "Step limit" input name="max_steps" value=(visit.value("max_steps")) placeholder=(STEPS_DEFAULT) size="4" inputmode="numeric"; }
            label { "Copy limit" input name="max_copied" value=(visit.value("max_copied")) placeholder="none" title="Such as 500G" size="5"; }
            label .switch { input type="checkbox" name="only_violations" value="yes" checked[visit.switch("only_violations")]; "Only mend violations" }
            label .switch { input type="checkbox" name="load" value="yes" checked[visit.switch("load")]; "Weigh measured load" }
            button { "Preview" }
        }
    };
    let plan = match (visit.number("attempt")?, request(visit)) {
        (None, _) => html! {},
        (Some(_), Err(refusal)) => error(&refusal.explain),
        (Some(attempt), Ok(request)) => {
            loaded(&visit.data.plan(request, attempt).await, "Planning", |it| preview(visit, it))
        }
    };
    Ok(Page::live("Balancing", Tab::BALANCE, vec![("options", options), ("plan", plan)]))
}

fn preview(visit: &PageRequest, Plan { id, moves }: &Plan) -> Html {
    let steps = &moves.steps;
    html! {
        @if steps.is_empty() { p .notice { "No move is worth making within these limits." } } @else {
            div .tiles {
                div { b { (counted(steps.len(), "step")) } br; (size(steps.iter().map(|it| it.copied_mib).sum())) " to copy" }
                div { b { (format!("{:.2} → {:.2}", moves.score_before, moves.score_after)) } br; "score; lower is better" }
                div { b { (moves.violations_before) " → " (moves.violations_after) } br; "violations" }
                @if let Some(peak) = moves.peak_load {
                    div { b { (percent(peak.before_permille)) "% → " (percent(peak.after_permille)) "%" } br; "CPU demand on the busiest node" }
                }
            }
            (table(["Instance", "Action", "From", "To", "To copy", "Stage"], steps.iter().map(row)))
        }
        @if !moves.warnings.is_empty() {
            h2 { "Notes" }
            ul .findings { @for warning in &moves.warnings { li { (message(warning)) } } }
        }
        @if !moves.remaining.is_empty() {
            h2 { "Violations that remain" }
            ul .findings { @for violation in &moves.remaining { li { (message(violation)) } } }
        }
        @if visit.may_change() && !steps.is_empty() {
            form .card method="post" action=(Tab::BALANCE.path) {
                input type="hidden" name="plan" value=(id);
                p { "Each step is a job with its own hooks. A failure stops the later stages. Instances that cannot migrate live are restarted." }
                label { "Reason" input name="reason" maxlength="1024" placeholder="balancing"; }
                div .actions { button .primary { "Run this plan" } }
            }
        }
    }
}

fn row(step: &BalanceStep) -> [Html; 6] {
    let (action, from, to) = if is_migration(step) {
        ("migrate", step.from_primary.as_str(), step.primary.as_str())
    } else {
        ("move the replica", step.from_secondary(), step.secondary())
    };
    [
        link("instances", &step.instance),
        name(action),
        link("nodes", from),
        link("nodes", to),
        name(size(step.copied_mib)),
        html! { (step.batch + 1) },
    ]
}
