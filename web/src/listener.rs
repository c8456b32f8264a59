//! The HTTPS listener. It serves one request per connection, and limits each client's connections, time and bytes.
//! A connection that becomes a WebSocket leaves these limits for those of the console.

use std::{
    collections::HashMap,
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use http::{HeaderValue, StatusCode, header};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use muster_host::{lock, log_refusal};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use crate::{
    answer::{Refusal, refused},
    deadline::Deadline,
    settings::Settings,
    site::Site,
};

/// Connections at a time; more wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 1024;
/// Connections at a time of one address. Who has more is told so,
const ADDRESS_MAX: usize = 64;
/// and so many are told at a time. What comes then is closed.
const TOLD_MAX: usize = 256;
/// The longest head of a request; a list of fields may be long.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// A client has so long for TLS, and again for its request's head.
const HEAD_LIMIT: Duration = Duration::from_secs(10);
/// From the first byte to the last. An admin's upload gets longer.
const CONNECTION_LIMIT: Duration = Duration::from_secs(180);
/// Pause after a failed accept: out of descriptors, say.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How many connections each address has.
#[derive(Default, Clone)]
struct Addresses(Arc<Mutex<HashMap<IpAddr, usize>>>);

/// One of the connection slots of an address.
struct ConnectionSlot {
    addresses: Addresses,
    ip: IpAddr,
}

impl Addresses {
    fn take(&self, ip: IpAddr) -> Option<ConnectionSlot> {
        let mut taken = lock(&self.0);
        let count = taken.entry(ip).or_default();
        if *count >= ADDRESS_MAX {
            return None;
        }
        *count += 1;
        Some(ConnectionSlot { addresses: self.clone(), ip })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = lock(&self.addresses.0);
        if let Some(count) = taken.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.ip);
            }
        }
    }
}

/// The request handler, or the reply to every request while there is none.
pub(crate) type Handler = Result<Arc<Site>, Refusal>;

/// Serves for ever.
pub(crate) async fn serve(listener: TcpListener, settings: Settings, handler: watch::Receiver<Handler>) {
    let addresses = Addresses::default();
    let (room, told) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Arc::new(Semaphore::new(TOLD_MAX)));
    while let Ok(mut permit) = room.clone().acquire_owned().await {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let place = addresses.take(address.ip());
        if place.is_none() {
            // Not at the cost of other addresses.
            let Ok(other) = told.clone().try_acquire_owned() else { continue };
            permit = other;
        }
        let (limit, site) = match &place {
            Some(_) => (CONNECTION_LIMIT, handler.borrow().clone()),
            None => {
                let why = format!("too many connections: {} already has {ADDRESS_MAX}", address.ip());
                (HEAD_LIMIT, Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why)))
            }
        };
        let acceptor = TlsAcceptor::from(settings.borrow().certificate.tls.clone());
        tokio::spawn(async move {
            let deadline = Deadline::after(limit);
            tokio::select! {
                () = serve_one(stream, address, &acceptor, site, deadline.clone()) => {}
                () = deadline.reached() => log_refusal(|| tracing::info!(%address, ?limit, "connection timed out")),
            }
            drop((place, permit));
        });
    }
}

/// Answers one request.
async fn serve_one(
    stream: TcpStream,
    address: SocketAddr,
    acceptor: &TlsAcceptor,
    site: Handler,
    deadline: Deadline,
) {
    let Ok(Ok(stream)) = timeout(HEAD_LIMIT, acceptor.accept(stream)).await else {
        tracing::debug!(%address, "TLS handshake failed or timed out");
        return;
    };
    let service = service_fn(move |mut request: http::Request<_>| {
        request.extensions_mut().insert(deadline.clone());
        let site = site.clone();
        async move {
            let mut response = match site {
                Ok(site) => site.answer(request, address).await,
                Err(refusal) => refused(&refusal),
            };
            // An idle connection would hold a slot. Only the upgrade to a WebSocket has this header already.
            response.headers_mut().entry(header::CONNECTION).or_insert(HeaderValue::from_static("close"));
            Ok::<_, Infallible>(response)
        }
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEAD_LIMIT).max_buf_size(HEAD_BYTES_MAX);
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service).with_upgrades().await {
        tracing::debug!(%address, %error, "connection closed early");
    }
}
