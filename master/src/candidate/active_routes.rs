//! The gRPC routes currently served: one set on a standby, another once the daemon is the master. Connections survive
//! the switch.

use std::{convert::Infallible, pin::Pin, sync::Arc, task};

use arc_swap::ArcSwap;
use http::HeaderValue;
use muster_host::{ClusterLevel, Level};
use muster_proto::transport::{Verdict, WARNING, hold_to_level, is_for_clients, needs_upgrade, unknown};
use tonic::{
    body::Body,
    service::{AxumBody, Routes},
};
use tower::{Service, ServiceExt};

/// The routes served in addition to those of every daemon and those between candidates. Clones share them.
#[derive(Clone)]
pub(crate) struct ActiveRoutes {
    serving: Arc<ArcSwap<Serving>>,
    level: ClusterLevel,
}

#[derive(Default)]
struct Serving {
    routes: Routes,
    /// `None` for a daemon that is not the master.
    master: Option<MasterStatus>,
}

/// What only the master knows of the cluster.
pub(crate) struct MasterStatus {
    /// Says why the master can change nothing at present.
    pub(crate) trouble: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    pub(crate) hosts_to_upgrade: Box<dyn Fn() -> Vec<String> + Send + Sync>,
}

impl ActiveRoutes {
    pub(crate) fn new(level: ClusterLevel) -> Self {
        Self { serving: Arc::default(), level }
    }

    /// Serves this from the next request on.
    pub(crate) fn set(&self, routes: Routes, master: Option<MasterStatus>) {
        self.serving.store(Arc::new(Serving { routes, master }));
    }

    /// Whether that is what a master serves.
    pub(crate) fn is_master(&self) -> bool {
        self.serving.load().master.is_some()
    }

    /// Holds a client's request to the cluster's level. A standby does so too, because it may pass the request to an old master.
    fn checked(&self, request: http::Request<Body>) -> (http::Request<Body>, Verdict) {
        if !is_for_clients(request.uri().path()) {
            return (request, Verdict::default());
        }
        if self.level.get() == Level::CURRENT {
            return hold_to_level(request, Level::CURRENT, unknown);
        }
        let serving = self.serving.clone();
        hold_to_level(request, Level::PREVIOUS, move |part| {
            let hosts = serving.load().master.as_ref().map(|master| (master.hosts_to_upgrade)());
            needs_upgrade(part, &hosts.unwrap_or_default())
        })
    }
}

impl Service<http::Request<AxumBody>> for ActiveRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<AxumBody>) -> Self::Future {
        let serving = self.serving.load_full();
        let (request, verdict) = self.checked(request.map(Body::new));
        Box::pin(async move {
            let mut answer = verdict.apply(serving.routes.clone().oneshot(request).await)?;
            let trouble = serving.master.as_ref().and_then(|master| (master.trouble)());
            if let Some(Ok(trouble)) = trouble.map(|text| HeaderValue::from_bytes(text.as_bytes())) {
                answer.headers_mut().insert(WARNING, trouble);
            }
            Ok(answer)
        })
    }
}
