//! The listeners of a node daemon: the unix socket always, and the TCP port while the node has a certificate.

use std::{io, sync::Arc, time::Duration};

use muster_host::{FileError, make_dir, systemd::notify_ready, tasks::Task};
use muster_proto::{
    transport::{
        ServeError as TransportError, SocketError, SocketPolicy, TlsState, bind_unix, common_services,
        serve_tls, serve_unix_among,
    },
    v1::{agent_service_server::AgentServiceServer, node_command_service_server::NodeCommandServiceServer},
};
use tokio::{net::TcpListener, time::sleep};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::{
    Agent, admission::NodeAdmission, agent_service::AgentGrpc, command_service::CommandGrpc, enrolment,
    master_address::HeldAddress, node_command,
};

/// Root and the daemon's user only.
const SOCKET_MODE: u32 = 0o600;
/// The directory of sockets, which it may share with the master's socket, that others may open.
pub const RUN_DIR_MODE: u32 = 0o755;
/// Pause before the port is tried again that was not free.
const BIND_PAUSE: Duration = Duration::from_secs(1);

/// An error that prevents a daemon from serving.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The directory of sockets can't be made.
    #[error(transparent)]
    File(#[from] FileError),
    /// The socket can't be made.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// A server failed.
    #[error(transparent)]
    Server(#[from] TransportError),
}

/// Serves until the agent is told to stop.
///
/// # Errors
/// When the socket can't be made or a server fails.
pub async fn serve(agent: Arc<Agent>) -> Result<(), ServeError> {
    clean_commands(&agent).await;
    let (routes, _health) = common_services();
    let routes = routes
        .add_service(AgentServiceServer::new(AgentGrpc(Arc::clone(&agent), HeldAddress::default())))
        .add_service(NodeCommandServiceServer::new(CommandGrpc::new(Arc::clone(&agent))));
    let routes =
        agent.parts().iter().fold(routes, |routes, part| Arc::clone(part).add_services(&agent, routes));

    let run_dir = &agent.config().run_dir;
    make_dir(run_dir, RUN_DIR_MODE)?;
    let listener = bind_unix(&agent.config().node_socket(), SOCKET_MODE)?;
    tracing::info!(socket = %agent.config().node_socket().display(), "serving");
    notify_ready();
    let (connections, stopping) = (agent.connections().clone(), agent.stopping().clone());
    let unix = serve_unix_among(listener, SocketPolicy::Node, routes.clone(), connections, stopping);
    let port = serve_port(&agent, routes);
    // One that fails ends the other.
    let serving = async { tokio::try_join!(async { Ok::<_, ServeError>(unix.await?) }, port) };
    let freezes = Task::essential("freeze-detection").run(agent.freezes().run());
    let host = Task::optional("host-probe").run(agent.host().run(|| agent.changed()));
    tokio::select! {
        served = serving => {
            // Nothing that runs for a master outlives the daemon.
            agent.leases().end(|_| true).await;
            served.map(drop)
        }
        () = freezes => unreachable!("it ticks for ever"),
        () = host => unreachable!("it looks for ever"),
    }
}

/// Goes through the states of membership until the daemon stops: waits for a certificate, serves while there is one.
async fn serve_port(agent: &Arc<Agent>, routes: Routes) -> Result<(), ServeError> {
    let mut changes = agent.credentials().changes();
    while !agent.stopping().is_cancelled() {
        let current = changes.borrow_and_update().clone();
        match current {
            Some(tls) => serve_enrolled(agent, tls, routes.clone()).await?,
            None => {
                tokio::select! {
                    () = agent.stopping().cancelled() => {}
                    // By the local master, which needs no request.
                    changed = changes.changed() => changed.expect("the agent holds the sender"),
                    () = enrolment::enter_when_decided(agent) => {}
                }
            }
        }
    }
    Ok(())
}

/// Serves by TLS until the node has no certificate any more.
async fn serve_enrolled(agent: &Arc<Agent>, tls: TlsState, routes: Routes) -> Result<(), ServeError> {
    let mut changes = agent.credentials().changes();
    let left = async {
        let none = changes.wait_for(Option::is_none).await;
        drop(none.expect("the agent holds the sender"));
    };
    tokio::pin!(left);
    let listener = tokio::select! {
        () = &mut left => return Ok(()),
        () = agent.stopping().cancelled() => return Ok(()),
        listener = bind(agent) => listener,
    };
    let stop = CancellationToken::new();
    let admission = Arc::new(NodeAdmission(Arc::clone(agent)));
    let serving = serve_tls(listener, tls, routes, admission, agent.connections().clone(), stop.clone());
    tokio::pin!(serving);
    tokio::select! {
        ended = &mut serving => return Ok(ended?),
        () = &mut left => stop.cancel(),
        () = agent.stopping().cancelled() => stop.cancel(),
    }
    Ok(serving.await?)
}

/// Ends what commands of an earlier daemon left running. One that can't be ended is no reason not to serve.
async fn clean_commands(agent: &Agent) {
    let dir = agent.commands_dir();
    let cleaned = tokio::task::spawn_blocking(move || node_command::clean(&dir)).await;
    let cleaned = cleaned.unwrap_or_else(|error| Err(io::Error::other(error)));
    if let Err(error) = cleaned {
        tracing::error!(%error, "commands of a previous daemon may still be running");
    }
}

/// Opens the port; tries on where that fails, since the unix socket serves meanwhile.
async fn bind(agent: &Agent) -> TcpListener {
    let address = agent.config().listen;
    let mut said = false;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "listening on the network");
                return listener;
            }
            Err(error) => {
                if !said {
                    tracing::error!(%address, %error, "could not listen; will keep trying");
                }
                said = true;
                sleep(BIND_PAUSE).await;
            }
        }
    }
}
