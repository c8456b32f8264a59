//! The maintenance page: the roll, automatic restarts and recovery, and the nodes that are out of service.

use maud::{Html, html};
use muster_client::ask;
use muster_proto::v1::{GetWatcherRequest, NodeInfo, WatcherInfo};

use super::nodes;
use crate::{
    answer::Refusal,
    console::{
        actions::nodes::{ABORT_ROLL, RESUME_ROLL, SKIP_ROLL, START_MAINTENANCE, START_ROLL},
        request::PageRequest,
        ui::{
            List, Page, Severity, Tab, badge, facts, link, links, message, moment, section, status::of_node,
            table,
        },
    },
};

const NODES: List<'static, NodeInfo> =
    List { columns: &[nodes::NAME, nodes::STATUS, nodes::INSTANCES], ..nodes::LIST };

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let mut all = visit.data.nodes().await?;
    all.sort_by_key(|node| of_node(node).0 == Severity::Good);
    let state =
        ask(&visit.data.master, async |master| master.watcher().get_watcher(GetWatcherRequest {}).await)
            .await?;
    let rows = html! { (START_MAINTENANCE.admin_note(visit)) (NODES.render(visit, &all, |node| nodes::buttons(visit, node))) };
    let parts = vec![
        ("title", html! { h1 { "Maintenance" } }),
        ("roll", roll(visit)),
        ("watcher", watcher(visit, &state)),
        ("rows", section("Nodes", html! {}, rows)),
    ];
    Ok(Page::live("Maintenance", Tab::MAINTENANCE, parts))
}

fn roll(visit: &PageRequest) -> Html {
    const HEADING: &str = "Rolling maintenance";
    let Some(roll) = &visit.data.cluster.roll else {
        let about = html! {
            p { "No roll is in progress. A roll empties one node after the other, and runs its scripts in " code { "node-roll.d" } "." }
            (START_ROLL.admin_note(visit))
        };
        return section(HEADING, START_ROLL.button(visit, ""), about);
    };
    let buttons = html! {
        @if roll.job.is_none() { (RESUME_ROLL.button(visit, "")) (SKIP_ROLL.button(visit, "")) }
        (ABORT_ROLL.button(visit, ""))
    };
    let status = match roll.job {
        Some(job) => html! { (badge(Severity::Busy, "running")) " in job " (link("jobs", &job.to_string())) },
        None => {
            html! { (badge(Severity::Bad, "stopped")) " see the " a href="/console/jobs?q=error" { "failed jobs" } }
        }
    };
    let about = facts(vec![
        ("Status", Some(status)),
        ("Current node", Some(html! { (link("nodes", &roll.current)) ": " (roll.stage) })),
        ("Done", links("nodes", &roll.done)),
        ("Pending", links("nodes", &roll.pending)),
    ]);
    section(HEADING, buttons, html! { (about) (ABORT_ROLL.admin_note(visit)) })
}

fn watcher(visit: &PageRequest, state: &WatcherInfo) -> Html {
    let is_held = state.paused_until_ms.is_some() || state.recovery_suspended;
    let (minutes, label) = if is_held { (0, "Continue") } else { (60, "Pause for an hour") };
    let button = html! {
        @if visit.role.is_admin() { form method="post" action="/console/watcher" { button name="minutes" value=(minutes) { (label) } } }
    };
    let mut recoveries = Vec::from_iter(&state.node_recoveries);
    recoveries.sort();
    let content = html! {
        p {
            @if let Some(end) = state.paused_until_ms { (badge(Severity::Warning, "paused")) " until " (moment(end)) " UTC" }
            @else { (badge(Severity::Good, "active")) " for instances whose parameter " code { "on_failure" } " asks for it" }
        }
        @if state.recovery_suspended {
            p .error { "Recovery is suspended because the store may lack commits. Before you continue, check that each guest runs where the instance list says." }
        }
        (table(["Node", "Recovery"], recoveries.into_iter().map(|(node, text)| [link("nodes", node), message(text)])))
    };
    section("Automatic restarts and recovery", button, content)
}
