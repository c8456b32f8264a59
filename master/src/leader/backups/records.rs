//! Keeps the records of exports true to their nodes: marks the missing ones, and reads unknown owners from the manifests.
//!
//! That happens periodically, and before each job that decides by them. If a node does not answer, the job is still safe: it
//! prunes nothing of an unknown owner, and the node confirms what is kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use futures::future::join_all;
use muster_core::{
    engine::Input,
    model::{Cluster, Export, backup::ExportChange},
    names::{InstanceName, NodeName},
    ops::ExportContext,
};
use muster_host::tasks;
use tokio::time::{sleep, timeout};

use super::listing::{Listing, location, read_export};
use crate::leader::{cluster_handle::ClusterHandle, reconcile::fresh_states};

const PERIOD: Duration = Duration::from_secs(2);
/// A node's state names only directories, so the loss of single files goes unnoticed for this long.
const LISTING_AGE_MAX: Duration = Duration::from_secs(60);
/// The longest delay of a submission.
const SUBMIT_LIMIT: Duration = Duration::from_secs(10);
/// The exports of one commit.
const BATCH: usize = 500;

/// Updates the records of some exports on a node. They must have been read before this call: one that is still listed at
/// the commit then had to be on disk throughout.
async fn refresh(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    exports: &[&Export],
) -> Option<Listing> {
    cluster
        .nodes
        .get(node)
        .filter(|it| !it.offline && !it.hooks_only && handle.nodes.not_reached(node).is_none())?;
    let all =
        BTreeSet::from_iter(cluster.exports.values().filter(|it| it.node == *node).map(Export::directory));
    let skipped = &all - &exports.iter().map(|it| it.directory()).collect();
    let listing = Listing::read(handle, node, skipped).await;
    let listing =
        listing.inspect_err(|error| tracing::debug!(%node, %error, "could not list the backups")).ok()?;
    for batch in exports.chunks(BATCH) {
        let mut changes = Vec::new();
        for export in batch {
            let Some(is_missing) = listing.lacks(export) else { continue };
            if is_missing != export.is_missing {
                changes.push((export.uuid, ExportChange::Missing(is_missing)));
            }
            if export.owner.is_none() && !is_missing && handle.nodes.not_reached(node).is_none() {
                let path = listing.paths.get(&export.directory()).unwrap_or(&export.path);
                let read = read_export(handle, node, path, &location(export)).await;
                let owner = read.ok().filter(|it| it.uuid == export.uuid).and_then(|it| it.owner);
                changes.extend(owner.map(|to| (export.uuid, ExportChange::Owner { from: None, to })));
            }
        }
        if !changes.is_empty() {
            handle.answer(Input::ExportsChecked(changes)).await;
            // Callers read the view next.
            handle.confirm().await.ok()?;
        }
    }
    Some(listing)
}

/// Updates the records of all exports on a node, and returns whether it has answered.
pub(crate) async fn refresh_node(handle: &ClusterHandle, cluster: &Cluster, node: &NodeName) -> bool {
    let exports = Vec::from_iter(cluster.exports.values().filter(|it| it.node == *node));
    exports.is_empty() || refresh(handle, cluster, node, &exports).await.is_some()
}

/// Updates the records of the exports with this name on a node, and fills in the context of a new one.
pub(crate) async fn prepare(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    name: &str,
    context: Option<&mut ExportContext>,
) {
    let work = async {
        match context {
            Some(context) => prepare_export(handle, cluster, node, name, context).await,
            None => _ = refresh(handle, cluster, node, &cluster.exports_named(name, node)).await,
        }
    };
    if timeout(SUBMIT_LIMIT, work).await.is_err() {
        tracing::warn!("a node has not listed its backups within {} s", SUBMIT_LIMIT.as_secs());
    }
}

async fn prepare_export(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    name: &str,
    context: &mut ExportContext,
) {
    let instance = InstanceName::parse(name).ok().and_then(|name| cluster.instances.get(&name));
    let named = cluster.exports_named(name, node);
    context.former_names =
        named.iter().map(|it| &it.instance).filter(|it| it.as_str() != name).cloned().collect();
    let Some(listing) = refresh(handle, cluster, node, &named).await else { return };
    let listed = BTreeSet::from_iter(named.iter().map(|it| location(it)));
    let mut highest = BTreeMap::new();
    for at in listing.found.keys().filter(|at| !listed.contains(at)) {
        let Some((_, number)) = at.1.as_ref().and_then(|name| name.parts()) else { continue };
        let known = highest.entry(at.0).or_insert((number, at));
        *known = (number, at).max(*known);
    }
    let is_related =
        |export: Export| export.instance.as_str() == name || instance.is_some_and(|it| export.belongs_to(it));
    for (directory, (number, at)) in highest {
        if named.iter().any(|it| it.directory() == directory)
            || read_export(handle, node, &listing.paths[&directory], at).await.is_ok_and(is_related)
        {
            context.unlisted_number = context.unlisted_number.max(Some(number));
        }
    }
}

/// Refreshes a node's records when its directories change, and otherwise now and then. Runs until it is dropped.
pub(crate) async fn run(handle: ClusterHandle) {
    let mut seen: BTreeMap<NodeName, (Vec<String>, Instant)> = BTreeMap::new();
    loop {
        tasks::pass();
        sleep(PERIOD).await;
        let Some(cluster) = handle.view.cluster().filter(|it| !it.exports.is_empty()) else { continue };
        let mut states = fresh_states(&handle.nodes, &cluster);
        let used = BTreeSet::from_iter(cluster.exports.values().map(|it| &it.node));
        seen.retain(|node, (directories, at)| {
            at.elapsed() < LISTING_AGE_MAX && states.get(node).is_some_and(|it| it.exports == *directories)
        });
        states.retain(|node, _| used.contains(node) && !seen.contains_key(node));
        let answered = join_all(states.keys().map(|node| refresh_node(&handle, &cluster, node))).await;
        let done = states.into_iter().zip(answered).filter(|(_, has_answered)| *has_answered);
        seen.extend(done.map(|((node, state), _)| (node, (state.exports.clone(), Instant::now()))));
    }
}
