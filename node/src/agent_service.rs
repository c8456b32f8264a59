//! The gRPC service that every node daemon provides to its master.

use std::sync::Arc;

use muster_core::{calls::AliveJobs, names::NodeName};
use muster_host::{error_chain, wall_clock_ms};
use muster_proto::{
    transport::{FENCE_LIMIT, LEASE_LIMIT, PROTOCOLS, Peer, check_protocols, incompatible},
    v1::{self, agent_service_server::AgentService},
};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use crate::{
    Access, Agent, CallId, Events, Facts, MasterContext, Requests, Signed, Trust,
    fence::{Fencing, fence},
    master_address::{HeldAddress, wanted},
    node_state, parse_key,
};

/// Calls that one request may withdraw: a phase of hooks is tried three times.
const END_CALLS_MAX: usize = 16;

/// The implementation of the agent service, which also holds the master address on this host.
pub(crate) struct AgentGrpc(pub(crate) Arc<Agent>, pub(crate) HeldAddress);

fn node_name(text: &str) -> Result<NodeName, Status> {
    NodeName::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// An instance and its generation.
fn present(wire: &v1::InstanceGeneration) -> Result<(Uuid, u64), Status> {
    let instance = wire.instance_uuid.parse();
    let instance = instance.map_err(|_| Status::invalid_argument("invalid instance uuid"))?;
    Ok((instance, wire.generation))
}

impl AgentService for AgentGrpc {
    type WatchStream = Events<v1::NodeState>;

    async fn hello(&self, request: Request<v1::HelloRequest>) -> Result<Response<v1::HelloResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let context = MasterContext::parse(request.context)?;
        let name = node_name(&request.node_name)?;
        check_protocols((name.as_str(), PROTOCOLS), ("the master", &request.version), request.protocols)
            .map_err(incompatible)?;
        let guests = request.guests.iter().map(present).collect::<Result<Vec<_>, _>>()?;
        let alive = AliveJobs {
            all: request.alive_jobs.into_iter().collect(),
            ending: request.ending_jobs.into_iter().collect(),
        };
        let trust = request.trust.map(|trust| Trust::parse(Some(trust))).transpose()?;
        let terms = (name, trust);
        let (of_parts, ended) = self.0.hello(&peer, context, terms, alive, guests).await?;
        tracing::info!(%peer, epoch = context.epoch, version = request.version, ended, "a master has connected");
        let member = self.0.membership();
        Ok(Response::new(v1::HelloResponse {
            version: muster_host::VERSION.to_owned(),
            protocols: Some(PROTOCOLS),
            now_ms: wall_clock_ms(),
            serial_seen: member.as_ref().map_or(0, |member| member.serial_seen),
            epoch_seen: member.as_ref().map_or(0, |member| member.epoch_seen),
            facts_serial: self.0.facts().serial(),
            access: self.0.facts().register(),
            hooks_only: !self.0.runs_guests(),
            ..of_parts
        }))
    }

    async fn end_job(
        &self,
        request: Request<v1::EndJobRequest>,
    ) -> Result<Response<v1::EndJobResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        // Not held while the runs end: that takes seconds, and nothing of this job begins meanwhile.
        drop(self.0.admit(&peer, MasterContext::parse(request.context)?, Access::Write).await?);
        let calls = request.call_ids.iter().map(|id| CallId::parse(id)).collect::<Result<Vec<_>, _>>();
        let calls = calls.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if calls.len() > END_CALLS_MAX {
            return Err(Status::invalid_argument(format!(
                "too many call ids: at most {END_CALLS_MAX} are allowed"
            )));
        }
        let ended = self.0.end_job(request.job_id, &calls).await?;
        Ok(Response::new(v1::EndJobResponse { ended: u32::try_from(ended).unwrap_or(u32::MAX) }))
    }

    async fn put_facts(
        &self,
        request: Request<v1::PutFactsRequest>,
    ) -> Result<Response<v1::PutFactsResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let context = MasterContext::parse(request.context)?;
        let facts = Facts::parse(request.facts)?;
        let _turn = self.0.admit(&peer, context, Access::Write).await?;
        let facts_serial = self.0.put_facts(context.epoch, facts).await?;
        Ok(Response::new(v1::PutFactsResponse { facts_serial }))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let context = MasterContext::parse(request.context)?;
        let _turn = self.0.admit(&peer, context, Access::Read).await?;
        self.0.space().set_remotes(request.remote_directories);
        Ok(Response::new(node_state::watch(Arc::clone(&self.0), context, request.refresh_host)))
    }

    async fn make_signing_request(
        &self,
        request: Request<v1::MakeSigningRequestRequest>,
    ) -> Result<Response<v1::MakeSigningRequestResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let context = MasterContext::parse(request.into_inner().context)?;
        let _turn = self.0.admit(&peer, context, Access::Write).await?;
        let Requests { own, data } = self.0.make_signing_request().await?;
        Ok(Response::new(v1::MakeSigningRequestResponse { csr_der: own, data_csr_der: data }))
    }

    async fn install_certificate(
        &self,
        request: Request<v1::InstallCertificateRequest>,
    ) -> Result<Response<v1::InstallCertificateResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let context = MasterContext::parse(request.context)?;
        let name = node_name(&request.node_name)?;
        let _turn = self.0.admit(&peer, context, Access::Write).await?;
        let trust = Trust::parse(request.trust)?;
        let signed = Signed {
            ca_pem: trust.ca_pem,
            certificate_pem: request.certificate_pem,
            data_certificate_pem: request.data_certificate_pem,
        };
        let fingerprint = self.0.install_certificate(context, name, trust.master_key, signed).await?;
        tracing::info!(fingerprint, "a certificate was installed");
        Ok(Response::new(v1::InstallCertificateResponse { fingerprint }))
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let context = MasterContext::parse(request.into_inner().context)?;
        let _turn = self.0.admit(&peer, context, Access::Write).await?;
        // Spawned: a caller that goes away must not leave half a membership.
        let agent = Arc::clone(&self.0);
        let left = tokio::spawn(async move { agent.leave().await }).await;
        left.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(v1::LeaveResponse {}))
    }

    async fn trust_master(
        &self,
        request: Request<v1::TrustMasterRequest>,
    ) -> Result<Response<v1::TrustMasterResponse>, Status> {
        let is_local = matches!(Peer::of(&request)?, Peer::Unix { .. });
        let key = parse_key(&request.into_inner().master_key)?;
        if !is_local {
            return Err(Status::failed_precondition(
                "only root on this host can change the trusted master key",
            ));
        }
        if self.0.membership().is_none() {
            return Err(Status::failed_precondition("this host is not in a cluster"));
        }
        self.0.trust_master(key).await?;
        Ok(Response::new(v1::TrustMasterResponse {}))
    }

    async fn fence(
        &self,
        request: Request<Streaming<v1::FenceRequest>>,
    ) -> Result<Response<v1::FenceResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let mut messages = request.into_inner();
        let first = timeout(LEASE_LIMIT, messages.message()).await;
        let first =
            first.map_err(|_| Status::deadline_exceeded("timed out waiting for the first message"))??;
        let start = first.and_then(|first| first.start);
        let start =
            start.ok_or_else(|| Status::invalid_argument("the first message must name the node to fence"))?;
        let (context, job) = (MasterContext::parse(start.context.clone())?, start.job_id);
        let what = Fencing::parse(start)?;
        let turn = self.0.admit(&peer, context, Access::Write).await?;
        tracing::info!(job, node = %what.node, command = what.command, %peer, "running the fence command");
        let lease = self.0.leases().begin(context, job);
        let agent = Arc::clone(&self.0);
        // Spawned: what the caller does not wait for is ended in order.
        let fencing = tokio::spawn(async move {
            let over = lease.over(messages, agent.stopping());
            fence(agent.commands_dir(), what, FENCE_LIMIT, over).await
        });
        drop(turn);
        let fenced = fencing.await.map_err(|error| Status::internal(error.to_string()))?;
        let failure = fenced.err().map(|error| error_chain(&error));
        tracing::info!(job, failure, "the fence command has finished");
        Ok(Response::new(v1::FenceResponse { failure }))
    }

    async fn hold_address(
        &self,
        request: Request<v1::HoldAddressRequest>,
    ) -> Result<Response<v1::HoldAddressResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let context = MasterContext::parse(request.context.clone())?;
        let wanted = wanted(&request)?;
        let turn = self.0.admit(&peer, context, Access::Write).await?;
        let held = self.1.hold(&self.0, turn, context, wanted, request).await;
        Ok(Response::new(v1::HoldAddressResponse { failure: held.err() }))
    }
}
