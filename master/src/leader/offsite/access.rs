//! Supplies the secrets of remotes, and reads their backups through a node.

use muster_core::{
    calls::{Call, RemoteTask},
    model::{Cluster, backup::Record},
    names::{InstanceName, NodeName},
    offsite::{Remote, RemoteAccess, SnapshotId, Wanted},
    ops::ImportSource,
    text::visible_line,
};
use muster_proto::{convert::offsite, v1};
use tonic::Status;

use crate::leader::state::LeaderState;

fn unlock(term: &LeaderState, remote: &mut RemoteAccess) -> Result<(), String> {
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
        Some(RemoteTask::Open { .. }) => return unlock(term, remote),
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

async fn query(
    term: &LeaderState,
    (remote, node): (&Remote, &NodeName),
    tags: Vec<String>,
    record: Option<SnapshotId>,
) -> Result<v1::QueryRemoteResponse, Status> {
    let mut access = remote.access();
    unlock(term, &mut access).map_err(|why| unreadable(remote, &why))?;
    let asked = async {
        term.handle.nodes.node(node)?.query_remote(offsite::write_query(*access, tags, record)).await
    };
    asked.await.map_err(|error| unreadable(remote, &format!("{node}: {error}")))
}

fn wanted<'a>(cluster: &Cluster, name: &'a str) -> Wanted<'a> {
    let owner = InstanceName::parse(name).ok().and_then(|it| cluster.instances.get(&it)).map(|it| it.uuid);
    Wanted { name, owner, allows_namesake: true, generation: None }
}

/// Lists the backups on a remote: all, or those that an instance's name can mean.
pub(crate) async fn list(
    term: &LeaderState,
    cluster: &Cluster,
    remote: &Remote,
    instance: Option<&InstanceName>,
) -> Result<v1::RemoteBackups, Status> {
    let tags = instance.map(|it| wanted(cluster, it.meant(&cluster.instances).unwrap_or(it).as_str()).tags());
    Ok(query(term, (remote, &remote.node), tags.unwrap_or_default(), None).await?.list.unwrap_or_default())
}

/// Finds the backup that a source means, and reads its record. The job reports a remote that does not exist.
pub(crate) async fn read_backup(
    term: &LeaderState,
    cluster: &Cluster,
    source: &mut ImportSource,
    allows_namesake: bool,
) -> Result<(), Status> {
    let Some(remote) = source.remote.as_ref().and_then(|it| cluster.offsite.remotes.get(it)) else {
        return Ok(());
    };
    let wanted = Wanted { allows_namesake, generation: source.generation, ..wanted(cluster, &source.export) };
    let listed = query(term, (remote, &source.node), wanted.tags(), None).await?.list.unwrap_or_default();
    // The newest backup may be among them.
    if listed.unknown > 0 && wanted.generation.is_none() {
        return Err(unreadable(
            remote,
            "a newer release wrote some of these backups: use it, or name a generation",
        ));
    }
    let backup = wanted.choose(offsite::read_backups(listed)?).map_err(|why| {
        unreadable(remote, &format!("{why}; see gnt-backup remote backups {}", remote.name))
    })?;
    let record = query(term, (remote, &source.node), Vec::new(), Some(backup.snapshot)).await?.record;
    let (mut export, segments) = Record::parse(&record, &source.node, remote.location.as_str())
        .map_err(|why| unreadable(remote, &format!("invalid record of backup {}: {why}", backup.label.id)))?;
    export.owner = Some(backup.label.owner);
    export.project = cluster
        .owner_of(&export)
        .map(|it| it.project)
        .or(backup.label.project.filter(|it| cluster.project(*it).is_some()));
    (source.found, source.stored) = (Some(Box::new(export)), backup.data.map(|data| (data, segments)));
    Ok(())
}
