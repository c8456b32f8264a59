//! The services that every daemon provides: health, and both versions of reflection that clients use.
use std::{
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use tonic::{server::NamedService, service::Routes};
use tonic_health::server::HealthReporter;
use tonic_reflection::server::Builder;
use tower::{Service, ServiceExt, util::Oneshot};

use super::roles::master_service_names;

/// A function that describes a daemon's services.
type Describe = fn() -> Builder<'static>;

/// Routes with health (serving) and reflection v1 and v1alpha, to which a daemon adds its own services, and the
/// handle by which it changes its health.
pub fn common_services() -> (Routes, HealthReporter) {
    standard_services(descriptors)
}

/// Returns the same for a master daemon, whose reflection lists no service of a node daemon.
pub fn master_common_services() -> (Routes, HealthReporter) {
    standard_services(|| master_service_names().into_iter().fold(descriptors(), Builder::with_service_name))
}

fn standard_services(describe: Describe) -> (Routes, HealthReporter) {
    const VALID: &str = "the build has made the descriptors";
    let (reporter, health) = tonic_health::server::health_reporter();
    let routes = Routes::new(health)
        .add_service(Lazy::new(describe, |builder| builder.build_v1().expect(VALID)))
        .add_service(Lazy::new(describe, |builder| builder.build_v1alpha().expect(VALID)));
    (routes, reporter)
}

/// Registers every type that a client can receive, including the details of errors.
fn descriptors() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(crate::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
}

/// A service that is made at its first call. Reflection would be most of a daemon's start, and few are ever asked for it.
#[derive(Clone)]
struct Lazy<S> {
    describe: Describe,
    build: fn(Builder<'static>) -> S,
    service: Arc<OnceLock<S>>,
}

impl<S> Lazy<S> {
    fn new(describe: Describe, build: fn(Builder<'static>) -> S) -> Self {
        Self { describe, build, service: Arc::default() }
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
        self.service.get_or_init(|| (self.build)((self.describe)())).clone().oneshot(request)
    }
}
