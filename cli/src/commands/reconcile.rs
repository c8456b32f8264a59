//! Implementation of `gnt-cluster reconcile`.

use muster_client::{Master, answer};
use muster_core::{ops::ClusterReconcile, text::visible_line};
use muster_proto::v1::{CompareWithNodesRequest, CompareWithNodesResponse, Difference};
use serde_json::{Value, json};

use super::{operation, texts};
use crate::{
    args::reconcile::ReconcileFlags,
    exit::Failure,
    output::{note, print, print_json},
};

pub(super) async fn run(master: &Master, flags: ReconcileFlags) -> Result<(), Failure> {
    let ReconcileFlags { adopt, keep, instances, operation } = flags;
    let request = CompareWithNodesRequest { instances: texts(instances.clone()) };
    // The master refuses to adopt a busy instance by name. Afterwards one is often busy with its resync.
    let needs_all = !instances.is_empty() && !adopt;
    let mut found = compare(master, request.clone()).await?;
    if adopt {
        let is_choice = !keep.is_empty();
        let adoptable = found.differences.iter().filter(|it| it.status == "adoptable" && !is_choice);
        adoptable.flat_map(lines).for_each(|line| note(&line));
        operation::run(master, ClusterReconcile { instances, keep, found: None }, &operation).await?;
        // A choice settles its instance, even if a node stays away.
        if operation.submit || operation.dry_run || is_choice {
            return Ok(());
        }
        found = compare(master, request).await?;
    }
    if !found.busy_instances.is_empty() {
        note(&format!(
            "note: not compared, because jobs are working on them: {}",
            found.busy_instances.join(", ")
        ));
    }
    let is_incomplete = needs_all && !found.busy_instances.is_empty();
    if !operation.json {
        print(&text(&found, is_incomplete))?;
    } else if !adopt {
        print_json(&found.differences.iter().map(as_json).collect())?;
    }
    if found.differences.is_empty() && !is_incomplete { Ok(()) } else { Err(Failure::Told) }
}

async fn compare(
    master: &Master,
    request: CompareWithNodesRequest,
) -> Result<CompareWithNodesResponse, Failure> {
    Ok(answer(master.watcher().compare_with_nodes(request)).await?)
}

fn lines(it: &Difference) -> impl Iterator<Item = String> {
    let details = it.details.iter().map(|line| format!("  {}", visible_line(line)));
    std::iter::once(format!("{} {}: {}", it.object_type, it.object, it.status)).chain(details)
}

fn text(found: &CompareWithNodesResponse, is_incomplete: bool) -> String {
    let CompareWithNodesResponse { differences, busy_instances } = found;
    if differences.is_empty() {
        let summary = if is_incomplete {
            "The comparison is incomplete: repeat it when those jobs have ended."
        } else if busy_instances.is_empty() {
            "The configuration matches the nodes."
        } else {
            "The rest of the configuration matches the nodes."
        };
        return summary.to_owned();
    }
    Vec::from_iter(differences.iter().flat_map(|it| lines(it).chain([format!("  next: {}", it.remedy)])))
        .join("\n")
}

fn as_json(Difference { object_type, object, status, details, remedy }: &Difference) -> Value {
    json!({ "object_type": object_type, "object": object, "status": status, "details": details, "remedy": remedy })
}
