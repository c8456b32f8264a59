//! Compares the configuration's list of backups with the files on a node, in both directions.

use std::collections::BTreeSet;

use muster_core::{
    calls::{BackupCall, Call, NodeCall},
    model::{Cluster, Export},
    names::NodeName,
    text::visible_line,
};

use super::listing::{Listing, Location, location, read_export};
use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

/// The differences between the configuration and one node.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The listed exports whose files the node lacks.
    pub(crate) missing: Vec<Export>,
    /// The complete exports that only the node has, as records that can be committed.
    pub(crate) unlisted: Vec<Export>,
    /// The reasons why other files cannot be judged or adopted.
    pub(crate) unreadable: Vec<String>,
}

/// Asks a node for its backups, leaving out those that jobs and cleanups are creating or deleting.
///
/// # Errors
/// If the node is unreachable or cannot read its export directory.
pub(crate) async fn inventory(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
) -> Result<Inventory, CallError> {
    if cluster.nodes.get(node).is_none_or(|node| node.hooks_only) {
        return Ok(Inventory::default());
    }
    let mut expected = expected_on(handle, cluster, node);
    let listing = Listing::read(handle, node, BTreeSet::new()).await?;
    expected.extend(expected_on(handle, cluster, node));
    let now = handle.view.cluster();
    let is_listed = |export: &Export| now.as_ref().is_some_and(|now| now.exports.contains_key(&export.uuid));
    let missing = cluster
        .exports
        .values()
        .filter(|it| it.node == *node && is_listed(it) && listing.lacks(it) == Some(true));
    let mut found = Inventory {
        missing: missing.cloned().collect(),
        unlisted: Vec::new(),
        unreadable: listing.errors.clone(),
    };
    for at in listing.found.keys().filter(|at| !expected.contains(at)) {
        let path = &listing.paths[&at.0];
        match read_export(handle, node, path, at).await {
            // A copy, or a directory that nodes share. Adopting it would replace the record of the original.
            Ok(export) if is_listed(&export) => {}
            Ok(export) if listing.lacks(&export) == Some(false) => found.unlisted.push(export),
            Ok(export) => {
                found.unreadable.push(format!("{} in {path} lacks files of a disk", export.describe()))
            }
            Err(CallError::Refused { message, .. }) => found.unreadable.push(visible_line(&message)),
            Err(error) => return Err(error),
        }
    }
    found.missing.sort_by_key(|it| (it.instance.clone(), it.number()));
    Ok(found)
}

/// Lists the exports that may be on a node: the listed ones, and those that an undo or a cleanup would delete.
fn expected_on(handle: &ClusterHandle, cluster: &Cluster, node: &NodeName) -> BTreeSet<Location> {
    // Jobs first: one that ends in between has its export in the configuration.
    let (jobs, now) = (handle.view.jobs(), handle.view.cluster());
    let working =
        jobs.iter().filter(|view| view.job.stage().is_some()).filter_map(|view| view.job.prepared());
    let undos = working.flat_map(|prepared| &prepared.plan.steps).filter_map(|step| step.undo());
    let clusters = now.as_deref().into_iter().chain([cluster]);
    let cleanups = clusters.clone().flat_map(|it| it.cleanups.values()).map(|cleanup| &cleanup.call);
    let listed = clusters.flat_map(|it| it.exports.values()).filter(|it| it.node == *node);
    let mut expected = BTreeSet::from_iter(listed.map(location));
    for call in undos.chain(cleanups) {
        if let Call::Node(_, NodeCall::ExportRemove { export }) = call {
            expected.insert((*export, None));
        } else if let Call::Node(_, NodeCall::Backup(BackupCall::Prune { directory, names })) = call {
            expected.extend(names.iter().map(|name| (*directory, Some(name.clone()))));
        }
    }
    expected
}
