//! The service for remotes and the state of uploads and drills.

use std::sync::Arc;

use muster_host::wall_clock_ms;
use muster_proto::{
    convert::offsite as wire,
    v1::{self, offsite_service_server::OffsiteService},
};
use tonic::{Request, Response, Status};

use super::access::Call;
use crate::leader::{
    admission,
    offsite::{self, Task},
    state::LeaderState,
    store_copy::internal,
};

pub(super) struct Offsite(pub(super) Arc<LeaderState>);

fn task_info(task: Task) -> v1::OffsiteTask {
    v1::OffsiteTask {
        kind: task.key.kind.as_str().to_owned(),
        instance: task.instance.map(Into::into),
        remote: task.remote.map(Into::into),
        status: task.status.as_str().to_owned(),
        last_ms: task.last_ms,
        detail: task.detail,
    }
}

impl OffsiteService for Offsite {
    async fn get_offsite_status(
        &self,
        _: Request<v1::GetOffsiteStatusRequest>,
    ) -> Result<Response<v1::OffsiteStatus>, Status> {
        let cluster = self.0.handle.cluster()?;
        let mut tasks = offsite::survey(&self.0, &cluster);
        tasks.sort_by(|one, other| (&one.instance, &one.key).cmp(&(&other.instance, &other.key)));
        let remotes = cluster.offsite.remotes.values().map(wire::remote_info).collect();
        Ok(Response::new(v1::OffsiteStatus { remotes, tasks: tasks.into_iter().map(task_info).collect() }))
    }

    async fn list_remote_backups(
        &self,
        request: Request<v1::ListRemoteBackupsRequest>,
    ) -> Result<Response<v1::RemoteBackups>, Status> {
        let (cluster, (name, instance)) =
            (self.0.handle.cluster()?, wire::read_listing(request.into_inner())?);
        let remote = cluster.offsite.remote(&name).map_err(|why| Status::not_found(why.message))?;
        offsite::list(&self.0, &cluster, remote, instance.as_ref()).await.map(Response::new)
    }

    async fn store_remote_secrets(
        &self,
        request: Request<v1::StoreRemoteSecretsRequest>,
    ) -> Result<Response<v1::StoreRemoteSecretsResponse>, Status> {
        let (call, cluster, keys) = (Call::of(&request)?, self.0.handle.cluster()?, &self.0.authority);
        let (name, change) = wire::read_secrets(request.into_inner())?;
        call.audit(|entry| entry.target = name.to_string());
        admission::check_candidates(&self.0.handle, &cluster, "remotes").await?;
        let before = cluster.offsite.remotes.get(&name).and_then(|it| keys.remote_secrets(it.secrets_id));
        let secrets = before.unwrap_or_default().changed(change).map_err(Status::invalid_argument)?;
        let id = keys.store_remote_secrets(secrets, wall_clock_ms()).await.map_err(internal)?;
        let id = id.ok_or_else(|| {
            Status::resource_exhausted("too many secrets are unused: try again in ten minutes")
        })?;
        Ok(Response::new(v1::StoreRemoteSecretsResponse { secrets_id: id.to_string() }))
    }
}
