//! `gnt-hooks sync` and `gnt-hooks diff`: distribute and compare the cluster's hook set. `gnt-hooks forget`: end
//! copies of a former master's scripts.

use muster_client::{Master, answer};
use muster_core::names::NodeName;
use muster_proto::v1::{
    DiffHookSetsRequest, ForgetHookCopiesRequest, HookSetNode, ListHookCasesRequest, RehearseBegin, SentFile,
    SyncHookSetRequest, sync_hook_set_event::Event,
};
use serde_json::json;

use super::rehearse::{OnNodes, on_nodes};

use crate::{
    args::{ConnectionFlags, ListFlags, Since, SyncFlags},
    exit::Failure,
    output::{
        fields::select, grouping::by_cause, hook_sets as render, note, print, print_json, rehearse::Output,
        text::visible_line,
    },
};

/// A new set is tried on jobs that are no older: 30 days.
const REHEARSED: Since = Since::Ago(30 * 24 * 3600 * 1000);

/// Reads the directory on the master and brings it to the nodes; a node that does not have it then is a failure.
pub(super) async fn sync(connection: &ConnectionFlags, flags: SyncFlags) -> Result<(), Failure> {
    let SyncFlags { nodes, full, on_change, rehearse, force, reason, json } = flags;
    let master = Master::connect(connection).await?;
    let digest = if rehearse { Some(rehearsed(&master, nodes.clone(), force).await?) } else { None };
    let request = SyncHookSetRequest {
        nodes: super::texts(nodes),
        full,
        on_change,
        digest,
        only_read: false,
        reason: reason.text(),
    };
    let mut events = master.hook_sets().sync_hook_set(request).await?.into_inner();
    let mut report = json!({ "digest": null, "entries": 0, "bytes": 0, "nodes": [] });
    let mut reported = Vec::new();
    loop {
        let event = events.message().await.map(|message| message.map(|message| message.event));
        // Problems are held back until the round is over, so that they can be grouped.
        if !matches!(event, Ok(Some(Some(Event::Node(_) | Event::Going(_) | Event::File(_)) | None))) {
            print_problems(&std::mem::take(&mut reported), json.json)?;
        }
        let Some(event) = event? else {
            return Err(Failure::Unreachable("the master ended the sync without a result".to_owned()));
        };
        match event {
            Some(Event::Read(read)) => {
                read.warnings.iter().for_each(|warning| note(&format!("warning: {}", visible_line(warning))));
                if json.json {
                    report = json!({
                        "digest": read.digest, "entries": read.entries, "bytes": read.bytes,
                        "warnings": read.warnings, "nodes": [],
                    });
                } else {
                    print(&render::read_text(&read))?;
                }
            }
            Some(Event::Node(node)) => {
                match (json.json, report["nodes"].as_array_mut()) {
                    (true, Some(nodes)) => nodes.push(render::node_json(&node)),
                    (false, _) if render::has_failed(&node) => {}
                    (true, None) | (false, _) => print(&render::node_text(&node))?,
                }
                reported.push(node);
            }
            Some(Event::Done(done)) => {
                if json.json {
                    print_json(&report)?;
                }
                if !on_change {
                    return if done.behind == 0 { Ok(()) } else { Err(Failure::Told) };
                }
            }
            Some(Event::Failed(why)) => note(&format!("not synced: {}", visible_line(&why))),
            Some(Event::Going(_) | Event::File(_)) | None => {}
        }
    }
}

/// Prints the nodes' warnings and, in text output, the nodes that were not updated: one line for each cause.
fn print_problems(nodes: &[HookSetNode], as_json: bool) -> Result<(), Failure> {
    // They arrive in the order in which the nodes finished.
    let mut nodes = nodes.to_vec();
    nodes.sort_by(|a, b| a.node.cmp(&b.node));
    let warnings = nodes
        .iter()
        .flat_map(|node| node.warnings.iter().map(move |warning| (node.node.clone(), visible_line(warning))));
    for line in by_cause(warnings) {
        note(&format!("warning: {line}"));
    }
    if as_json { Ok(()) } else { print(&render::failures_text(&nodes)) }
}

/// Tries what would be distributed on earlier jobs; the digest of that set, unless it would decide otherwise than the one in use.
async fn rehearsed(master: &Master, nodes: Vec<NodeName>, force: bool) -> Result<String, Failure> {
    let request = SyncHookSetRequest { only_read: true, ..SyncHookSetRequest::default() };
    let mut events = master.hook_sets().sync_hook_set(request).await?.into_inner();
    let (mut digest, mut files) = (None, Vec::new());
    while let Some(event) = events.message().await? {
        match event.event {
            Some(Event::Read(read)) => digest = Some(read.digest),
            Some(Event::File(file)) => {
                files.push(SentFile { path: format!("set/{}", file.path), ..file });
            }
            Some(Event::Node(_) | Event::Done(_) | Event::Failed(_) | Event::Going(_)) | None => {}
        }
    }
    let digest = digest
        .ok_or_else(|| Failure::Refused("the master did not report the hook set's digest".to_owned()))?;
    let begin = RehearseBegin { with_set: true, ..RehearseBegin::default() };
    let cases = ListHookCasesRequest { since_ms: Some(REHEARSED.ms()), ..ListHookCasesRequest::default() };
    let mut output = Output::new(false);
    if on_nodes(master, OnNodes { begin, files, cases, nodes, caller: None }, &mut output).await? {
        print(&output.end())?;
    } else {
        note("note: nothing was rehearsed: no job ran hooks on those nodes in the last 30 days");
    }
    let why = match (output.decides_otherwise(), output.failed_nodes()) {
        (true, _) => "the new scripts would change the outcome of recorded jobs".to_owned(),
        (false, nodes) if nodes.is_empty() => return Ok(digest),
        (false, nodes) => format!("the scripts could not be rehearsed on {nodes}"),
    };
    if force {
        Ok(digest)
    } else {
        Err(Failure::Refused(format!("cannot sync the hook set: {why}; use --force to sync anyway")))
    }
}

/// Shows which nodes do not have what they should; one is a failure.
pub(super) async fn diff(
    connection: &ConnectionFlags,
    nodes: Vec<String>,
    list: &ListFlags,
) -> Result<(), Failure> {
    let selection = select(render::FIELDS, render::DEFAULT, list)?;
    let master = Master::connect(connection).await?;
    let found = answer(master.hook_sets().diff_hook_sets(DiffHookSetsRequest { nodes })).await?;
    print(&selection.render(&found.nodes)?)?;
    if let Some(problem) = &found.problem {
        let problem = visible_line(problem);
        note(&format!("the master cannot distribute the cluster's hook set: {problem}; run gnt-hooks sync"));
    }
    match found.problem.is_none() && found.nodes.iter().all(render::is_right) {
        true => Ok(()),
        false => Err(Failure::Told),
    }
}

/// Ends the copies from a node, and names them.
pub(super) async fn forget(
    connection: &ConnectionFlags,
    node: &NodeName,
    script: Option<String>,
    as_json: bool,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let request = ForgetHookCopiesRequest { node: node.to_string(), script };
    let scripts = answer(master.hook_sets().forget_hook_copies(request)).await?.scripts;
    if as_json {
        return print_json(&json!({ "node": node.as_str(), "scripts": scripts }));
    }
    let lines =
        scripts.iter().map(|script| format!("deleted the copies of {} from {node}\n", visible_line(script)));
    print(&String::from_iter(lines))
}
