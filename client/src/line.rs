//! The channel to the master, which adds a token, or the identity of a gateway's user, to each call.
//!
//! A master of the previous release ignores what it does not know, so the channel holds requests to the cluster's level.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::HeaderMap;
use muster_host::{Level, VERSION};
use muster_proto::{
    transport::{hold_to_level, may_be_new, needs_upgrade, release_without_cluster},
    v1::{ClusterInfo, GetClusterRequest, query_service_client::QueryServiceClient},
};
use tonic::{Code, Status, body::Body, service::interceptor::InterceptedService, transport::Channel};
use tower::{BoxError, Service, ServiceExt};

/// The level is checked for this method even while it has nothing new, so that no job reaches a master that is too old.
const SUBMIT: &str = "/muster.v1.OperationService/Submit";

/// The channel that carries calls to the master.
#[derive(Debug, Clone)]
pub struct Line {
    channel: Channel,
    headers: Arc<HeaderMap>,
    /// Whether the cluster is known to have this release's level. A level never falls, whichever host is the master.
    is_current: Arc<AtomicBool>,
}

impl Line {
    pub(crate) fn new(channel: Channel, headers: Arc<HeaderMap>, is_current: Arc<AtomicBool>) -> Self {
        Self { channel, headers, is_current }
    }

    /// Asks for the cluster. A daemon without one describes itself, and one that refuses the caller says nothing.
    async fn cluster(&self) -> Result<ClusterInfo, Status> {
        let headers = self.headers.clone();
        let channel = InterceptedService::new(self.channel.clone(), move |mut request: tonic::Request<()>| {
            request.metadata_mut().as_mut().extend(HeaderMap::clone(&headers));
            Ok(request)
        });
        let status = match QueryServiceClient::new(channel).get_cluster(GetClusterRequest {}).await {
            Ok(cluster) => return Ok(cluster.into_inner()),
            Err(status) => status,
        };
        if let Some(release) = release_without_cluster(&status) {
            let level = Level::of_release(release).map_or(0, |level| level.number);
            return Ok(ClusterInfo { version: release.to_owned(), level, ..ClusterInfo::default() });
        }
        // The call itself gets a refusal that says more.
        if status.code() == Code::PermissionDenied { Ok(ClusterInfo::default()) } else { Err(status) }
    }

    async fn call_at_level(self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let cluster = self.cluster().await?;
        if Level::of_release(&cluster.version).is_none() {
            return Err(too_old(&cluster.version).into());
        }
        if cluster.level >= Level::CURRENT.number {
            self.is_current.store(true, Ordering::Relaxed);
            return Ok(self.channel.oneshot(request).await?);
        }
        // A master of the previous release does not know that it is one of them.
        let is_old_master = cluster.hosts_to_upgrade.is_empty() && !cluster.master.is_empty();
        let hosts = if is_old_master { vec![cluster.master] } else { cluster.hosts_to_upgrade };
        let (request, verdict) =
            hold_to_level(request, Level::PREVIOUS, move |part| needs_upgrade(part, &hosts));
        Ok(verdict.apply(self.channel.oneshot(request).await)?)
    }
}

fn too_old(release: &str) -> Status {
    Status::failed_precondition(format!(
        "the master runs Muster {release:.32}, and a client of {VERSION} needs {} or later: upgrade the cluster, or use a client of \
         its release",
        Level::PREVIOUS.release
    ))
}

impl Service<http::Request<Body>> for Line {
    type Response = http::Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        request.headers_mut().extend(HeaderMap::clone(&self.headers));
        let path = request.uri().path();
        if !self.is_current.load(Ordering::Relaxed) && (path == SUBMIT || may_be_new(path)) {
            return Box::pin(self.clone().call_at_level(request));
        }
        let answer = self.channel.clone().oneshot(request);
        Box::pin(async { Ok(answer.await?) })
    }
}
