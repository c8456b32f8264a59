//! The services that every daemon provides: health, and both versions of reflection that clients use.
use std::{
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use tonic::{server::NamedService, service::Routes};
use tonic_health::server::HealthReporter;
use tonic_reflection::server::Builder;
use tower::{Service, ServiceExt, util::Oneshot};

/// Routes with health (serving) and reflection v1 and v1alpha, to which a daemon adds its own services, and the
/// handle by which it changes its health.
pub fn common_services() -> (Routes, HealthReporter) {
    let (reporter, health) = tonic_health::server::health_reporter();
    let routes = Routes::new(health)
        .add_service(Lazy::new(|| reflection().build_v1().expect("the build has made the descriptors")))
        .add_service(Lazy::new(|| reflection().build_v1alpha().expect("the build has made the descriptors")));
    (routes, reporter)
}

fn reflection() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(crate::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// A service that is made at its first call. Reflection would be most of a daemon's start, and few are ever asked for it.
#[derive(Clone)]
struct Lazy<S> {
    make: fn() -> S,
    service: Arc<OnceLock<S>>,
}

impl<S> Lazy<S> {
    fn new(make: fn() -> S) -> Self {
        Self { make, service: Arc::default() }
    }
}

impl<S: NamedService> NamedService for Lazy<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<R> + Clone, R> Service<R> for Lazy<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Oneshot<S, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        self.service.get_or_init(self.make).clone().oneshot(request)
    }
}
