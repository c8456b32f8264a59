//! The hook pages: which scripts are installed on which nodes, which are skipped and why, and the history of runs.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use muster_client::words::{
    skip_reason,
    text::{counted, duration, visible_line},
};
use muster_core::text::mark_dry_run;
use muster_proto::v1::{HookDirectory, ListHookRunsRequest, ListHookRunsResponse, NodeHooks};

use crate::console::{
    actions::{self, directory_heading},
    request::PageRequest,
    ui::{Page, Severity, Tab, badge, link, loaded, message, moment, name, table},
};

/// Nodes that are named with a script; of more it is said how many they are.
const NODES_NAMED_MAX: usize = 8;

pub(super) async fn page(visit: &PageRequest) -> Page {
    let head = html! {
        div .title { h1 { "Hooks" } a .button href="/console/hooks/runs" { "Hook runs" } }
        (explain_form())
        p .more { "The nodes on which each script is installed. An operation runs scripts only on the nodes that it affects." }
    };
    let scripts = loaded(
        &visit.data.hooks().await,
        "Asking the nodes",
        |it| html! { (directories(&it.nodes)) (problems(&it.nodes)) },
    );
    Page::live("Hooks", Tab::HOOKS, vec![("title", head), ("scripts", scripts)])
}

fn explain_form() -> Html {
    html! {
        form .search method="get" action="/console/hooks/explain" {
            label { "Operation "
                select name="do" {
                    // The form for a new object shows it by itself.
                    @for (kind, actions) in [("instances", actions::instances::ALL), ("nodes", actions::nodes::ALL)] { @for action in actions.iter().filter(|it| it.has_object()) {
                        option value={ (kind) "/" (action.name) } { (action.title) " (" (kind.trim_end_matches('s')) ")" }
                    } }
                }
            }
            label { " on " input name="of" required placeholder="instance or node name" autocapitalize="off" spellcheck="false"; }
            button { "Show scripts" }
        }
    }
}

/// What a directory holds, with the nodes on which it does.
#[derive(Default)]
struct Found<'a> {
    scripts: BTreeMap<&'a str, Vec<&'a str>>,
    /// Copies, each with its origin.
    copies: BTreeMap<(&'a str, &'a str), Vec<&'a str>>,
    /// Entries with the reason why they are skipped.
    skipped: BTreeMap<(&'a str, &'a str), Vec<&'a str>>,
}

fn directories(nodes: &[NodeHooks]) -> Html {
    // What runs before an operation stands before what runs after it.
    let order = |name: &'_ str| name.replace("-pre.d", "-1").replace("-post.d", "-2");
    let mut directories: BTreeMap<(String, &str), Found<'_>> = BTreeMap::new();
    for (node, directory) in each(nodes) {
        let found = directories.entry((order(&directory.name), &directory.name)).or_default();
        for script in &directory.scripts {
            match &script.copy {
                Some(copy) => found.copies.entry((&script.name, &copy.origin)).or_default().push(&node.node),
                None => found.scripts.entry(&script.name).or_default().push(&node.node),
            }
        }
        for entry in &directory.skipped {
            found.skipped.entry((&entry.name, skip_reason(entry.reason()))).or_default().push(&node.node);
        }
    }
    directories.retain(|_, found| {
        !found.scripts.is_empty() || !found.copies.is_empty() || !found.skipped.is_empty()
    });
    html! {
        @if directories.is_empty() { p .empty { "No hook scripts are installed on any node." } }
        @for ((_, name), found) in directories {
            h2 { (directory_heading(name)) }
            dl .facts {
                @for (script, on) in found.scripts { div { dt { code { (visible_line(script)) } } dd { (named(&on, nodes.len())) } } }
                @for ((script, origin), on) in found.copies {
                    div { dt { code { (visible_line(script)) } } dd { "copy from " (visible_line(origin)) ", on " (named(&on, nodes.len())) } }
                }
                @for ((entry, why), on) in found.skipped {
                    div { dt { code { (visible_line(entry)) } } dd { (badge(Severity::Off, "skipped")) " " (why) ", on " (named(&on, nodes.len())) } }
                }
            }
        }
    }
}

fn each(nodes: &[NodeHooks]) -> impl Iterator<Item = (&NodeHooks, &HookDirectory)> {
    nodes.iter().flat_map(|node| {
        let listed = node.hooks.iter().flat_map(|listed| &listed.directories);
        listed.map(move |directory| (node, directory))
    })
}

fn named(nodes: &[&str], all: usize) -> Html {
    html! {
        @if nodes.len() == all && all > 1 {
            "all nodes"
        } @else if nodes.len() > NODES_NAMED_MAX { (counted(nodes.len(), "node")) }
        @else { @for node in nodes { (link("nodes", node)) " " } }
    }
}

/// What keeps scripts from running that somebody meant to run.
fn problems(nodes: &[NodeHooks]) -> Html {
    let mut found = BTreeSet::new();
    for node in nodes {
        let listed = node.hooks.as_ref();
        let failures = node.not_reached.iter().chain(listed.and_then(|listed| listed.failure.as_ref()));
        found.extend(failures.map(|why| (node.node.as_str(), visible_line(why))));
        for unused in &node.unused {
            let nearest =
                unused.nearest.as_ref().map(|name| format!("; did you mean {name}?")).unwrap_or_default();
            found.insert((
                &node.node,
                format!("{}: no operation uses this directory{nearest}", visible_line(&unused.name)),
            ));
        }
    }
    html! {
        @if !found.is_empty() {
            h2 { "Hooks that will not run" }
            ul .findings { @for (node, text) in found { li { (badge(Severity::Warning, "warning")) p { (link("nodes", node)) ": " (text) } } } }
        }
    }
}

pub(super) async fn runs(visit: &PageRequest) -> Page {
    let request = ListHookRunsRequest {
        node: visit.text("node"),
        script: visit.text("script"),
        failed: visit.switch("failed"),
        ..ListHookRunsRequest::default()
    };
    let head = html! {
        h1 { "Hook runs" }
        form .search method="get" action="/console/hooks/runs" {
            label { "Node " input name="node" value=(visit.value("node")) autocapitalize="off"; }
            label { " Script " input name="script" value=(visit.value("script")) placeholder="10-quota or *quota*" autocapitalize="off"; }
            label .switch { input type="checkbox" name="failed" value="yes" checked[visit.switch("failed")]; "Failed only" }
            button { "Show" }
        }
    };
    let rows = loaded(&visit.data.hook_runs(request).await, "Searching the jobs", run_rows);
    Page::live("Hook runs", Tab::HOOKS, vec![("search", head), ("rows", rows)])
}

fn run_rows(found: &ListHookRunsResponse) -> Html {
    let rows = found.runs.iter().map(|run| [
        html! { code .name { (visible_line(&run.directory)) @if let Some(script) = &run.script { "/" wbr; (visible_line(script)) } } },
        badge(mood(&run.outcome), &run.outcome),
        link("nodes", &run.node),
        html! { (link("jobs", &run.job_id.to_string())) " " (name(mark_dry_run(&run.target, run.dry_run))) },
        moment(run.time_ms),
        name(run.duration_ms.map(duration).unwrap_or_default()),
        message(if run.outcome == "ok" { "" } else { &run.detail }),
    ]);
    html! {
        (table(["Script", "Outcome", "Node", "Job", "Time (UTC)", "Duration", "Details"], rows))
        @if found.runs.is_empty() { p .empty { "No hook runs found." } }
        @for note in found.notes.iter().chain(&found.stopped) { p .more { (visible_line(note)) } }
    }
}

fn mood(outcome: &str) -> Severity {
    match outcome {
        "ok" => Severity::Good,
        "warning" | "deferred" => Severity::Warning,
        "skipped" => Severity::Off,
        _ => Severity::Bad,
    }
}
