//! The service through which the master sets the firewall's policy, reads its counters and moves its connections.

use std::sync::Arc;

use muster_host::error_chain;
use muster_node::{Access, Agent, MasterContext};
use muster_proto::{
    convert::{
        fields,
        firewall::{MESSAGE_BYTES_MAX, read_policy},
    },
    transport::Peer,
    v1::{
        self,
        node_firewall_service_server::{NodeFirewallService, NodeFirewallServiceServer},
    },
};
use tonic::{Request, Response, Status};

use super::task_status;
use crate::network::firewall::{self, FirewallError};

pub(crate) struct FirewallGrpc(pub(crate) Arc<Agent>);

fn failed(error: &FirewallError) -> Status {
    Status::internal(error_chain(error))
}

impl FirewallGrpc {
    pub(crate) fn into_server(self) -> NodeFirewallServiceServer<Self> {
        NodeFirewallServiceServer::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Checks the caller. The turn is not held while nft runs, which would delay a new master; that one corrects the policy.
    async fn admit<T>(
        &self,
        request: &Request<T>,
        context: Option<v1::CallContext>,
        access: Access,
    ) -> Result<(), Status> {
        self.0.admit(Peer::of(request)?, MasterContext::parse(context)?, access).await.map(drop)
    }
}

impl NodeFirewallService for FirewallGrpc {
    async fn set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::FirewallState>, Status> {
        self.admit(&request, request.get_ref().context.clone(), Access::Write).await?;
        let wire =
            request.into_inner().policy.ok_or_else(|| Status::invalid_argument("policy is missing"))?;
        // On a task of its own, because a caller that goes away must not interrupt it.
        let set = tokio::spawn(firewall::set_policy(wire.digest.clone(), read_policy(wire)?));
        set.await.map_err(|error| task_status(&error))?.map(Response::new).map_err(|error| failed(&error))
    }

    async fn read_counters(
        &self,
        request: Request<v1::ReadCountersRequest>,
    ) -> Result<Response<v1::ReadCountersResponse>, Status> {
        self.admit(&request, request.get_ref().context.clone(), Access::Read).await?;
        let counters = firewall::counters().await.map_err(|error| failed(&error))?;
        Ok(Response::new(v1::ReadCountersResponse { counters }))
    }

    async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Result<Response<v1::TrackedConnections>, Status> {
        self.admit(&request, request.get_ref().context.clone(), Access::Read).await?;
        let nics = request.get_ref().nic_uuids.iter().map(|text| fields::uuid("nic_uuids", text));
        let found = firewall::list_connections(&nics.collect::<Result<Vec<_>, _>>()?).await;
        let connections = found.map_err(|error| failed(&error))?.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::TrackedConnections { connections }))
    }

    async fn add_connections(
        &self,
        request: Request<v1::AddConnectionsRequest>,
    ) -> Result<Response<v1::AddConnectionsResponse>, Status> {
        self.admit(&request, request.get_ref().context.clone(), Access::Write).await?;
        let connections =
            request.into_inner().connections.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        firewall::add_connections(connections).await.map_err(|error| failed(&error))?;
        Ok(Response::new(v1::AddConnectionsResponse {}))
    }
}
