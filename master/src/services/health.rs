//! The health service: `gnt-cluster status`, `silence` and `events`.

mod events;
mod silences;
mod status;

use std::{path::PathBuf, sync::Arc};

use muster_proto::v1::{self, health_service_server::HealthService};
use tonic::{Request, Response, Status};

use super::access::ClientRequest;
use crate::leader::state::LeaderState;

pub(super) struct Health {
    term: Arc<LeaderState>,
    store: PathBuf,
    advice: Arc<status::AdviceCache>,
}

type Answer<T> = Result<Response<T>, Status>;

impl Health {
    pub(super) fn new(term: Arc<LeaderState>, store: PathBuf) -> Self {
        Health { term, store, advice: Arc::default() }
    }
}

impl HealthService for Health {
    type WatchEventsStream = events::Batches;

    async fn get_status(&self, request: Request<v1::GetStatusRequest>) -> Answer<v1::ClusterStatus> {
        status::get(self.term.clone(), self.advice.clone(), ClientRequest::of(&request)?)
            .await
            .map(Response::new)
    }

    async fn add_silence(&self, request: Request<v1::AddSilenceRequest>) -> Answer<v1::Silence> {
        silences::add(&self.term, &*ClientRequest::of(&request)?, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn remove_silence(&self, request: Request<v1::RemoveSilenceRequest>) -> Answer<v1::Silence> {
        silences::remove(&self.term, &*ClientRequest::of(&request)?, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn watch_events(&self, request: Request<v1::WatchEventsRequest>) -> Answer<events::Batches> {
        let (handle, call) = (self.term.handle.clone(), ClientRequest::of(&request)?);
        events::watch(handle, self.store.clone(), call, request.into_inner()).await.map(Response::new)
    }
}
