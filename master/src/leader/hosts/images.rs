//! Distributes uploaded images to nodes, and deletes their files.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
};

use futures::future::join_all;
use muster_core::{
    calls::Output,
    engine::Job,
    model::{Cluster, Node},
    names::NodeName,
    os_image::OsImage,
};
use muster_host::lock;
use tokio::runtime::Handle;
use uuid::Uuid;

use crate::{
    leader::cluster_handle::ClusterHandle,
    nodes::{
        CallError, NodeClient, OnProgress,
        images::{CopyFailure, copy_image_file},
    },
};

type Turn = tokio::sync::Mutex<()>;

/// One lock for each image and node, so that jobs which need the same image transfer it once.
#[derive(Default)]
pub(crate) struct Fetches(Mutex<BTreeMap<(Uuid, NodeName), Weak<Turn>>>);

impl Fetches {
    fn turn(&self, image: Uuid, node: &NodeName) -> Arc<Turn> {
        let mut turns = lock(&self.0);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let slot = turns.entry((image, node.clone())).or_default();
        let turn = slot.upgrade().unwrap_or_default();
        *slot = Arc::downgrade(&turn);
        turn
    }
}

/// Returns the online nodes that can store images.
pub(crate) fn storing_nodes(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only)
}

/// Makes sure that a node has an intact copy of an image.
pub(crate) async fn fetch(
    handle: &ClusterHandle,
    fetches: &Fetches,
    job: u64,
    image: &OsImage,
    node: &NodeName,
    progress: &OnProgress,
) -> Result<Output, String> {
    let failed = |error: CallError| format!("cannot store image {} on {node}: {error}", image.name);
    let deleted = |node: &NodeName| {
        format!("the copy of image {} on {node} was damaged and has been deleted", image.name)
    };
    let target = handle.nodes.node(node).map_err(failed)?;
    let turn = fetches.turn(image.uuid, node);
    let _turn = turn.lock().await;
    let own = target.check_image(job, image).await.map_err(failed)?;
    if own.intact {
        return Ok(Output::default());
    }
    let mut warnings = Vec::from_iter(own.was_damaged.then(|| deleted(node)));
    let (sources, mut causes) = holders(handle, image, node).await?;
    for source in sources {
        let name = source.name();
        match copy_image_file(job, image, &source, &target, progress).await {
            Ok(more) => return Ok(Output { warnings: [warnings, more].concat(), ..Output::default() }),
            Err(CopyFailure::Target(error)) => return Err(failed(error)),
            Err(CopyFailure::Source(error)) => causes.push(format!("{name}: {error}")),
            Err(CopyFailure::Damaged) => match source.check_image(job, image).await {
                Ok(checked) if checked.was_damaged => warnings.push(deleted(name)),
                Ok(_) | Err(_) => causes.push(format!("the data from {name} has the wrong digest")),
            },
        }
    }
    let causes: String = warnings.iter().chain(&causes).map(|cause| format!("; {cause}")).collect();
    Err(format!(
        "no reachable node has an intact copy of image {0}{causes}; if it is lost, run gnt-os remove {0} and add it again",
        image.name
    ))
}

/// Returns the other nodes that have an image, the master's own first, and the errors of those that could not be asked.
async fn holders(
    handle: &ClusterHandle,
    image: &OsImage,
    target: &NodeName,
) -> Result<(Vec<NodeClient>, Vec<String>), String> {
    let cluster = handle.view.cluster().ok_or("there is no cluster")?;
    let others = storing_nodes(&cluster).filter(|node| node.name != *target);
    let asked = others.map(|node| async move {
        let has = async |client: NodeClient| {
            let listed = client.list_oses().await?;
            Ok(listed.image_uuids.contains(&image.uuid.to_string()).then_some(client))
        };
        handle.nodes.ask(node, has).await.map_err(|why| format!("{}: {why}", node.name))
    });
    let (mut holders, mut causes) = (Vec::new(), Vec::new());
    for answer in join_all(asked).await {
        match answer {
            Ok(holder) => holders.extend(holder),
            Err(cause) => causes.push(cause),
        }
    }
    causes.extend(
        cluster.nodes.values().filter(|node| node.offline).map(|node| format!("{} is offline", node.name)),
    );
    holders.sort_by_key(|holder| *holder.name() != cluster.master);
    Ok((holders, causes))
}

/// Deletes an image or an upload on all online nodes.
pub(crate) async fn delete(handle: &ClusterHandle, uuid: Uuid) -> Result<Output, String> {
    let cluster = handle.view.cluster().ok_or("there is no cluster")?;
    let deletions = storing_nodes(&cluster).map(|node| async move {
        let deleted =
            handle.nodes.ask(node, async |client: NodeClient| client.delete_image(uuid).await).await;
        deleted.err().map(|why| format!("{}: {why}", node.name))
    });
    let failures = Vec::from_iter(join_all(deletions).await.into_iter().flatten());
    if !failures.is_empty() {
        return Err(failures.join("; "));
    }
    let offline = cluster.nodes.values().filter(|node| node.offline && !node.hooks_only);
    let warn = |node: &Node| {
        format!(
            "{} is offline: if it has a copy of the image, gnt-cluster verify reports that when it is back",
            node.name
        )
    };
    Ok(Output { warnings: offline.map(warn).collect(), ..Output::default() })
}

/// Deletes the uploads of a job that has ended without using them, and the copies of its image. Nobody waits for this.
pub(crate) fn discard_if_not_added(handle: &ClusterHandle, job: &Job, runtime: &Handle) {
    if !job.done() || !job.submission.op.properties().changes_images {
        return;
    }
    let Some(cluster) = handle.view.cluster() else { return };
    let (handle, submitted) = (handle.clone(), &job.submission);
    let files = submitted.op.unused_uploads(&cluster, &submitted.context, submitted.dry_run);
    runtime.spawn(async move {
        for uuid in files {
            if let Err(error) = delete(&handle, uuid).await {
                tracing::warn!(%uuid, error, "could not delete an unused upload");
            }
        }
    });
}
