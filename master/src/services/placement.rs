//! The service for balancing and capacity planning. Its searches run on a thread of their own, over a snapshot.

use std::sync::Arc;

use muster_core::{
    model::Cluster,
    placement::{self, Model},
};
use muster_proto::{
    convert::placement::{balance_plan, capacity_request},
    v1::{self, placement_service_server::PlacementService},
};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::{Request, Response, Status};

use super::permits::in_turn;
use crate::leader::state::LeaderState;

/// One search at a time, so that readers cannot take more than one core from the master.
static SEARCHES: Semaphore = Semaphore::const_new(1);

pub(super) struct Placement(pub(super) Arc<LeaderState>);

impl Placement {
    async fn search<T: Send + 'static>(
        &self,
        search: impl FnOnce(Model, &Cluster) -> Result<T, String> + Send + 'static,
    ) -> Result<Response<T>, Status> {
        let term = self.0.clone();
        let found = in_turn(&SEARCHES, async move {
            let (cluster, hosts) = (term.handle.cluster()?, term.hosts());
            let found = spawn_blocking(move || search(Model::of(&cluster, &hosts), &cluster)).await;
            found.map_err(|error| Status::internal(error.to_string()))?.map_err(Status::failed_precondition)
        });
        found.await?.map(Response::new)
    }
}

#[tonic::async_trait]
impl PlacementService for Placement {
    async fn plan_balance(
        &self,
        request: Request<v1::PlanBalanceRequest>,
    ) -> Result<Response<v1::BalancePlan>, Status> {
        let request = request.into_inner();
        let plan = move |model: Model, _: &Cluster| {
            Ok(balance_plan(placement::balance(&model, &(&request).into())?, request.with_end_state))
        };
        self.search(plan).await
    }

    async fn get_capacity(
        &self,
        request: Request<v1::GetCapacityRequest>,
    ) -> Result<Response<v1::Capacity>, Status> {
        let request = capacity_request(request.into_inner())?;
        self.search(move |model, cluster| Ok(placement::capacity(model, Some(cluster), &request)?.into()))
            .await
    }

    async fn export_state(
        &self,
        _: Request<v1::ExportStateRequest>,
    ) -> Result<Response<v1::ExportStateResponse>, Status> {
        self.search(|model, _| Ok(v1::ExportStateResponse { text: placement::text::write(&model) })).await
    }
}
