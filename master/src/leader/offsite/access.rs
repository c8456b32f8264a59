//! Supplies the secrets of remotes, and reads their backups through a node.

use std::{collections::BTreeSet, sync::Arc};

use muster_core::{
    backup_health::evidence,
    calls::{Call, RemoteTask},
    catalogue::Purpose,
    engine::{Input, Job},
    model::Cluster,
    names::{InstanceName, NodeName},
    offsite::{Listing, Page, Remote, RemoteAccess, Selection, SnapshotId},
    ops::ImportSource,
    text::visible_line,
};
use muster_host::{error_chain, wall_clock_ms};
use muster_proto::{convert::offsite, v1};
use tonic::Status;

use crate::leader::state::LeaderState;

/// The backups in one of a node's responses.
const PAGE_SIZE: u32 = 5000;
/// The master joins a listing of at most 500,000 backups.
const PAGES_MAX: usize = 100;

pub(crate) fn unlock(term: &LeaderState, remote: &mut RemoteAccess) -> Result<(), String> {
    remote.secrets = term.authority.remote_secrets(remote.secrets_id).ok_or_else(|| {
        format!(
            "this cluster lacks its key: give that and the credentials to gnt-backup remote modify {}",
            remote.name
        )
    })?;
    Ok(())
}

/// Completes a call that is about to be sent. A job from a restored store was planned while its remote was writable.
pub(crate) fn add_secrets(term: &LeaderState, call: &mut Call) -> Result<(), String> {
    let Some((remote, task)) = call.remote_mut() else { return Ok(()) };
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let present = match task {
        // It tests secrets that are not committed yet.
        Some(RemoteTask::Open { .. } | RemoteTask::TakeOver { .. }) => return unlock(term, remote),
        Some(RemoteTask::Upload { .. } | RemoteTask::SaveConfiguration { .. } | RemoteTask::Prune { .. }) => {
            cluster.offsite.writable(&remote.name)
        }
        Some(RemoteTask::Check { .. }) | None => cluster.offsite.remote(&remote.name),
    };
    let mut present = present.map_err(|why| why.message)?.access();
    if present.location != remote.location {
        return Err("its location has changed since the job started".to_owned());
    }
    unlock(term, &mut present).map(|()| remote.secrets = present.secrets)
}

fn unreadable(remote: &Remote, why: &str) -> Status {
    Status::failed_precondition(format!("cannot read from remote {}: {}", remote.name, visible_line(why)))
}

pub(super) async fn query(
    term: &LeaderState,
    (remote, node): (&Remote, &NodeName),
    selection: Selection,
    record: Option<SnapshotId>,
) -> Result<v1::QueryRemoteResponse, Status> {
    let mut access = remote.access();
    unlock(term, &mut access).map_err(|why| unreadable(remote, &why))?;
    let request = offsite::write_query(*access, selection, record);
    let asked = async { term.handle.nodes.node(node)?.query_remote(request).await };
    asked.await.map_err(|error| unreadable(remote, &format!("{node}: {error}")))
}

/// Lists some backups on a remote, through a node: the page that the selection names, or else all pages.
pub(crate) async fn list(
    term: &LeaderState,
    remote: &Remote,
    node: &NodeName,
    selection: Selection,
) -> Result<Listing, Status> {
    let is_one_page = selection.page.is_some();
    let fetch = |page| query(term, (remote, node), Selection { page: Some(page), ..selection.clone() }, None);
    let first = selection.page.clone().unwrap_or(Page { size: PAGE_SIZE, token: String::new() });
    let mut list = fetch(first).await?.list.unwrap_or_default();
    for _ in 0..PAGES_MAX {
        if is_one_page || list.next_page_token.is_empty() {
            return Ok(offsite::read_backups(list)?);
        }
        let next =
            fetch(Page { size: PAGE_SIZE, token: list.next_page_token }).await?.list.unwrap_or_default();
        list.backups.extend(next.backups);
        list.next_page_token = next.next_page_token;
    }
    Err(unreadable(remote, "it has too many backups for one list"))
}

/// Finds the backup that a source means, and reads its record. The job reports a remote that does not exist.
pub(crate) async fn read_backup(
    term: &LeaderState,
    cluster: &Cluster,
    source: &mut ImportSource,
    purpose: Purpose,
) -> Result<(), Status> {
    let Some(remote) = source.remote.as_ref().and_then(|it| cluster.offsite.remotes.get(it)) else {
        return Ok(());
    };
    let holder = InstanceName::parse(&source.export).ok().and_then(|name| cluster.instances.get(&name));
    let selection =
        Selection { follows_owners: true, ..Selection::named(&source.export, holder.map(|it| it.uuid)) };
    let listing = list(term, remote, &source.node, selection).await?;
    if let Some(loss) = holder.and_then(|it| evidence::of_listing(cluster, remote, it, &listing)) {
        term.handle.answer(Input::RemoteListed(Box::new(loss))).await;
    }
    let projects = source.only_project.map(|project| BTreeSet::from([project]));
    let reduced = projects.as_ref().map(|it| Cluster {
        exports: cluster.exports_in(it),
        offsite: cluster.offsite.clone(),
        ..cluster.reduced_to(it)
    });
    let listing = projects.iter().fold(listing, |all, projects| all.of_projects(cluster, projects));
    let (backup, listed) = source
        .choose(reduced.as_ref().unwrap_or(cluster), remote, &listing, purpose)
        .map_err(|why| unreadable(remote, &why.message))?;
    let record = query(term, (remote, &source.node), Selection::default(), Some(backup.snapshot.clone()))
        .await?
        .record;
    source
        .accept(cluster, backup, listed, &record, remote)
        .map_err(|why| unreadable(remote, &format!("invalid record of backup {}: {why}", backup.label.id)))
}

/// Deletes the stored secrets that neither a remote nor one of these unfinished jobs uses.
pub(crate) async fn drop_unused_secrets(term: &LeaderState, cluster: &Cluster, jobs: &[Arc<Job>]) {
    let named = jobs.iter().filter_map(|job| job.submission.op.properties().remote_secrets);
    let used = BTreeSet::from_iter(named.chain(cluster.offsite.remotes.values().map(|it| it.secrets_id)));
    if let Err(error) = term.authority.drop_remote_secrets(|id| used.contains(&id), wall_clock_ms()).await {
        tracing::debug!(error = error_chain(&error), "could not drop the unused secrets of remotes yet");
    }
}
