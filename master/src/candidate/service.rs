//! The gRPC service that the other master candidates call.

use std::sync::Arc;

use muster_host::error_chain;
use muster_proto::{
    transport::Peer,
    v1::{
        self, copy_part::Part, master_service_server::MasterService,
        master_service_server::MasterServiceServer,
    },
};
use muster_replica::Replica;
use tokio::{fs::File, io::AsyncWriteExt, task::block_in_place};
use tonic::{Request, Response, Status, Streaming};

use super::{Candidate, new_group::FORGOTTEN};
use crate::store::remove_database;

pub(crate) fn server(candidate: &Arc<Candidate>) -> MasterServiceServer<CandidateService> {
    MasterServiceServer::new(CandidateService(candidate.clone()))
        .max_decoding_message_size(usize::MAX)
        .max_encoding_message_size(usize::MAX)
}

/// The gRPC service for the other master candidates.
pub(crate) struct CandidateService(Arc<Candidate>);

impl CandidateService {
    /// This member, if it is the one that is meant.
    fn member(&self, to: &str) -> Result<Replica, Status> {
        let replica = self.0.replica().filter(|replica| replica.id().to_string() == to);
        replica
            .ok_or_else(|| Status::failed_precondition(format!("member {to} no longer exists on this host")))
    }
}

fn internal(error: impl std::error::Error) -> Status {
    Status::internal(error_chain(&error))
}

impl MasterService for CandidateService {
    async fn exchange(
        &self,
        request: Request<v1::GroupMessage>,
    ) -> Result<Response<v1::GroupMessage>, Status> {
        let v1::GroupMessage { to, body } = request.into_inner();
        let body = self.member(&to)?.receive(&body).await.map_err(internal)?;
        Ok(Response::new(v1::GroupMessage { to: String::new(), body }))
    }

    async fn take_copy(
        &self,
        request: Request<Streaming<v1::CopyPart>>,
    ) -> Result<Response<v1::GroupMessage>, Status> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|part| part.part);
        let Some(Part::Message(v1::GroupMessage { to, body })) = first else {
            return Err(Status::invalid_argument("a snapshot must start with its header message"));
        };
        let member = self.member(&to)?;
        // One at a time: the leader sends another only when it has given up the one before.
        let _turn = self.0.receiving.lock().await;
        let path = self.0.received();
        // What a process that died left beside the file must not be taken for a part of this one.
        block_in_place(|| remove_database(&path)).map_err(internal)?;
        let mut file = File::create(&path).await.map_err(internal)?;
        while let Some(part) = parts.message().await? {
            if let Some(Part::Data(data)) = part.part {
                file.write_all(&data).await.map_err(internal)?;
            }
        }
        file.sync_all().await.map_err(internal)?;
        drop(file);
        let body = member.receive_copy(&body, &path).await.map_err(internal)?;
        Ok(Response::new(v1::GroupMessage { to: String::new(), body }))
    }

    async fn invite(
        &self,
        request: Request<v1::InviteRequest>,
    ) -> Result<Response<v1::InviteResponse>, Status> {
        let v1::InviteRequest { cluster_uuid: _, member, keys } = request.into_inner();
        let replica = self.member(&member)?;
        let is_new = !keys.contains(&self.0.own.fingerprint.to_string());
        if is_new && !replica.state().members.is_empty() {
            // It left this group and did not hear of it, or has the copy of another one.
            self.0.give_way().map_err(internal)?;
            return Err(Status::unavailable(
                "this host is still moving an older store replica aside: try again in a moment",
            ));
        }
        self.0.listen_to(keys);
        Ok(Response::new(v1::InviteResponse {}))
    }

    async fn dismiss(
        &self,
        request: Request<v1::DismissRequest>,
    ) -> Result<Response<v1::DismissResponse>, Status> {
        self.member(&request.into_inner().member)?;
        self.0.begin_anew(FORGOTTEN).map_err(internal)?;
        Ok(Response::new(v1::DismissResponse {}))
    }

    async fn take_over(
        &self,
        request: Request<v1::TakeOverRequest>,
    ) -> Result<Response<v1::TakeOverResponse>, Status> {
        if !matches!(Peer::of(&request)?, Peer::Unix { .. }) {
            return Err(Status::failed_precondition("this request must be made on the host itself"));
        }
        self.0.take_over(request.into_inner().no_voting).await.map(Response::new)
    }
}
