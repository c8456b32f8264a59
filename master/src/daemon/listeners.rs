//! The daemon's listeners: a Unix socket for this host and a TCP port for the others. Their routes change when the
//! daemon becomes the master; connections survive the change.

use std::{convert::Infallible, net::IpAddr, sync::Arc};

use arc_swap::ArcSwapOption;
use muster_host::{
    error_chain,
    tasks::{self, Task},
};
use muster_proto::transport::{
    Admission, Certificate, Connections, HEALTH_WATCH, IdentityKind, NotAdmitted, Peer, Role, SocketPolicy,
    is_standard, master_common_services, serve_tls, serve_unix,
};
use tokio::{sync::mpsc::Receiver, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::{
    body::Body,
    service::{AxumBody, AxumRouter, Routes},
};
use tonic_health::{ServingStatus, server::HealthReporter};
use tower::{ServiceExt, service_fn};

use super::{
    local_socket::LocalSocket,
    start_error::{StartError, system},
};
use crate::{
    candidate::{
        self, Candidate,
        active_routes::{ActiveRoutes, MasterStatus},
        standby::Standby,
        tcp_port::{OpenPort, TcpPort},
    },
    pki::accepted_certificates::AcceptedCertificates,
};

/// Candidates are known by their keys. Whom the master accepts, it says itself; who asks another candidate is told where the
/// master is, and no request that came before is carried out by a daemon that becomes the master meanwhile.
struct Admissions {
    candidate: Arc<Candidate>,
    master: Arc<ArcSwapOption<AcceptedCertificates>>,
}

impl Admission for Admissions {
    fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted> {
        if matches!(certificate.identity.kind, IdentityKind::Master { .. }) {
            return self.candidate.admit(certificate);
        }
        match &*self.master.load() {
            Some(accepted) => accepted.admit(certificate),
            None => Err(self.candidate.not_here().into()),
        }
    }

    fn is_member(&self, address: IpAddr) -> bool {
        let accepted = self.master.load();
        self.candidate.is_member(address)
            || accepted.as_ref().is_some_and(|accepted| accepted.is_member(address))
    }

    fn leaves_clients_to_routes(&self) -> bool {
        true
    }
}

/// The routes of the TCP port. They differ from those of the local socket only in health and reflection.
#[derive(Clone)]
struct PortRoutes {
    common: Routes,
    /// Has a health service that serves only on the master.
    mastership: Routes,
    present: ActiveRoutes,
}

impl PortRoutes {
    fn into_routes(self) -> Routes {
        let port = service_fn(move |request| self.clone().answer(request));
        Routes::from(AxumRouter::new().fallback_service(port))
    }

    async fn answer(self, request: http::Request<AxumBody>) -> Result<http::Response<Body>, Infallible> {
        let is_anonymous = matches!(request.extensions().get::<Peer>(), Some(Peer::TlsAnonymous { .. }));
        if !is_anonymous || !is_standard(request.uri().path()) {
            return self.common.oneshot(request).await;
        }
        if request.uri().path() == HEALTH_WATCH {
            return self.mastership.oneshot(request).await;
        }
        // The master checks the caller's token, and a standby names the master.
        self.present.oneshot(request).await
    }
}

pub(crate) struct Listeners {
    present: ActiveRoutes,
    accepted: Arc<ArcSwapOption<AcceptedCertificates>>,
    pub(crate) connections: Connections,
    pub(crate) port: Arc<TcpPort>,
    local: JoinHandle<()>,
    /// The daemon's health, for this host and the other daemons.
    health: HealthReporter,
    /// The health that clients watch. Their stream stays open on a standby, so they learn of its election at once.
    mastership: HealthReporter,
}

impl Listeners {
    /// Serves on the local socket, and on the port whenever that is open.
    ///
    /// # Errors
    /// When the socket can't be used.
    pub(crate) async fn open(
        config: &muster_host::Config,
        socket: &LocalSocket,
        candidate: &Arc<Candidate>,
        stop: &CancellationToken,
    ) -> Result<Self, StartError> {
        let present = ActiveRoutes::new(candidate.level.clone());
        let standby = Standby { candidate: candidate.clone(), present: present.clone() };
        present.set(standby.routes(), None);
        let (common, health) = master_common_services();
        health.set_service_status("", ServingStatus::NotServing).await;
        let routes = common.add_service(candidate::server(candidate));
        let routes = Routes::from(routes.into_axum_router().fallback_service(present.clone()));
        let (mastership, watched) = tonic_health::server::health_reporter();
        mastership.set_service_status("", ServingStatus::NotServing).await;
        let port_routes =
            PortRoutes { common: routes.clone(), mastership: Routes::new(watched), present: present.clone() };
        let accepted = Arc::new(ArcSwapOption::empty());
        let admissions = Arc::new(Admissions { candidate: candidate.clone(), master: accepted.clone() });
        let connections = Connections::default();
        let (port, opened) = TcpPort::new(config.listen, candidate.own.tls.clone(), stop.clone());
        Task::essential("tcp-port").spawn(serve_port(
            opened,
            port_routes.into_routes(),
            admissions,
            connections.clone(),
            stop.clone(),
        ));
        let listener = socket.listener().map_err(|error| system("use the local socket", error))?;
        let serving = serve_unix(listener, SocketPolicy::Master, routes, stop.clone());
        let stop = stop.clone();
        let local = Task::essential("local-socket").spawn(async move {
            if let Err(error) = tasks::idle(serving).await {
                tracing::error!(error = error_chain(&error), "stopped serving the local socket");
                stop.cancel();
            }
        });
        Ok(Self { present, accepted, connections, port: Arc::new(port), local, health, mastership })
    }

    /// Serves what a master does, from the next request on.
    pub(crate) fn become_master(
        &self,
        accepted: &Arc<AcceptedCertificates>,
        routes: Routes,
        status: MasterStatus,
    ) {
        self.accepted.store(Some(accepted.clone()));
        self.present.set(routes, Some(status));
    }

    /// Tells who asks for this daemon's health that it serves.
    pub(crate) async fn ready(&self) {
        self.health.set_service_status("", ServingStatus::Serving).await;
        if self.present.is_master() {
            self.mastership.set_service_status("", ServingStatus::Serving).await;
        }
    }

    /// Returns when nobody is served any more. The daemon's end has begun.
    pub(crate) async fn close(self) {
        self.port.close();
        self.local.await.unwrap_or_default();
    }
}

/// Serves on the TCP port whenever it is open.
async fn serve_port(
    mut opened: Receiver<OpenPort>,
    routes: Routes,
    admissions: Arc<Admissions>,
    connections: Connections,
    stop: CancellationToken,
) {
    while let Some(OpenPort { listener, tls, closed }) = tasks::idle(opened.recv()).await {
        let serving =
            serve_tls(listener, tls, routes.clone(), admissions.clone(), connections.clone(), closed);
        let stop = stop.clone();
        Task::essential("tcp-port").spawn(async move {
            if let Err(error) = tasks::idle(serving).await {
                tracing::error!(error = error_chain(&error), "stopped serving the TCP port");
                stop.cancel();
            }
        });
    }
}
