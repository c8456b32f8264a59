//! Authentication and authorization for all services: identifies the caller, and checks that it is still accepted and may
//! call the method. The check runs on every request, so revoking a certificate takes effect immediately, even on open
//! connections.
//!
//! The master authorizes its clients itself, because their rights depend on tokens and grants in its store.
//!
//! On a master daemon's port, the health watch needs no credential. gRPC's load balancers open that stream themselves, with
//! none of a call's metadata. It tells only whether this host is the master, which the answer to an enrolment does too.
use std::{
    future::ready,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::{HeaderMap, header::AUTHORIZATION};
use muster_host::{Level, log_refusal};
use time::OffsetDateTime;
use tonic::{Status, body::Body};
use tower::{Layer, Service};

use super::{
    error_info::with_error_info,
    forwarded::FORWARDED,
    identity::{Fingerprint, Identity, IdentityKind},
    io::Connection,
    pki::{PkiError, Validity},
    roles::{EPOCH_SEEN, HEALTH_WATCH, Role, is_for_clients, is_standard, purpose, roles_for},
    unix_socket::ProcessDetails,
    unsupported::{hold_to_level, unknown},
    usage::{self, answer},
};

/// Tells a local user without a role who has one.
pub const LOCAL_ROLES: &str = "only root, the daemon's user and, on the master's socket, members of muster-operator \
                               and muster-reader and users with a grant have one";

/// The certificate that a caller presented. It holds the key; nothing else is known of it, and anybody can sign what it
/// says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// Whom it claims to stand for.
    pub identity: Identity,
    /// Which certificate it is.
    pub fingerprint: Fingerprint,
    /// The fingerprint of its public key.
    pub key: Fingerprint,
    /// Its last moment.
    pub not_after: OffsetDateTime,
}

impl Certificate {
    /// Reads a certificate in DER.
    pub fn read(der: &[u8]) -> Result<Self, PkiError> {
        let unreadable = |_| PkiError::Certificate;
        Ok(Self {
            identity: Identity::from_certificate(der).map_err(unreadable)?,
            fingerprint: Fingerprint::of(der),
            key: Fingerprint::of_key(der).map_err(unreadable)?,
            not_after: Validity::of(der)?.not_after,
        })
    }
}

/// The reason for rejecting a certificate, as reported to its holder.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{}", .0.message())]
pub struct NotAdmitted(Box<Status>);

impl NotAdmitted {
    /// Tells a master that is not the one which this node obeys the epoch of that one.
    #[must_use]
    pub fn with_epoch_seen(mut self, seen: u64) -> Self {
        self.0.metadata_mut().insert(EPOCH_SEEN, seen.into());
        self
    }
}

impl From<Status> for NotAdmitted {
    fn from(status: Status) -> Self {
        Self(Box::new(status))
    }
}

impl From<&str> for NotAdmitted {
    fn from(reason: &str) -> Self {
        Status::unauthenticated(format!("this certificate was rejected: {reason}")).into()
    }
}

impl From<String> for NotAdmitted {
    fn from(reason: String) -> Self {
        reason.as_str().into()
    }
}

/// The policy that decides which certificates are currently accepted, by certificate or key fingerprint and regardless of
/// the signer.
///
/// Asked for each request, so it must answer from memory.
pub trait Admission: Send + Sync + 'static {
    /// The caller's role, or why it is refused.
    fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted>;

    /// Whether this is the address of a member of the cluster, for which there is room whoever else calls.
    fn is_member(&self, address: IpAddr) -> bool;

    /// Whether the routes authorize the methods for clients themselves, and hold their requests to the cluster's level: see
    /// [`is_for_clients`].
    fn leaves_clients_to_routes(&self) -> bool {
        false
    }
}

/// As an [`Admission`] decides, but a client's certificate also has an end. Those of masters and nodes have none that counts:
/// a wrong clock must not part them.
pub(crate) fn admit(admission: &dyn Admission, certificate: &Certificate) -> Result<Role, NotAdmitted> {
    let is_client = matches!(certificate.identity.kind, IdentityKind::Client { .. });
    if is_client && OffsetDateTime::now_utc() > certificate.not_after {
        return Err("it has expired".into());
    }
    admission.admit(certificate)
}

/// Gives the connection of a request more memory, once its token has been accepted in place of a certificate.
pub fn accept_token<B>(request: &http::Request<B>) {
    if let Some((Caller::Anonymous { .. }, Connection { usage: Some(usage), .. })) =
        request.extensions().get()
    {
        usage.raise();
    }
}

/// The authenticated caller, which handlers find in the request's extensions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    /// A caller with an accepted certificate.
    Tls {
        /// Who the certificate stands for.
        identity: Identity,
        /// The certificate.
        fingerprint: Fingerprint,
        /// What the caller may do.
        role: Role,
        /// Where the connection comes from.
        address: SocketAddr,
        /// The connection.
        connection: Connection,
    },
    /// A caller without a certificate, such as a host that enrols or the holder of a token. Also any client that watches a
    /// master daemon's health.
    TlsAnonymous {
        /// Where the connection comes from.
        address: SocketAddr,
    },
    /// A process on this host.
    Unix {
        /// Its user.
        uid: u32,
        /// Its primary group.
        gid: u32,
        /// Its process, where the kernel tells.
        pid: Option<i32>,
        details: Arc<ProcessDetails>,
        /// What its user may do.
        role: Role,
        /// The connection.
        connection: Connection,
    },
}

impl Peer {
    /// Who sent this request.
    pub fn of<T>(request: &tonic::Request<T>) -> Result<&Self, Status> {
        request.extensions().get().ok_or_else(|| Status::internal("the request did not pass the gate"))
    }

    /// What the caller may do.
    pub fn role(&self) -> Role {
        match self {
            Self::Tls { role, .. } | Self::Unix { role, .. } => *role,
            Self::TlsAnonymous { .. } => Role::None,
        }
    }

    /// The connection that the request came by; `None` for a caller that has not said who it is.
    pub fn connection(&self) -> Option<&Connection> {
        match self {
            Self::Tls { connection, .. } | Self::Unix { connection, .. } => Some(connection),
            Self::TlsAnonymous { .. } => None,
        }
    }

    /// Where the caller's connection comes from, if over the network.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tls { address, .. } | Self::TlsAnonymous { address } => Some(*address),
            Self::Unix { .. } => None,
        }
    }

    /// Who the caller's certificate stands for.
    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Tls { identity, .. } => Some(identity),
            Self::TlsAnonymous { .. } | Self::Unix { .. } => None,
        }
    }
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tls { identity, address, .. } => write!(f, "{identity} at {address}"),
            Self::TlsAnonymous { address } => write!(f, "caller without a certificate at {address}"),
            Self::Unix { uid, .. } => write!(f, "user {uid} on this host"),
        }
    }
}

/// The information about a caller that is available when it connects.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    Certificate { certificate: Certificate, address: SocketAddr },
    Anonymous { address: SocketAddr },
    Unix { uid: u32, gid: u32, pid: Option<i32>, role: Role, details: Arc<ProcessDetails> },
}

/// A layer that wraps a service in a [`Gate`].
#[derive(Clone)]
pub(crate) struct GateLayer {
    admission: Arc<dyn Admission>,
}

impl GateLayer {
    pub(crate) fn new(admission: Arc<dyn Admission>) -> Self {
        Self { admission }
    }
}

impl<S> Layer<S> for GateLayer {
    type Service = Gate<S>;

    fn layer(&self, inner: S) -> Gate<S> {
        Gate { inner, admission: self.admission.clone() }
    }
}

/// Middleware that passes only the requests that the roles table allows.
#[derive(Clone)]
pub(crate) struct Gate<S> {
    inner: S,
    admission: Arc<dyn Admission>,
}

impl<S> Service<http::Request<Body>> for Gate<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let caller = request.extensions().get::<(Caller, Connection)>();
        let caller = caller.ok_or_else(|| Status::internal("a connection without a caller"));
        let checked = caller.and_then(|caller| {
            let call = caller.1.usage.as_ref().map(|usage| usage.begin()).transpose()?;
            let peer = check(caller, request.uri().path(), request.headers(), &*self.admission)?;
            Ok((peer, call))
        });
        let (peer, call) = match checked {
            Ok(passed) => passed,
            Err(status) => {
                let caller = request.extensions().get::<(Caller, Connection)>().map(|(caller, _)| caller);
                log_refusal(|| {
                    tracing::info!(
                        path = request.uri().path(),
                        ?caller,
                        reason = status.message(),
                        "request refused"
                    )
                });
                return Box::pin(ready(Ok(with_error_info(status.into_http()))));
            }
        };
        request.extensions_mut().insert(peer);
        let serves_clients = self.admission.leaves_clients_to_routes();
        if !(serves_clients && is_for_clients(request.uri().path())) {
            // The handler gets the refusal in place of the message, and answers with it.
            (request, _) = hold_to_level(request, Level::CURRENT, unknown);
        }
        let call = call.map(Arc::new);
        if let Some(call) = &call {
            request = usage::request(request, call.clone());
        }
        let answered = self.inner.call(request);
        Box::pin(async move {
            let response = match call {
                None => answered.await?,
                Some(call) => {
                    let response = call.in_turn(answered).await?;
                    answer(response, call).await
                }
            };
            Ok(if serves_clients { with_error_info(response) } else { response })
        })
    }
}

fn check(
    (caller, connection): &(Caller, Connection),
    path: &str,
    headers: &HeaderMap,
    admission: &dyn Admission,
) -> Result<Peer, Status> {
    let needed =
        roles_for(path).ok_or_else(|| Status::unimplemented(format!("there is no method {path}")))?;
    // Not even a client's certificate counts, because a standby cannot check it.
    if path == HEALTH_WATCH
        && admission.leaves_clients_to_routes()
        && let Some(address) = remote_client(caller)
    {
        return Ok(Peer::TlsAnonymous { address });
    }
    let peer = admitted(caller, connection, admission)?;
    let role = peer.role();
    let is_client = match peer {
        Peer::Unix { .. } => true,
        Peer::TlsAnonymous { .. } => headers.contains_key(AUTHORIZATION),
        Peer::Tls { role: Role::Master, .. } => headers.contains_key(FORWARDED),
        Peer::Tls { .. } => role.of_client().is_some(),
    };
    // Only the master knows the tokens.
    let is_for_tokens = is_standard(path) && matches!(peer, Peer::TlsAnonymous { .. });
    if is_client && admission.leaves_clients_to_routes() && (is_for_clients(path) || is_for_tokens) {
        return Ok(peer);
    }
    if let Peer::Unix { uid, role: Role::None, .. } = peer {
        return Err(Status::permission_denied(format!(
            "user {uid} has no role on this socket ({LOCAL_ROLES})"
        )));
    }
    // By itself it might do more than the one for whom it asks.
    if headers.contains_key(FORWARDED) {
        return Err(Status::permission_denied(format!(
            "{path} cannot be called with a token or on behalf of others"
        )));
    }
    if needed.contains(role) {
        return Ok(peer);
    }
    let needs = format!("{} requires the role {needed}", purpose(path).unwrap_or("this"));
    Err(match peer {
        Peer::TlsAnonymous { .. } => {
            Status::unauthenticated(format!("{needs}, and the caller has no certificate"))
        }
        Peer::Tls { .. } => Status::permission_denied(format!("{needs}; this certificate has {role}")),
        Peer::Unix { uid, .. } => {
            Status::permission_denied(format!("{needs}; user {uid} of this host has {role}"))
        }
    })
}

/// Returns the address of a caller on the network who does not claim to be a daemon.
fn remote_client(caller: &Caller) -> Option<SocketAddr> {
    match caller {
        Caller::Certificate { certificate, address } => {
            matches!(certificate.identity.kind, IdentityKind::Client { .. }).then_some(*address)
        }
        Caller::Anonymous { address } => Some(*address),
        Caller::Unix { .. } => None,
    }
}

fn admitted(caller: &Caller, connection: &Connection, admission: &dyn Admission) -> Result<Peer, Status> {
    let connection = connection.clone();
    match caller.clone() {
        Caller::Certificate { certificate, address } => match admit(admission, &certificate) {
            Ok(role) => {
                let Certificate { identity, fingerprint, .. } = certificate;
                Ok(Peer::Tls { identity, fingerprint, role, address, connection })
            }
            // Which one it is stands in the log, with the caller.
            Err(NotAdmitted(status)) => Err(*status),
        },
        Caller::Anonymous { address } => Ok(Peer::TlsAnonymous { address }),
        Caller::Unix { uid, gid, pid, role, details } => {
            Ok(Peer::Unix { uid, gid, pid, details, role, connection })
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::{
        super::roles::{ClientRole, METHODS},
        *,
    };

    struct Nobody;

    impl Admission for Nobody {
        fn admit(&self, _: &Certificate) -> Result<Role, NotAdmitted> {
            Err("nobody is admitted".into())
        }

        fn is_member(&self, _: IpAddr) -> bool {
            false
        }
    }

    struct Everybody;

    impl Admission for Everybody {
        fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted> {
            Ok(certificate.identity.role())
        }

        fn is_member(&self, _: IpAddr) -> bool {
            false
        }
    }

    fn caller(identity: Identity, not_after: OffsetDateTime) -> (Caller, Connection) {
        let (fingerprint, key) = (Fingerprint::of(b"certificate"), Fingerprint::of(b"key"));
        let certificate = Certificate { identity, fingerprint, key, not_after };
        let address = ([192, 0, 2, 1], 40_000).into();
        (Caller::Certificate { certificate, address }, Connection::unregistered())
    }

    #[test]
    fn only_clients_are_refused_for_a_date() {
        let (now, health) = (OffsetDateTime::now_utc(), "/grpc.health.v1.Health/Check");
        let (later, earlier) = (now + time::Duration::hours(1), now - time::Duration::seconds(1));
        let client = Identity::client(uuid::Uuid::nil(), uuid::Uuid::nil(), ClientRole::Reader);
        let node = Identity::node(uuid::Uuid::nil(), uuid::Uuid::nil());
        let master = Identity::master(uuid::Uuid::nil(), uuid::Uuid::nil());
        for identity in [node, master] {
            let role = identity.role();
            assert_eq!(
                check(&caller(identity, earlier), health, &HeaderMap::new(), &Everybody).unwrap().role(),
                role
            );
        }
        assert_eq!(
            check(&caller(client.clone(), later), health, &HeaderMap::new(), &Everybody).unwrap().role(),
            Role::Reader
        );
        // Also while its connection is open.
        let status = check(&caller(client, earlier), health, &HeaderMap::new(), &Everybody).unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated);
        assert!(status.message().ends_with("was rejected: it has expired"), "{}", status.message());
    }

    #[test]
    fn a_refused_client_reads_what_it_may_not_do_and_no_ids() {
        let reader = Identity::client(uuid::Uuid::nil(), uuid::Uuid::nil(), ClientRole::Reader);
        let caller = caller(reader, OffsetDateTime::now_utc() + time::Duration::hours(1));
        for (path, roles) in METHODS {
            if !roles.contains(Role::Admin) || roles.contains(Role::Reader) {
                continue;
            }
            let purpose = purpose(path).unwrap_or_else(|| panic!("{path} has no words"));
            let status = check(&caller, path, &HeaderMap::new(), &Everybody).unwrap_err();
            let text = format!("{purpose} requires the role {roles}; this certificate has reader");
            assert_eq!((status.code(), status.message()), (Code::PermissionDenied, text.as_str()));
        }
        let refused = check(&caller, "/muster.v1.JobService/GetJob", &HeaderMap::new(), &Nobody).unwrap_err();
        assert_eq!(refused.message(), "this certificate was rejected: nobody is admitted");
    }

    #[test]
    fn users_without_a_role_may_not_even_enrol_by_the_socket() {
        let connection = Connection::unregistered();
        let user = |role| {
            let caller = Caller::Unix { uid: 1000, gid: 100, pid: Some(2), role, details: Arc::default() };
            (caller, connection.clone())
        };
        let enrol = "/muster.v1.EnrolmentService/Enrol";
        let status = check(&user(Role::None), enrol, &HeaderMap::new(), &Nobody).unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied);
        assert!(status.message().starts_with("user 1000 has no role on this socket"), "{}", status.message());

        let status =
            check(&user(Role::Reader), "/muster.v1.OperationService/Submit", &HeaderMap::new(), &Nobody)
                .unwrap_err();
        let text = "submitting an operation requires the role operator; user 1000 of this host has reader";
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, text));
        let peer =
            check(&user(Role::Reader), "/muster.v1.JobService/GetJob", &HeaderMap::new(), &Nobody).unwrap();
        assert_eq!(
            peer,
            Peer::Unix {
                uid: 1000,
                gid: 100,
                pid: Some(2),
                details: Arc::default(),
                role: Role::Reader,
                connection
            }
        );
    }

    #[test]
    fn a_request_for_somebody_else_never_gets_the_role_of_its_sender() {
        let admin = Identity::gateway(uuid::Uuid::nil(), uuid::Uuid::nil(), ClientRole::Admin);
        let caller = caller(admin, OffsetDateTime::now_utc() + time::Duration::hours(1));
        let headers =
            HeaderMap::from_iter([(FORWARDED.parse().unwrap(), "reader web alice".parse().unwrap())]);
        let refused = check(&caller, "/muster.v1.MasterService/TakeOver", &headers, &Everybody).unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
    }
}
