//! Finds out what the nodes and a remote have of a site that is to be restored.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use muster_core::{
    model::Cluster,
    names::OsName,
    offsite::Selection,
    ops::{SiteRestore, SiteSurvey},
};
use tonic::Status;

use crate::{
    leader::{
        guests::comparison::{Scope, Survey, confirm_now},
        hosts::images::storing_nodes,
        offsite,
        state::LeaderState,
    },
    nodes::CallError,
};

/// Fills in the survey. The job reports a remote that does not exist.
pub(super) async fn survey(term: &LeaderState, op: &mut SiteRestore) -> Result<(), String> {
    let text = |status: Status| status.message().to_owned();
    confirm_now(&term.handle).await.map_err(text)?;
    let cluster = term.handle.cluster().map_err(text)?;
    let Some(remote) = cluster.offsite.remotes.get(&op.remote) else { return Ok(()) };
    let survey = Survey::take(&term.handle, Scope::Named(&[])).await.map_err(text)?;
    if let Some((node, why)) = survey.awaited_node() {
        return Err(format!(
            "{node} {why}. Let its host join, or do without it: gnt-node modify --offline yes {node}"
        ));
    }
    let mut found = SiteSurvey::default();
    survey.describe_site(&mut found);
    found.missing_images = missing_images(term, &cluster).await.map_err(|error| error.to_string())?;
    let selection = Selection { newest_only: true, ..Selection::default() };
    let listing =
        offsite::list(term, remote, SiteRestore::reader(&cluster, remote), selection).await.map_err(text)?;
    found.add_listing(&cluster, remote, &listing);
    op.found = Some(Box::new(found));
    Ok(())
}

/// Lists the images whose file no node has.
async fn missing_images(term: &LeaderState, cluster: &Cluster) -> Result<Vec<OsName>, CallError> {
    let asked = storing_nodes(cluster)
        .map(|node| async move { term.handle.nodes.node(&node.name)?.list_oses().await });
    let stored = BTreeSet::from_iter(try_join_all(asked).await?.into_iter().flat_map(|it| it.image_uuids));
    Ok(cluster
        .images
        .values()
        .filter(|it| !stored.contains(&it.uuid.to_string()))
        .map(|it| it.name.clone())
        .collect())
}
