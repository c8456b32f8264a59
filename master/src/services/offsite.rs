//! The service for remotes and the state of uploads, drills and standby instances.

use std::{collections::BTreeSet, sync::Arc};

use muster_core::{
    backup_health::standbys,
    certificates::ClientRole::Operator,
    model::Cluster,
    offsite::{Interest, Selection, TaskKind},
};
use muster_host::{lock, wall_clock_ms};
use muster_proto::{
    convert::{offsite as wire, standby::state_info},
    v1::{self, offsite_service_server::OffsiteService},
};
use tonic::{Request, Response, Status};

use super::access::ClientRequest;
use crate::leader::{
    backup_tasks::{self, Decided, Scope},
    offsite::{self, store_copy::internal},
    state::LeaderState,
};

pub(super) struct Offsite(pub(super) Arc<LeaderState>);

fn task_info(Decided { task, status, detail, .. }: Decided) -> v1::OffsiteTask {
    v1::OffsiteTask {
        kind: task.key.kind.as_str().to_owned(),
        instance: task.instance.map(Into::into),
        remote: task.remote.map(Into::into),
        status: status.as_str().to_owned(),
        last_ms: task.last_ms,
        detail,
    }
}

fn standby_info(
    cluster: &Cluster,
    Decided { task, status, detail, .. }: &Decided,
) -> Option<v1::StandbyInfo> {
    let name = task.instance.as_ref().filter(|_| task.key.kind == TaskKind::Standby)?;
    let instance = cluster.instances.get(name).filter(|it| Some(it.uuid) == task.key.instance);
    let held = instance.and_then(|it| it.standby.as_deref());
    Some(v1::StandbyInfo {
        instance: name.to_string(),
        remote: task.remote.as_ref()?.to_string(),
        state: held.map(state_info),
        age_ms: held.map(|it| it.age_ms(wall_clock_ms())),
        status: status.as_str().to_owned(),
        detail: detail.clone(),
    })
}

/// Lists the sources that get no standby instance only because their newest backup is too old.
fn skipped_sources(term: &LeaderState, cluster: &Cluster) -> Vec<v1::StandbyInfo> {
    let (polls, now_ms, mut skipped) = (lock(&term.polls), wall_clock_ms(), Vec::new());
    for (name, poll) in polls.iter() {
        let Some(remote) = cluster.offsite.remotes.get(name) else { continue };
        skipped.extend(standbys::missing(cluster, remote, poll, Interest::TooOld, now_ms).map(|offer| {
            v1::StandbyInfo {
                instance: offer.name.to_string(),
                remote: name.to_string(),
                status: "skipped".to_owned(),
                detail: format!("its newest backup is {}", offer.describe(now_ms)),
                ..v1::StandbyInfo::default()
            }
        }));
    }
    skipped
}

impl OffsiteService for Offsite {
    async fn get_offsite_status(
        &self,
        request: Request<v1::GetOffsiteStatusRequest>,
    ) -> Result<Response<v1::OffsiteStatus>, Status> {
        let call = ClientRequest::of(&request)?;
        let (cluster, visible) = (self.0.handle.cluster()?, call.cluster()?);
        let mut tasks = backup_tasks::survey(&self.0, &cluster, Scope::Offsite);
        let mut remotes = Vec::from_iter(visible.offsite.remotes.values().map(wire::remote_info));
        if call.is_confined() {
            let own = BTreeSet::from_iter(visible.instances.values().map(|it| it.uuid));
            tasks.retain(|it| it.task.key.instance.is_some_and(|uuid| own.contains(&uuid)));
            remotes.iter_mut().flat_map(|it| &mut it.settings).for_each(|it| it.location = None);
        }
        let mut standbys = Vec::from_iter(tasks.iter().filter_map(|it| standby_info(&cluster, it)));
        if call.is_confined() {
            // It names other projects, and their networks.
            remotes.iter_mut().for_each(|it| it.following = None);
        } else {
            standbys.extend(skipped_sources(&self.0, &cluster));
        }
        Ok(Response::new(v1::OffsiteStatus {
            remotes,
            standbys,
            tasks: tasks.into_iter().map(task_info).collect(),
        }))
    }

    async fn list_remote_backups(
        &self,
        request: Request<v1::ListRemoteBackupsRequest>,
    ) -> Result<Response<v1::RemoteBackups>, Status> {
        let (call, whole) = (ClientRequest::of(&request)?, self.0.handle.cluster()?);
        let (name, instance, page) = wire::read_listing(request.into_inner())?;
        // The cluster's readers may not list a remote, so only the projects that a caller operates count.
        let operated =
            call.who.rights.projects.iter().filter(|(_, role)| **role >= Operator).map(|(uuid, _)| *uuid);
        let mut projects = (!call.who.rights.allow(None, Operator)).then(|| BTreeSet::from_iter(operated));
        let cluster = projects.as_ref().map_or_else(|| whole.clone(), |it| whole.reduced_to(it).into());
        let remote = cluster.offsite.remote(&name).map_err(|why| Status::not_found(why.message))?;
        if let Some(projects) = &mut projects {
            projects.retain(|it| whole.project(*it).is_some_and(|it| it.remotes.contains(&remote.uuid)));
        }
        // A page of all projects' backups might have none of the caller's.
        let page = page.filter(|_| projects.is_none());
        let selection = instance.map_or_else(Selection::default, |typed| {
            let name = typed.meant(&cluster.instances).unwrap_or(&typed);
            Selection::named(name.as_str(), cluster.instances.get(name).map(|it| it.uuid))
        });
        let mut listing =
            offsite::list(&self.0, remote, &remote.node, Selection { page, ..selection }).await?;
        if let Some(projects) = &projects {
            listing = listing.of_projects(&whole, projects);
        }
        let present = BTreeSet::from_iter(cluster.instances.values().map(|it| it.uuid).chain([cluster.uuid]));
        for backup in &mut listing.backups {
            backup.is_removed =
                backup.label.cluster == cluster.uuid && !present.contains(&backup.label.owner);
        }
        Ok(Response::new(wire::write_backups(listing)))
    }

    async fn store_remote_secrets(
        &self,
        request: Request<v1::StoreRemoteSecretsRequest>,
    ) -> Result<Response<v1::StoreRemoteSecretsResponse>, Status> {
        let (call, cluster, keys) =
            (ClientRequest::of(&request)?, self.0.handle.cluster()?, &self.0.authority);
        let (name, change) = wire::read_secrets(request.into_inner())?;
        call.audit(|entry| entry.target = name.to_string());
        let before = cluster.offsite.remotes.get(&name).and_then(|it| keys.remote_secrets(it.secrets_id));
        let secrets = before.unwrap_or_default().changed(change).map_err(Status::invalid_argument)?;
        let id = keys.store_remote_secrets(secrets, wall_clock_ms()).await.map_err(internal)?;
        let id = id.ok_or_else(|| {
            Status::resource_exhausted("too many secrets are unused: try again in ten minutes")
        })?;
        Ok(Response::new(v1::StoreRemoteSecretsResponse { secrets_id: id.to_string() }))
    }
}
