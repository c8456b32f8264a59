//! Tracks a server's connections. Each can be closed from outside, by certificate or by age, and the number per caller is
//! limited.
use std::{
    collections::BTreeMap,
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, ready},
    time::Duration,
};

use muster_host::{boot_clock, lock, log_refusal};
use rustix::process::{Resource, getrlimit};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::{gate::Caller, identity::Fingerprint, roles::Role, slots::Slot, usage::Usage};

/// Open connections of one certificate, or of one user of this host. Each may cost a megabyte, of what HTTP/2 reads ahead.
pub const CONNECTIONS_MAX: usize = 128;
/// What their calls may hold in memory. A request has up to 4 MiB.
const CALLER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The same on a connection of somebody who may only ask to join, for which 64 KiB are enough.
const STRANGER_BYTES_MAX: usize = 256 * 1024;

/// The open connections of a server, or of several.
///
/// To withdraw a certificate: first let the [`super::Admission`] refuse it, then close its connections. In this order,
/// a connection made in between is refused at its first request.
#[derive(Clone, Default, Debug)]
pub struct Connections(Arc<Mutex<Registry>>);

#[derive(Default, Debug)]
struct Registry {
    next: u64,
    open: BTreeMap<u64, Open>,
}

#[derive(Debug)]
struct Open {
    /// The certificate it was made with, if any.
    fingerprint: Option<Fingerprint>,
    holder: Holder,
    usage: Option<Arc<Usage>>,
    /// When it was opened, by [`muster_host::boot_clock`].
    since: Duration,
    closing: CancellationToken,
}

/// Whom a connection is counted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// Root, or the daemon's own user: the host is theirs, with all that it has. A master or master candidate: whoever has its
    /// keys has the cluster, and what it passes on for users of its host was counted there.
    Owner,
    /// Another user of this host.
    User(u32),
    /// Whoever has this connection's certificate.
    Certificate,
    /// Nobody that is known. [`super::slots`] bounds their number.
    Stranger,
}

impl Holder {
    fn of(caller: &Caller, place: Option<&Slot>) -> Self {
        match caller {
            _ if place.is_some() => Self::Stranger,
            Caller::Anonymous { .. } => Self::Stranger,
            Caller::Certificate { certificate, .. } if certificate.identity.role() == Role::Master => {
                Self::Owner
            }
            Caller::Certificate { .. } => Self::Certificate,
            Caller::Unix { role: Role::Admin | Role::Master, .. } => Self::Owner,
            Caller::Unix { uid, .. } => Self::User(*uid),
        }
    }
}

/// Half of the files that this process may open: with the others it serves its own host, and works.
pub(super) fn descriptors_for_callers() -> usize {
    let files = getrlimit(Resource::Nofile).current;
    files.and_then(|files| usize::try_from(files / 2).ok()).unwrap_or(usize::MAX)
}

impl Connections {
    /// Closes all connections made with this certificate, calls on them included; returns how many.
    pub fn close(&self, fingerprint: &Fingerprint) -> usize {
        self.retain(|open| open != fingerprint)
    }

    /// Closes all connections whose certificate is not accepted; returns how many.
    pub fn retain(&self, mut accepted: impl FnMut(&Fingerprint) -> bool) -> usize {
        self.close_where(|open| open.fingerprint.as_ref().is_some_and(|open| !accepted(open)))
    }

    /// Closes all connections, with or without a certificate, that were opened before a moment of [`muster_host::boot_clock`];
    /// returns how many. No request that still lies in one of them is taken.
    pub fn close_opened_before(&self, moment: Duration) -> usize {
        self.close_where(|open| open.since < moment)
    }

    fn close_where(&self, mut is_meant: impl FnMut(&Open) -> bool) -> usize {
        let registry = self.registry();
        registry.open.values().filter(|open| is_meant(open)).inspect(|open| open.closing.cancel()).count()
    }

    /// How many connections are open that were made with this certificate.
    pub fn count(&self, fingerprint: &Fingerprint) -> usize {
        self.registry().open.values().filter(|open| open.fingerprint.as_ref() == Some(fingerprint)).count()
    }

    /// `None` for one that its holder may not have as well.
    fn register(
        &self,
        holder: Holder,
        fingerprint: Option<Fingerprint>,
        closing: &CancellationToken,
    ) -> Option<Registered> {
        let mut registry = self.registry();
        let others =
            registry.open.values().filter(|open| (open.holder, open.fingerprint) == (holder, fingerprint));
        let (count, shared) = others.fold((0, None), |(count, _), open| (count + 1, open.usage.clone()));
        let usage = match holder {
            Holder::Owner => None,
            Holder::Stranger => Some(Usage::new(STRANGER_BYTES_MAX)),
            Holder::User(_) | Holder::Certificate if count >= CONNECTIONS_MAX => return None,
            Holder::User(_) | Holder::Certificate => shared.or_else(|| Some(Usage::new(CALLER_BYTES_MAX))),
        };
        if holder != Holder::Owner && registry.open.len() >= descriptors_for_callers() {
            return None;
        }
        let number = registry.next;
        registry.next += 1;
        let open =
            Open { fingerprint, holder, usage: usage.clone(), since: boot_clock(), closing: closing.clone() };
        registry.open.insert(number, open);
        Some(Registered { connections: self.clone(), number, usage })
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        lock(&self.0)
    }
}

#[derive(Debug)]
struct Registered {
    connections: Connections,
    number: u64,
    usage: Option<Arc<Usage>>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.connections.registry().open.remove(&self.number);
    }
}

/// The connection on which a request arrived.
#[derive(Debug, Clone)]
pub struct Connection {
    number: u64,
    closing: CancellationToken,
    /// What its holder uses; `None` without a limit.
    pub(super) usage: Option<Arc<Usage>>,
}

impl Connection {
    /// A connection by itself, which nothing closes.
    #[cfg(test)]
    pub(crate) fn unregistered() -> Self {
        Connection { number: 0, closing: CancellationToken::new(), usage: None }
    }

    /// Whether it was closed from outside: what came by it is not to be acted on any more.
    pub fn is_closed(&self) -> bool {
        self.closing.is_cancelled()
    }
}

/// Two are the same when they have the same place among their server's connections.
impl PartialEq for Connection {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Connection {}

/// A server's end of a connection: ends with an error once its token is cancelled.
pub(crate) struct ServerIo<T> {
    inner: T,
    caller: Caller,
    closing: CancellationToken,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    registered: Registered,
    /// Its caller sends too much.
    pause: Option<Pin<Box<Sleep>>>,
    /// A stranger's.
    _place: Option<Slot>,
}

impl<T> ServerIo<T> {
    /// A connection that ends when the server is cancelled, or it is closed among `connections`; `None` if its caller has too
    /// many already.
    pub(crate) fn new(
        inner: T,
        caller: Caller,
        place: Option<Slot>,
        server: &CancellationToken,
        connections: &Connections,
    ) -> Option<Self> {
        let closing = server.child_token();
        let fingerprint = match &caller {
            Caller::Certificate { certificate, .. } => Some(certificate.fingerprint),
            Caller::Anonymous { .. } | Caller::Unix { .. } => None,
        };
        let registered = connections.register(Holder::of(&caller, place.as_ref()), fingerprint, &closing);
        let Some(registered) = registered else {
            log_refusal(|| {
                tracing::warn!(?caller, "closing a connection because its caller has too many open")
            });
            return None;
        };
        let closed = Box::pin(closing.clone().cancelled_owned());
        Some(Self { inner, caller, closing, closed, registered, pause: None, _place: place })
    }

    /// Whether there is a limit on what its caller uses.
    pub(crate) fn is_limited(&self) -> bool {
        self.registered.usage.is_some()
    }
}

fn withdrawn() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection was closed by this server")
}

impl<T> Connected for ServerIo<T> {
    type ConnectInfo = (Caller, Connection);

    fn connect_info(&self) -> (Caller, Connection) {
        let (number, usage) = (self.registered.number, self.registered.usage.clone());
        let connection = Connection { number, closing: self.closing.clone(), usage };
        (self.caller.clone(), connection)
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ServerIo<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // A server always waits to read, so this poll is what wakes it up when the token is cancelled.
        if self.closed.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(withdrawn()));
        }
        let Self { inner, registered, pause, .. } = &mut *self;
        let Some(usage) = &registered.usage else { return Pin::new(inner).poll_read(context, buffer) };
        while let Some(wait) = usage.pause() {
            ready!(pause.insert(Box::pin(sleep(wait))).as_mut().poll(context));
        }
        let room = buffer.remaining();
        ready!(Pin::new(inner).poll_read(context, buffer))?;
        usage.has_sent(room - buffer.remaining());
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ServerIo<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.closing.is_cancelled() {
            return Poll::Ready(Err(withdrawn()));
        }
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_cancelled() {
            return Poll::Ready(Err(withdrawn()));
        }
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_cancelled() {
            return Poll::Ready(Err(withdrawn()));
        }
        Pin::new(&mut self.inner).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.closing.is_cancelled() {
            return Poll::Ready(Err(withdrawn()));
        }
        Pin::new(&mut self.inner).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::{io::AsyncReadExt, task::coop::unconstrained};

    use super::*;

    #[tokio::test]
    async fn a_caller_that_sends_without_end_is_not_read_on_any_connection_and_others_are() {
        let (connections, open) = (Connections::default(), CancellationToken::new());
        let connect = |uid| {
            let caller =
                Caller::Unix { uid, gid: uid, pid: None, role: Role::Reader, details: Arc::default() };
            ServerIo::new(tokio::io::repeat(0), caller, None, &open, &connections).unwrap()
        };
        let is_read = |connection: &mut ServerIo<_>, bytes| {
            unconstrained(connection.read(&mut vec![0; bytes])).now_or_never().is_some()
        };
        let mut first = connect(1000);
        assert!(is_read(&mut first, 2 * CALLER_BYTES_MAX));
        assert!(!is_read(&mut connect(1000), 1));
        assert!(is_read(&mut connect(1001), 1));
    }
}
