//! The gRPC service by which the master carries copies of its hook scripts between the candidates.

use std::sync::Arc;

use muster_core::hooks::{Digest, HookOrigin, HookSet};
use muster_host::error_chain;
use muster_node::{Access, Agent, MasterContext};
use muster_proto::{
    convert::hookset::{entry, parse_entry},
    transport::Peer,
    v1::{self, node_hook_copy_service_server::NodeHookCopyService},
};
use tokio::{sync::Mutex, task::spawn_blocking};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::invalid;
use crate::{
    copies::{CopyError, HookCopies},
    hookset::HookSets,
};

pub(crate) struct CopyGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) copies: Arc<HookCopies>,
    pub(crate) sets: Arc<HookSets>,
    /// Held by the one thread that works for this service, so that a hanging `hooks_dir` does not cost one for each poll.
    pub(crate) turn: Arc<Mutex<()>>,
}

fn status(error: CopyError) -> Status {
    Status::failed_precondition(error_chain(&error))
}

impl CopyGrpc {
    /// Admits a call, and does its work on a thread that may block.
    async fn serve<T: Send + 'static>(
        &self,
        peer: Peer,
        context: Option<v1::CallContext>,
        access: Access,
        work: impl FnOnce(&HookCopies) -> Result<T, Status> + Send + 'static,
    ) -> Result<Response<T>, Status> {
        let context = MasterContext::parse(context)?;
        let turn = Arc::clone(&self.turn).lock_owned().await;
        drop(self.agent.admit(&peer, context, access).await?);
        if self.agent.membership().is_none() {
            return Err(Status::failed_precondition("this host is not in a cluster"));
        }
        let (agent, copies) = (Arc::clone(&self.agent), Arc::clone(&self.copies));
        let done = spawn_blocking(move || {
            let _held = turn;
            let had_files = copies.has_files();
            let result = work(&copies);
            if copies.has_files() != had_files {
                agent.changed();
            }
            result
        });
        done.await.map_err(|error| Status::internal(error.to_string()))?.map(Response::new)
    }
}

impl NodeHookCopyService for CopyGrpc {
    async fn read_hook_origin(
        &self,
        request: Request<v1::ReadHookOriginRequest>,
    ) -> Result<Response<v1::ReadHookOriginResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::ReadHookOriginRequest { context } = request.into_inner();
        let name = self.agent.node_name();
        self.serve(peer, context, Access::Read, move |copies| {
            let (origin, omitted) = copies.read_origin(name).map_err(status)?;
            Ok(v1::ReadHookOriginResponse { origin: Some(origin.into()), omitted })
        })
        .await
    }

    async fn set_hook_origins(
        &self,
        request: Request<v1::SetHookOriginsRequest>,
    ) -> Result<Response<v1::SetHookOriginsResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::SetHookOriginsRequest { context, origins } = request.into_inner();
        self.serve(peer, context, Access::Write, move |copies| {
            let origins: Result<Vec<HookOrigin>, _> = origins.into_iter().map(HookOrigin::try_from).collect();
            let (id, versions) = copies.set_origins(origins.map_err(invalid)?).map_err(status)?;
            let versions = versions.iter().map(|(origin, digest)| (origin.to_string(), digest.to_string()));
            Ok(v1::SetHookOriginsResponse { id: id.to_string(), versions: versions.collect() })
        })
        .await
    }

    async fn get_hook_copy(
        &self,
        request: Request<v1::GetHookCopyRequest>,
    ) -> Result<Response<v1::HookSetEntries>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::GetHookCopyRequest { context, origin_id } = request.into_inner();
        self.serve(peer, context, Access::Read, move |copies| {
            let set = copies.get(Uuid::parse_str(&origin_id).map_err(invalid)?).map_err(status)?;
            let entries = set.entries().map(entry).collect();
            Ok(v1::HookSetEntries { entries })
        })
        .await
    }

    async fn put_hook_copy(
        &self,
        request: Request<v1::PutHookCopyRequest>,
    ) -> Result<Response<v1::HookFilesWanted>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::PutHookCopyRequest { context, origin_id, list } = request.into_inner();
        self.serve(peer, context, Access::Write, move |copies| {
            let origin = Uuid::parse_str(&origin_id).map_err(invalid)?;
            let mut entries = Vec::new();
            for wire in list.unwrap_or_default().entries {
                entries.push(parse_entry(wire).map_err(invalid)?);
            }
            let lacking = copies.put(origin, HookSet::try_from(entries).map_err(invalid)?).map_err(status)?;
            let sha256 = lacking.iter().map(|digest| digest.as_bytes().to_vec()).collect();
            Ok(v1::HookFilesWanted { sha256 })
        })
        .await
    }

    async fn get_hook_copy_file(
        &self,
        request: Request<v1::GetHookCopyFileRequest>,
    ) -> Result<Response<v1::HookFilePiece>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::GetHookCopyFileRequest { context, sha256, offset } = request.into_inner();
        self.serve(peer, context, Access::Read, move |copies| {
            let digest = Digest::from_slice(&sha256).map_err(invalid)?;
            let offset = usize::try_from(offset).map_err(invalid)?;
            let (data, last) = copies.get_piece(digest, offset).map_err(status)?;
            Ok(v1::HookFilePiece { sha256, data, last })
        })
        .await
    }

    async fn put_hook_copy_file(
        &self,
        request: Request<v1::PutHookCopyFileRequest>,
    ) -> Result<Response<v1::PutHookCopyFileResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::PutHookCopyFileRequest { context, piece, offset } = request.into_inner();
        self.serve(peer, context, Access::Write, move |copies| {
            let piece = piece.unwrap_or_default();
            let digest = Digest::from_slice(&piece.sha256).map_err(invalid)?;
            let offset = usize::try_from(offset).map_err(invalid)?;
            copies.put_piece(&digest, offset, &piece.data, piece.last).map_err(status)?;
            Ok(v1::PutHookCopyFileResponse {})
        })
        .await
    }

    async fn check_hook_copies(
        &self,
        request: Request<v1::CheckHookCopiesRequest>,
    ) -> Result<Response<v1::CheckHookCopiesResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let sets = Arc::clone(&self.sets);
        self.serve(peer, request.into_inner().context, Access::Read, move |copies| {
            let set = sets.current().ok().flatten().map(|set| set.path);
            Ok(copies.check(set.as_deref()))
        })
        .await
    }
}
