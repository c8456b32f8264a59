//! Channels that connect only once: when the connection is lost, all calls fail instead of reconnecting.
//!
//! They are for callers that must perform a handshake with the daemon on each new connection before any other request.
use std::{
    mem,
    net::SocketAddr,
    path::Path,
    task::{Context, Poll},
    time::Duration,
};

use tonic::transport::{Channel, Uri};
use tower::Service;

use super::{
    connect::{Connection, DialCause, DialError, Dialer, endpoint, not_made},
    expect::ClientTls,
    first_byte::FirstByte,
};

/// How a master watches its connections to nodes, and for how long it tries to replace one that it lost. A call to a node
/// that stands still is given up after the sum: at most 8 s. A node that stood still for less than that may find calls in its
/// connections that count; after more, none does.
pub const NODE_PING_INTERVAL: Duration = Duration::from_secs(1);
/// Without an answer within this a connection to a node is given up.
pub const NODE_PING_LIMIT: Duration = Duration::from_secs(3);
/// A lost connection to a node is tried to be replaced for so long.
pub const NODE_RECONNECT_LIMIT: Duration = Duration::from_secs(4);

/// The keepalive policy of a connection with open calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keepalive {
    /// The server is asked this often whether it is still there.
    pub interval: Duration,
    /// Without an answer within this the connection is given up, with all calls on it.
    pub limit: Duration,
}

impl Default for Keepalive {
    fn default() -> Self {
        Self { interval: NODE_PING_INTERVAL, limit: NODE_PING_LIMIT }
    }
}

/// Connects to a daemon's TCP port; the connection is not made again once it is lost.
pub async fn connect_tls_once(
    address: SocketAddr,
    tls: &ClientTls,
    keepalive: Keepalive,
    heard: &FirstByte,
) -> Result<Channel, DialError> {
    connect(Dialer::tls(address, tls).heard_by(heard), keepalive).await
}

/// Connects to a daemon's unix socket; the connection is not made again once it is lost.
pub async fn connect_unix_once(
    path: &Path,
    keepalive: Keepalive,
    heard: &FirstByte,
) -> Result<Channel, DialError> {
    connect(Dialer::unix(path).heard_by(heard), keepalive).await
}

async fn connect(dialer: Dialer, keepalive: Keepalive) -> Result<Channel, DialError> {
    let target = dialer.target();
    let endpoint =
        endpoint().http2_keep_alive_interval(keepalive.interval).keep_alive_timeout(keepalive.limit);
    endpoint
        .connect_with_connector(Once { dialer, dialled: false })
        .await
        .map_err(|error| not_made(target, &error))
}

struct Once {
    dialer: Dialer,
    dialled: bool,
}

impl Service<Uri> for Once {
    type Response = Connection;
    type Error = DialError;
    type Future = <Dialer as Service<Uri>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        self.dialer.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        if mem::replace(&mut self.dialled, true) {
            let lost = DialError { target: self.dialer.target(), cause: DialCause::Lost };
            return Box::pin(std::future::ready(Err(lost)));
        }
        self.dialer.call(uri)
    }
}
