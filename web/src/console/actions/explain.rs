//! The preview of the hook scripts that an operation would run, shown before it is submitted.

use maud::{Html, html};
use muster_client::{
    Master, ask,
    words::{
        directory_title, skip_reason,
        text::{counted, size, visible_line},
    },
};
use muster_proto::v1::{
    ExplainRequest, ExplainResponse, ExplainedNode, ExplainedPhase, HookPhase, NodeMaintenance,
    operation::Operation,
};

use crate::console::{
    request::PageRequest,
    ui::{capitalized, error, link},
};

/// What would happen, or why it would be refused.
pub(crate) async fn preview(visit: &PageRequest, operation: Operation) -> Html {
    let children = children(&operation);
    let size = size_of_new_instance(&operation);
    if visit.roles().is_confined() {
        return html! { @if let Some(size) = size { p { (size) } } };
    }
    let request = ExplainRequest {
        operation: Some(muster_proto::v1::Operation { operation: Some(operation) }),
        reason: visit.value("reason").to_owned(),
        ..ExplainRequest::default()
    };
    let explain = |master: Master| {
        let request = request.clone();
        async move { master.queries().explain(request).await }
    };
    match ask(&visit.data.master, explain).await {
        Ok(explained) => html! {
            @if let Some(size) = size { p { (size) } }
            @if let Some(children) = children { p { (children) } }
            (shown(&explained, children.is_some()))
        },
        // Nothing has been entered yet.
        Err(status) if !visit.has("form") && status.message().contains("nothing to change") => html! {},
        Err(status) => {
            let why = format!("This would be refused: {}", status.message().trim_start_matches("refused: "));
            error(&why)
        }
    }
}

/// Describes the hooks of the jobs that an operation submits, if it submits any.
fn children(operation: &Operation) -> Option<&'static str> {
    if matches!(operation, Operation::InstanceWhileStopped(_) | Operation::InstanceRebuild(_)) {
        return Some("The pre hooks of each step can deny it. They are asked before the guest is shut down.");
    }
    matches!(
        operation,
        Operation::NodeEvacuate(_) | Operation::NodeMaintenance(NodeMaintenance { on: true, .. })
    )
    .then_some("Each move runs its own pre hooks, which can deny it.")
}

/// Describes what the defaults come to, since the image and the pool change them.
fn size_of_new_instance(operation: &Operation) -> Option<String> {
    let Operation::InstanceAdd(add) = operation else { return None };
    (add.disk_size_mib > 0).then(|| {
        format!("The instance gets a {} disk of the template {}.", size(add.disk_size_mib), add.disk_template)
    })
}

/// What it runs by itself; of one whose parts have hooks it is no news that it has none.
fn shown(explained: &ExplainResponse, is_in_parts: bool) -> Html {
    let scripts = |wanted: HookPhase| -> usize {
        let phases = explained.phases.iter().filter(|phase| phase.phase() == wanted);
        phases.flat_map(|phase| &phase.nodes).map(|node| node.scripts.len()).sum()
    };
    let (before, after) = (scripts(HookPhase::Pre), scripts(HookPhase::Post));
    html! {
        @if !explained.effects.is_empty() { p { "It will " (visible_line(&explained.effects.join("; "))) "." } }
        p {
            @if before == 0 { @if !is_in_parts { "No hook scripts run before this operation." } }
            @else { (counted(before, "script")) " will run before this operation and can deny it." }
        " " @if after > 0 { (counted(after, "script")) " will run afterwards." } }
        @for explained in &explained.phases { (one_phase(explained)) }
        (environment(explained))
    }
}

fn one_phase(explained: &ExplainedPhase) -> Html {
    let (told, silent): (Vec<_>, Vec<_>) = explained.nodes.iter().partition(|node| has_something(node));
    html! {
        @if !told.is_empty() {
            h3 { (directory_heading(&explained.directory)) }
            dl .facts {
                @for node in &told { div { dt { (link("nodes", &node.node)) } dd { (scripts(node)) } } }
                @if !silent.is_empty() { div { dt {} dd .more { (counted(silent.len(), "node")) " without scripts" } } }
            }
        }
    }
}

fn has_something(node: &ExplainedNode) -> bool {
    !node.scripts.is_empty()
        || !node.skipped.is_empty()
        || node.not_reached.is_some()
        || node.failure.is_some()
}

fn scripts(node: &ExplainedNode) -> Html {
    let names = node.scripts.iter().filter_map(|explained| explained.script.as_ref());
    html! {
        @for script in names {
            div { code { (visible_line(&script.name)) } @if script.r#unsafe { " (writable by users other than root)" } }
        }
        @for entry in &node.skipped {
            div .more { code { (visible_line(&entry.name)) } " is skipped: " (skip_reason(entry.reason())) }
        }
        @for why in node.not_reached.iter().chain(&node.failure) { div .error { (visible_line(why)) } }
    }
}

/// What the scripts get to see, by the first node that has any.
fn environment(explained: &ExplainResponse) -> Html {
    let nodes = explained.phases.iter().flat_map(|phase| &phase.nodes);
    let node = nodes.into_iter().find(|node| !node.scripts.is_empty());
    html! {
        @if let Some(node) = node {
            details #environment {
                summary { "Environment on " (node.node) }
                pre { @for variable in &node.env { (variable.name) "=" (visible_line(&variable.value)) "\n" } }
            }
        }
    }
}

/// Renders a hook directory's purpose and name.
pub(crate) fn directory_heading(directory: &str) -> Html {
    let title = directory_title(directory);
    html! {
        @if let Some(title) = title { (capitalized(title)) " " }
        code { (visible_line(directory)) }
    }
}
