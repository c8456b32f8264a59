//! The gRPC service of the present state.

use std::sync::Arc;

use muster_proto::v1::{self, present_state_service_server::PresentStateService};
use tonic::{Request, Response, Status, Streaming};

use super::{audit, events::Events, replay};
use crate::{leader::state::LeaderState, services::access::ClientRequest};

pub(crate) struct PresentStates(pub(crate) Arc<LeaderState>);

impl PresentStateService for PresentStates {
    type AuditGuardsStream = Events<v1::GuardAuditEvent>;

    async fn audit_guards(
        &self,
        request: Request<Streaming<v1::GuardAuditInput>>,
    ) -> Result<Response<Self::AuditGuardsStream>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(audit::open(Arc::clone(&self.0), &call, request.into_inner()).await?))
    }

    type ReplayPresentStateStream = Events<v1::ReplayEvent>;

    async fn replay_present_state(
        &self,
        request: Request<v1::ReplayRequest>,
    ) -> Result<Response<Self::ReplayPresentStateStream>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(replay::open(self.0.handle.clone(), &call, request.into_inner())?))
    }
}
