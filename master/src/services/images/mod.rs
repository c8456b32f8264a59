//! Relays an upload to a node, where it waits for the operation that makes it an image or the content of a disk.

mod findings;
mod team_uploads;

use std::time::Duration;

use futures::future::join_all;
use muster_core::{
    access::{Ability, Need, Project},
    certificates::ClientRole,
    model::Cluster,
    names::{NodeName, OsName},
    ops::{OsAdd, Refusal, image_owner},
    os_image::Sha256Hex,
};
use muster_proto::{
    transport::unmet,
    v1::{self, image_service_server::ImageService, store_image_start::Target, upload_image_request::Part},
};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

pub(super) use self::{findings::image_findings, team_uploads::TeamUploads};
use super::access::{ClientRequest, denied};
use crate::{
    leader::{cluster_handle::ClusterHandle, hosts::images::storing_nodes},
    nodes::{
        CallError, NodeClient,
        images::{ImageSink, UploadChecks},
    },
};

/// Longer than a client waits for a stalled download, and shorter than a node waits for this master.
const CHUNK_LIMIT: Duration = Duration::from_secs(90);
/// A node that takes longer to list its definitions counts as unreachable.
const LIST_LIMIT: Duration = Duration::from_secs(10);
/// Each upload holds a few MiB of memory here, and a thread on its node.
static UPLOADS: Semaphore = Semaphore::const_new(16);

pub(super) struct Images(pub(super) ClusterHandle, pub(super) TeamUploads);

fn invalid(error: impl ToString) -> Status {
    Status::invalid_argument(error.to_string())
}

/// Returns the project for which a caller uploads; `None` for an admin of the cluster.
fn owner(call: &ClientRequest, cluster: &Cluster, name: &str) -> Result<Option<Project>, Status> {
    if call.is_admin() {
        return Ok(None);
    }
    if name.is_empty() {
        call.who.require(Need::Cluster(ClientRole::Admin), "uploading a disk").map_err(denied)?;
    }
    let project = image_owner(cluster, &call.who, &OsName::parse(name).map_err(invalid)?).map_err(denied)?;
    if cluster.image_room_mib(project) == Some(0) {
        let why = format!("project {} has used up its quota for images: remove one first", project.name);
        return Err(unmet(Refusal::quota_exceeded(why).about("project", &project.name)));
    }
    Ok(Some(project.clone()))
}

/// Checks the name of a new image, and chooses the node for its upload: the master's own, or else a master candidate.
/// The content of a disk has no name.
async fn receiver(
    handle: &ClusterHandle,
    name: Option<&str>,
    owner: Option<&Project>,
) -> Result<NodeClient, Status> {
    let (name, cluster) = (name.map(OsName::parse).transpose().map_err(invalid)?, handle.cluster()?);
    handle.check_takes_jobs()?;
    name.iter().try_for_each(|name| OsAdd::check_name(&cluster, name, owner)).map_err(unmet)?;
    let mut usable = Vec::new();
    let mut causes = String::new();
    for (node, listed) in list_all(handle, &cluster).await {
        match (listed, &name) {
            (Ok((_, listed)), Some(name)) if listed.oses.iter().any(|os| os.name == name.as_str()) => {
                return Err(Status::failed_precondition(format!(
                    "{node} has an OS definition named {name}: choose another name for the image"
                )));
            }
            (Ok((client, _)), _) => usable.push(client),
            (Err(why), _) => causes += &format!("; {node}: {why}"),
        }
    }
    let rank = |client: &NodeClient| {
        (*client.name() != cluster.master, !cluster.nodes[client.name()].master_candidate)
    };
    let none =
        || Status::failed_precondition(format!("no node that runs instances can take the image{causes}"));
    usable.into_iter().min_by_key(rank).ok_or_else(none)
}

type Listed = Result<(NodeClient, v1::ListOsesResponse), String>;

async fn list_all<'a>(handle: &ClusterHandle, cluster: &'a Cluster) -> Vec<(&'a NodeName, Listed)> {
    let asked = storing_nodes(cluster).map(|node| async move {
        let list = async |client: NodeClient| client.list_oses().await.map(|listed| (client, listed));
        let listed = timeout(LIST_LIMIT, handle.nodes.ask(node, list)).await;
        (&node.name, listed.unwrap_or_else(|_| Err("no response".to_owned())))
    });
    join_all(asked).await
}

async fn next_part(parts: &mut Streaming<v1::UploadImageRequest>) -> Result<Option<Part>, Status> {
    let silent = |_| Status::aborted(format!("the client sent no data for {} s", CHUNK_LIMIT.as_secs()));
    Ok(timeout(CHUNK_LIMIT, parts.message()).await.map_err(silent)??.and_then(|message| message.part))
}

/// Never passes a node's status code on, which the client would take for the master's own.
fn node_failed(client: &NodeClient) -> impl Fn(CallError) -> Status {
    move |error| Status::failed_precondition(format!("{}: {error}", client.name()))
}

impl ImageService for Images {
    async fn check_image_name(
        &self,
        request: Request<v1::CheckImageNameRequest>,
    ) -> Result<Response<v1::CheckImageNameResponse>, Status> {
        let name = &request.get_ref().name;
        let owner = owner(&*ClientRequest::of(&request)?, &*self.0.cluster()?, name)?;
        receiver(&self.0, Some(name), owner.as_ref()).await?;
        Ok(Response::new(v1::CheckImageNameResponse {}))
    }

    async fn upload_image(
        &self,
        request: Request<Streaming<v1::UploadImageRequest>>,
    ) -> Result<Response<v1::UploadImageResponse>, Status> {
        let busy = |_| Status::resource_exhausted("too many uploads are in progress; try again later");
        let (call, cluster) = (ClientRequest::of(&request)?, self.0.cluster()?);
        if !call.is_admin()
            && !cluster.projects().any(|it| {
                call.who.rights.allow(Some(it.uuid), ClientRole::Operator)
                    && it.abilities.contains(&Ability::Images)
            })
        {
            owner(&call, &cluster, "image")?;
        }
        let mut parts = request.into_inner();
        let Some(Part::Start(start)) = next_part(&mut parts).await? else {
            return Err(invalid("the first message must name the image"));
        };
        if !start.sha256.is_empty() && Sha256Hex::parse(&start.sha256).is_none() {
            return Err(invalid("sha256 must have 64 hexadecimal digits"));
        }
        let name = Some(start.name.as_str()).filter(|name| !name.is_empty());
        let (owner, uuid) = (owner(&call, &cluster, &start.name)?, Uuid::new_v4());
        let turn = owner.as_ref().map(|it| self.1.begin(it)).transpose()?;
        let _permit = UPLOADS.try_acquire().map_err(busy)?;
        let (client, upload) = (receiver(&self.0, name, owner.as_ref()).await?, uuid.to_string());
        let failed = node_failed(&client);
        let room =
            owner.as_ref().and_then(|it| cluster.image_room_mib(it)).map(|mib| mib.saturating_mul(1 << 20));
        let bytes_max = room.into_iter().chain(Some(start.bytes_max).filter(|it| *it > 0)).min().unwrap_or(0);
        let checks = UploadChecks { sha256: start.sha256, bytes_max };
        let sink = ImageSink::open(&client, 0, Target::UploadUuid(upload.clone()), checks);
        let mut sink = sink.await.map_err(&failed)?;
        let (content, warnings) = loop {
            match next_part(&mut parts).await {
                Ok(Some(Part::Chunk(chunk))) => sink.write(chunk).await.map_err(&failed)?,
                Ok(Some(Part::End(end))) => break sink.finish(end.file_bytes).await.map_err(&failed)?,
                other @ (Ok(Some(Part::Start(_)) | None) | Err(_)) => {
                    sink.abort().await;
                    return Err(other
                        .err()
                        .unwrap_or_else(|| invalid("the upload ended before its last message")));
                }
            }
        };
        if let Some(abandoned) = turn.and_then(|turn| turn.finish(uuid)) {
            // Nodes delete it after a day if this fails. The UUID of an upload is never that of an image.
            drop(crate::leader::hosts::images::delete(&self.0, abandoned).await);
        }
        let (node, content) = (client.name().to_string(), Some(content.into()));
        Ok(Response::new(v1::UploadImageResponse { node, upload, content, warnings }))
    }

    async fn discard_upload(
        &self,
        request: Request<v1::DiscardUploadRequest>,
    ) -> Result<Response<v1::DiscardUploadResponse>, Status> {
        let (call, request) = (ClientRequest::of(&request)?, request.into_inner());
        let node = NodeName::parse(&request.node).map_err(invalid)?;
        let upload = Uuid::parse_str(&request.upload).map_err(|_| invalid("upload must be a UUID"))?;
        if !self.1.project_of(upload).is_some_and(|it| call.who.rights.allow(Some(it), ClientRole::Operator))
        {
            call.who.require(Need::Cluster(ClientRole::Admin), "discarding an upload").map_err(denied)?;
        }
        if let Some(image) = self.0.cluster()?.images.values().find(|image| image.uuid == upload) {
            return Err(invalid(format!("{upload} is image {0}: use gnt-os remove {0}", image.name)));
        }
        let client =
            self.0.nodes.node(&node).map_err(|error| Status::failed_precondition(error.to_string()))?;
        client.delete_image(upload).await.map_err(node_failed(&client))?;
        Ok(Response::new(v1::DiscardUploadResponse {}))
    }
}
