//! The gRPC routes currently served: one set on a standby, another once the daemon is the master. Connections survive
//! the switch.

use std::{convert::Infallible, pin::Pin, sync::Arc, task};

use arc_swap::ArcSwap;
use http::HeaderValue;
use muster_proto::transport::WARNING;
use tonic::{
    body::Body,
    service::{AxumBody, Routes},
};
use tower::{Service, ServiceExt};

/// The routes served in addition to those of every daemon and those between candidates. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct ActiveRoutes(Arc<ArcSwap<Serving>>);

#[derive(Default)]
struct Serving {
    routes: Routes,
    /// Says why the master can change nothing at present; `None` for a daemon that is not the master.
    trouble: Option<WarningFn>,
}

pub(crate) type WarningFn = Arc<dyn Fn() -> Option<String> + Send + Sync>;

impl ActiveRoutes {
    /// Serves this from the next request on.
    pub(crate) fn set(&self, routes: Routes, trouble: Option<WarningFn>) {
        self.0.store(Arc::new(Serving { routes, trouble }));
    }

    /// Whether that is what a master serves.
    pub(crate) fn is_master(&self) -> bool {
        self.0.load().trouble.is_some()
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
        let serving = self.0.load_full();
        Box::pin(async move {
            let mut answer = serving.routes.clone().oneshot(request).await?;
            let trouble = serving.trouble.as_ref().and_then(|trouble| trouble());
            if let Some(Ok(trouble)) = trouble.map(|text| HeaderValue::from_bytes(text.as_bytes())) {
                answer.headers_mut().insert(WARNING, trouble);
            }
            Ok(answer)
        })
    }
}
