//! The service for balancing and capacity planning. Its searches run on a thread of their own, over a snapshot.

mod measured;
mod scripts;

use std::{collections::BTreeSet, sync::Arc};

use muster_core::{
    engine::PlaceQuery,
    model::Cluster,
    placement::{self, BalanceOptions, BalancePlan, CapacityRequest, Model, Size},
};
use muster_proto::{
    convert::placement::{balance_plan, capacity_request},
    v1::{self, placement_service_server::PlacementService},
};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::{Request, Response, Status};

use self::scripts::Scripts;
use super::{access::ClientRequest, permits::in_turn};
use crate::leader::state::LeaderState;

/// One search at a time, so that readers cannot take more than one core from the master.
static SEARCHES: Semaphore = Semaphore::const_new(1);
/// A script that fails may do so for every instance.
const WARNINGS_MAX: usize = 20;

pub(super) struct Placement(pub(super) Arc<LeaderState>);

async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, Status> {
    let found = spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))?;
    found.map_err(Status::failed_precondition)
}

async fn snapshot(term: &LeaderState) -> Result<(Model, Arc<Cluster>), Status> {
    let (cluster, hosts) = (term.handle.cluster()?, term.hosts());
    compute(move || Ok((Model::of(&cluster, &hosts), cluster))).await
}

async fn search(model: Model, options: BalanceOptions) -> Result<(BalancePlan, Model), Status> {
    compute(move || Ok((placement::balance(&model, &options)?, model))).await
}

/// Asks the scripts about the instances that would move. Only if they object does it ask about all others,
/// and search again.
async fn balance(
    term: Arc<LeaderState>,
    user: String,
    request: v1::PlanBalanceRequest,
) -> Result<v1::BalancePlan, Status> {
    let ((mut model, cluster), options) = (snapshot(&term).await?, BalanceOptions::from(&request));
    let (scripts, mut warnings) =
        (Scripts { handle: &term.handle, cluster: &cluster, user: &user }, Vec::new());
    if request.weigh_load {
        let (nodes, cluster, group) = (term.handle.nodes.clone(), cluster.clone(), options.group.clone());
        (warnings, model) =
            compute(move || Ok((measured::weigh(&mut model, &nodes, &cluster, group.as_deref())?, model)))
                .await?;
    }
    let before_permille = model.peak_load_permille();
    let (mut plan, mut model) = search(model, options.clone()).await?;
    if !plan.moves.is_empty() && scripts.exist(&mut warnings).await? {
        let moved = BTreeSet::from_iter(plan.moves.iter().map(|step| step.instance.clone()));
        let (first, others) =
            placement::movable(&model, &options).into_iter().partition(|it| moved.contains(it));
        warnings.extend(scripts.veto(&mut model, first).await?);
        if plan.moves.iter().any(|step| model.is_vetoed(step)) {
            warnings.extend(scripts.veto(&mut model, others).await?);
            (plan, _) = search(model, options).await?;
        }
    }
    let more = warnings.split_off(warnings.len().min(WARNINGS_MAX)).len();
    warnings.extend((more > 0).then(|| format!("and {more} more")));
    let peak_load = request
        .weigh_load
        .then(|| v1::PeakLoad { before_permille, after_permille: plan.end.peak_load_permille() });
    compute(move || Ok(v1::BalancePlan { warnings, peak_load, ..balance_plan(plan, request.with_end_state) }))
        .await
}

async fn capacity(
    term: Arc<LeaderState>,
    user: String,
    mut request: CapacityRequest,
) -> Result<v1::Capacity, Status> {
    let (model, cluster) = snapshot(&term).await?;
    let (scripts, mut warnings) =
        (Scripts { handle: &term.handle, cluster: &cluster, user: &user }, Vec::new());
    if scripts.exist(&mut warnings).await? {
        let size =
            Size::of(&request, &model, Some(&cluster)).map_err(|why| Status::failed_precondition(why.0))?;
        let vetoes = scripts.ask(PlaceQuery::for_capacity(&cluster, &request, size)).await;
        let vetoes = vetoes.map_err(Status::failed_precondition)?;
        request.vetoes = vetoes.into_iter().map(|(node, why)| (node.into(), why)).collect();
    }
    let counted = compute(move || placement::capacity(model, Some(&cluster), &request)).await?;
    Ok(v1::Capacity { warnings, ..counted.into() })
}

impl PlacementService for Placement {
    async fn plan_balance(
        &self,
        request: Request<v1::PlanBalanceRequest>,
    ) -> Result<Response<v1::BalancePlan>, Status> {
        let user = ClientRequest::of(&request)?.user();
        in_turn(&SEARCHES, balance(self.0.clone(), user, request.into_inner())).await?.map(Response::new)
    }

    async fn get_capacity(
        &self,
        request: Request<v1::GetCapacityRequest>,
    ) -> Result<Response<v1::Capacity>, Status> {
        let user = ClientRequest::of(&request)?.user();
        let request = capacity_request(request.into_inner())?;
        in_turn(&SEARCHES, capacity(self.0.clone(), user, request)).await?.map(Response::new)
    }

    async fn export_state(
        &self,
        _: Request<v1::ExportStateRequest>,
    ) -> Result<Response<v1::ExportStateResponse>, Status> {
        let term = self.0.clone();
        let export = async move {
            let (model, _) = snapshot(&term).await?;
            compute(move || Ok(v1::ExportStateResponse { text: placement::text::write(&model) })).await
        };
        in_turn(&SEARCHES, export).await?.map(Response::new)
    }
}
