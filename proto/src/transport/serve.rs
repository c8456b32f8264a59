//! Serves gRPC over TLS on a TCP port, and on a unix socket.
//!
//! Each handshake runs in its own task with a timeout, so a slow client delays no other. A connection without an accepted
//! certificate occupies one of a limited number of slots, and [`super::slots`] decides which one is evicted.
use std::{
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use muster_host::log_refusal;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream, UnixListener, UnixStream, unix},
    runtime::Handle,
    sync::mpsc,
    task::{JoinError, JoinSet},
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{service::Routes, transport::Server};

use super::{
    gate::{Admission, Caller, Certificate, GateLayer, NotAdmitted, admit},
    handshake_pace::HandshakePace,
    io::{Connections, ServerIo, descriptors_for_callers},
    roles::Role,
    slots::{Slot, Slots, Source},
    threads::Threads,
    tls::TlsState,
    tls_errors::tls_reason_in,
    unix_socket::{SocketPolicy, caller_of},
};

/// A client that needs longer for TLS is given up.
pub const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// Handshakes at a time, where the process may open enough files. One costs about a millisecond of one core.
pub const HANDSHAKES_MAX: usize = 1024;
/// Open connections at a time without a certificate, or with one that is not accepted: pending hosts (at most 100) and some
/// room.
pub const ANONYMOUS_MAX: usize = 256;
/// Connections at a time that were accepted and are not taken over; more wait in the kernel's queue. Those that lose their place
/// are among them until they notice.
const UNREADY_MAX: usize = 2 * HANDSHAKES_MAX;
/// Calls at a time on one connection.
pub const STREAMS_MAX: u32 = 256;
/// A server asks an idle client this often whether it is still there, so that dead clients don't pile up.
pub const SERVER_PING_INTERVAL: Duration = Duration::from_secs(30);
/// A client that does not answer a server's ping within this is gone.
pub const SERVER_PING_LIMIT: Duration = Duration::from_secs(20);
/// Calls that still run this long after the shutdown was asked for are cut off.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(3);
/// The kernel's probes within [`SERVER_PING_LIMIT`].
const TCP_PROBES: u32 = 4;
/// Pause after a failed accept: out of descriptors, say.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Connections that are ready and not yet taken over; taking over needs no wait.
const READY_MAX: usize = 16;

/// The reason why a server stopped without being shut down.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("could not start the threads for rate-limited callers")]
    Threads(#[from] io::Error),
    #[error("the gRPC server failed")]
    Server(#[from] tonic::transport::Error),
    #[error("the gRPC server panicked")]
    Panicked(#[from] JoinError),
}

/// Serves on a TCP port by TLS until `shutdown`, then for at most [`DRAIN_LIMIT`] for what still runs.
pub async fn serve_tls(
    listener: TcpListener,
    tls: TlsState,
    routes: Routes,
    admission: Arc<dyn Admission>,
    connections: Connections,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let open = CancellationToken::new();
    let handshakes = Handshakes {
        tls,
        connections,
        open: open.clone(),
        admission: admission.clone(),
        pace: Arc::default(),
        unfinished: Slots::new(HANDSHAKES_MAX.min(descriptors_for_callers() / 2)),
        strangers: Slots::new(ANONYMOUS_MAX.min(descriptors_for_callers() / 4)),
    };
    let prepare = move |(stream, address)| {
        let handshakes = handshakes.clone();
        async move { handshakes.run(stream, address).await }
    };
    serve(listener, prepare, routes, admission, open, shutdown).await
}

/// Serves on a unix socket until `shutdown`, then for at most [`DRAIN_LIMIT`] for what still runs.
pub async fn serve_unix(
    listener: UnixListener,
    policy: SocketPolicy,
    routes: Routes,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    serve_unix_among(listener, policy, routes, Connections::default(), shutdown).await
}

/// As [`serve_unix`], with all connections among `connections`.
pub async fn serve_unix_among(
    listener: UnixListener,
    policy: SocketPolicy,
    routes: Routes,
    connections: Connections,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let open = CancellationToken::new();
    let server = open.clone();
    let prepare = move |(stream, _): (UnixStream, unix::SocketAddr)| {
        let (server, connections) = (server.clone(), connections.clone());
        async move {
            let caller = caller_of(&stream, policy).await;
            let caller = caller
                .inspect_err(|error| tracing::warn!(%error, "cannot read a caller's credentials"))
                .ok()?;
            ServerIo::new(stream, caller, None, &server, &connections)
        }
    };
    serve(listener, prepare, routes, Arc::new(NoCertificates(policy)), open, shutdown).await
}

/// On a unix socket nobody has a certificate.
struct NoCertificates(SocketPolicy);

impl Admission for NoCertificates {
    fn admit(&self, _: &Certificate) -> Result<Role, NotAdmitted> {
        Err("certificates are not used on this socket".into())
    }

    fn is_member(&self, _: IpAddr) -> bool {
        false
    }

    fn leaves_clients_to_routes(&self) -> bool {
        self.0 == SocketPolicy::Master
    }
}

async fn serve<L, P, F, T>(
    listener: L,
    prepare: P,
    routes: Routes,
    admission: Arc<dyn Admission>,
    open: CancellationToken,
    shutdown: CancellationToken,
) -> Result<(), ServeError>
where
    L: Listener,
    P: Fn(L::Accepted) -> F + Send + 'static,
    F: Future<Output = Option<ServerIo<T>>> + Send + 'static,
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // Whoever drops this future ends the connections too.
    let _ended = open.clone().drop_guard();
    let threads = Threads::new()?;
    let preparing = if L::IS_CHEAP { Handle::current() } else { threads.handle.clone() };
    let (ready, incoming) = mpsc::channel(READY_MAX);
    let (ready_limited, incoming_limited) = mpsc::channel(READY_MAX);
    tokio::spawn(accept(listener, prepare, preparing, [ready, ready_limited], shutdown.clone()));
    let server = |incoming| {
        Server::builder()
            .max_concurrent_streams(STREAMS_MAX)
            .http2_keepalive_interval(Some(SERVER_PING_INTERVAL))
            .http2_keepalive_timeout(Some(SERVER_PING_LIMIT))
            .layer(GateLayer::new(admission.clone()))
            .add_routes(routes.clone())
            .serve_with_incoming_shutdown(ReceiverStream::new(incoming), shutdown.clone().cancelled_owned())
    };
    let limited = threads.handle.spawn(server(incoming_limited));
    let serving = async {
        let own = async { Ok::<_, ServeError>(server(incoming).await?) };
        let limited = async { Ok(limited.await??) };
        tokio::try_join!(own, limited).map(drop)
    };
    let cut_off = async {
        shutdown.cancelled().await;
        sleep(DRAIN_LIMIT).await;
    };
    tokio::pin!(serving);
    tokio::select! {
        ended = &mut serving => return ended,
        () = cut_off => open.cancel(),
    }
    // Every connection is at its end now; the limit is for a handler that blocks its thread.
    match timeout(DRAIN_LIMIT, serving).await {
        Ok(ended) => ended,
        Err(_) => {
            tracing::warn!("abandoning a connection that did not close at shutdown");
            Ok(())
        }
    }
}

/// What can be accepted from: a TCP or a unix listener.
trait Listener: Send + 'static {
    type Accepted: Send + 'static;
    /// Whether it takes next to no time to find out who connects.
    const IS_CHEAP: bool;

    fn accept(&self) -> impl Future<Output = io::Result<Self::Accepted>> + Send;
}

impl Listener for TcpListener {
    type Accepted = (TcpStream, SocketAddr);
    const IS_CHEAP: bool = false;

    async fn accept(&self) -> io::Result<Self::Accepted> {
        self.accept().await
    }
}

impl Listener for UnixListener {
    type Accepted = (UnixStream, unix::SocketAddr);
    const IS_CHEAP: bool = true;

    async fn accept(&self) -> io::Result<Self::Accepted> {
        self.accept().await
    }
}

/// Accepts until a receiver is gone; then the listener and all unfinished handshakes are dropped. Who has a limit goes to the
/// second. Who connects after the shutdown has begun is left to whoever accepts next.
async fn accept<L, P, F, T>(
    listener: L,
    prepare: P,
    preparing: Handle,
    [ready, ready_limited]: [mpsc::Sender<io::Result<ServerIo<T>>>; 2],
    shutdown: CancellationToken,
) where
    L: Listener,
    P: Fn(L::Accepted) -> F,
    F: Future<Output = Option<ServerIo<T>>> + Send + 'static,
    T: Send + 'static,
{
    let mut handshakes = JoinSet::new();
    let mut failing = false;
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            () = ready.closed() => return,
            () = ready_limited.closed() => return,
            Some(_) = handshakes.join_next() => continue,
            accepted = listener.accept(), if handshakes.len() < UNREADY_MAX => accepted,
        };
        match accepted {
            Ok(accepted) => {
                failing = false;
                let (prepared, ready, ready_limited) =
                    (prepare(accepted), ready.clone(), ready_limited.clone());
                let handed_over = async move {
                    if let Some(connection) = prepared.await {
                        let ready = if connection.is_limited() { ready_limited } else { ready };
                        // An error means that the server is ending; so does the connection, by being dropped.
                        drop(ready.send(Ok(connection)).await);
                    }
                };
                handshakes.spawn_on(handed_over, &preparing);
            }
            Err(error) => {
                // The cause lasts (no descriptors left, say) or concerns one client; in both cases go on.
                if !failing {
                    tracing::warn!(%error, "could not accept a connection");
                }
                failing = true;
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[derive(Clone)]
struct Handshakes {
    tls: TlsState,
    connections: Connections,
    open: CancellationToken,
    admission: Arc<dyn Admission>,
    pace: Arc<HandshakePace>,
    unfinished: Slots,
    strangers: Slots,
}

impl Handshakes {
    async fn run(
        self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> Option<ServerIo<Box<TlsStream<TcpStream>>>> {
        let source = Source::new(address.ip(), self.admission.is_member(address.ip()));
        let closing = self.open.child_token();
        let place = self.unfinished.take(source, closing.clone());
        let stream = tokio::select! {
            () = closing.cancelled() => {
                log_refusal(|| tracing::info!(%address, "TLS handshake aborted: its slot is needed for other connections"));
                return None;
            }
            stream = self.shake_hands(stream, address, source, &place) => Box::new(stream?),
        };
        drop(place);
        let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let shown = shown.map(|certificate| Certificate::read(certificate)).transpose();
        let shown = shown
            .inspect_err(|error| log_refusal(|| tracing::warn!(%address, %error, "caller refused")))
            .ok()?;
        // Anybody can make a certificate: one that is not accepted counts as none. Its holder is told so at each request.
        let is_accepted = shown.as_ref().is_some_and(|shown| admit(&*self.admission, shown).is_ok());
        let place = (!is_accepted).then(|| self.strangers.take(source, closing.clone()));
        let caller = match shown {
            Some(certificate) => Caller::Certificate { certificate, address },
            None => Caller::Anonymous { address },
        };
        ServerIo::new(stream, caller, place, &closing, &self.connections)
    }

    async fn shake_hands(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        source: Source,
        place: &Slot,
    ) -> Option<TlsStream<TcpStream>> {
        if let Err(error) = prepare_tcp(&stream) {
            tracing::debug!(%address, %error, "could not set socket options");
        }
        let acceptor = TlsAcceptor::from(self.tls.server_config());
        let finished = async {
            stream.readable().await?;
            place.speaks();
            if let Some(wait) = self.pace.begin(source) {
                sleep(wait).await;
            }
            acceptor.accept(stream).await
        };
        match timeout(HANDSHAKE_LIMIT, finished).await {
            Ok(Ok(stream)) => Some(stream),
            Ok(Err(error)) => {
                let reason = tls_reason_in(&error).unwrap_or_else(|| error.to_string());
                log_refusal(|| tracing::info!(%address, reason, "TLS handshake failed"));
                None
            }
            Err(_) => {
                log_refusal(|| tracing::info!(%address, limit = ?HANDSHAKE_LIMIT, "TLS handshake timed out"));
                None
            }
        }
    }
}

fn prepare_tcp(stream: &TcpStream) -> io::Result<()> {
    // Without this the first answers wait for the client's delayed acknowledgement, 40 ms.
    stream.set_nodelay(true)?;
    // A client whose host vanished before it spoke HTTP/2 gets no HTTP/2 pings; the kernel finds it gone.
    rustix::net::sockopt::set_socket_keepalive(stream, true)?;
    rustix::net::sockopt::set_tcp_keepidle(stream, SERVER_PING_INTERVAL)?;
    rustix::net::sockopt::set_tcp_keepintvl(stream, SERVER_PING_LIMIT / TCP_PROBES)?;
    Ok(rustix::net::sockopt::set_tcp_keepcnt(stream, TCP_PROBES)?)
}
