//! Standby mode of a master candidate that is not the master: it reports which host is, and forwards local requests
//! there.

use std::{convert::Infallible, pin::Pin, sync::Arc, task, time::Duration};

use muster_host::{error_chain, tasks, wall_clock_ms};
use muster_proto::transport::{Identity, Peer};
use tokio::time::{Instant, sleep};
use tonic::{
    body::Body,
    service::{AxumBody, AxumRouter, Routes},
};
use tower::Service;

use super::{Candidate, CertifyError, active_routes::ActiveRoutes, tcp_port::TcpPort};
use crate::{
    pki::cluster_keys::{ClusterKeys, KeyError, LoadedKeys},
    store::{Reader, keys},
};

/// How often it looks whether clients are still shown the right certificate.
const LOOK_PERIOD: Duration = Duration::from_secs(2);

/// The same while the copy with the cluster's keys has not arrived.
const FIRST_PERIOD: Duration = Duration::from_millis(100);

/// A request waits no longer for an election, or for a master that begins anew: people want to know why nothing happens.
const PATIENCE: Duration = Duration::from_millis(900);
const LOOK_PAUSE: Duration = Duration::from_millis(10);

/// The service that handles every method while this daemon is not the master.
#[derive(Clone)]
pub(crate) struct Standby {
    pub(crate) candidate: Arc<Candidate>,
    /// What is served when it is.
    pub(crate) present: ActiveRoutes,
}

impl Standby {
    pub(crate) fn routes(self) -> Routes {
        Routes::from(AxumRouter::new().fallback_service(self))
    }

    async fn answer(self, request: http::Request<AxumBody>) -> http::Response<Body> {
        let is_local = matches!(request.extensions().get(), Some(Peer::Unix { .. }));
        if !is_local || self.candidate.state().members.is_empty() {
            return self.candidate.not_here().into_http();
        }
        let since = Instant::now();
        loop {
            if self.present.is_master() {
                let answer: Result<_, Infallible> = self.present.clone().call(request).await;
                return answer.unwrap_or_else(|never| match never {});
            }
            match self.candidate.find_master().await {
                Ok(master) => return self.candidate.pass_on(request, master).await,
                Err(why) if since.elapsed() > PATIENCE => return why.into_http(),
                Err(_) => sleep(LOOK_PAUSE).await,
            }
        }
    }
}

impl Service<http::Request<AxumBody>> for Standby {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<AxumBody>) -> Self::Future {
        let standby = self.clone();
        Box::pin(async move { Ok(standby.answer(request).await) })
    }
}

/// Returns when it is known who the master is, or that this host waits to be a candidate.
pub(crate) async fn settled(candidate: &Candidate) {
    while !candidate.state().members.is_empty() && !candidate.knows_master() {
        sleep(LOOK_PAUSE).await;
    }
}

/// Keeps the certificate that clients are shown. Never returns.
pub(crate) async fn run_certificate_renewal(candidate: &Candidate, port: &TcpPort) {
    let mut shown = None;
    loop {
        tasks::pass();
        if let Err(error) = certify(candidate, port, &mut shown) {
            tracing::warn!(
                error = error_chain(&error),
                "could not create the server certificate for clients"
            );
        }
        sleep(if shown.is_some() { LOOK_PERIOD } else { FIRST_PERIOD }).await;
    }
}

/// Makes it anew when the cluster's keys have changed since, or its end is near.
fn certify(candidate: &Candidate, port: &TcpPort, shown: &mut Option<String>) -> Result<(), CertifyError> {
    let store = candidate.store();
    if !store.exists() {
        return Ok(());
    }
    let Some(text) = Reader::open(&store)?.record(keys::CLUSTER_KEYS)? else { return Ok(()) };
    if shown.as_ref() == Some(&text) && !port.is_renewal_due() {
        return Ok(());
    }
    let keys = ClusterKeys::read(&text).map_err(KeyError::from)?;
    let held = LoadedKeys::read(keys).map_err(KeyError::from)?;
    let identity = Identity::master(held.keys.cluster, candidate.node());
    candidate.own.certify(&port.tls, held.masters_ca(), &identity, candidate.ip()?, wall_clock_ms())?;
    *shown = Some(text);
    Ok(())
}
