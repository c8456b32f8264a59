//! Authentication and authorization for all services: identifies the caller, and checks that it is still accepted and may
//! call the method. The check runs on every request, so revoking a certificate takes effect immediately, even on open
//! connections.
use std::{
    future::{Ready, ready},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, Either};
use http::HeaderValue;
use muster_host::log_refusal;
use time::OffsetDateTime;
use tonic::{Status, body::Body};
use tower::{Layer, Service};

use super::{
    forwarded::{FORWARDED, Forwarded, Gateway},
    identity::{Fingerprint, Identity, IdentityKind},
    io::Connection,
    pki::{PkiError, Validity},
    roles::{EPOCH_SEEN, Role, roles_for},
    usage::{self, answer},
};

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
    /// Whether it is of a master of release 5759b74.
    pub is_before_raft: bool,
}

impl Certificate {
    /// Reads a certificate in DER.
    pub fn read(der: &[u8]) -> Result<Self, PkiError> {
        let unreadable = |_| PkiError::Certificate;
        let (identity, is_before_raft) = Identity::with_form(der).map_err(unreadable)?;
        Ok(Self {
            identity,
            is_before_raft,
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
    /// A caller without a certificate, as a host that enrols is.
    TlsAnonymous {
        /// Where the connection comes from.
        address: SocketAddr,
    },
    /// A user of another master candidate's host, whose master daemon passes the request on.
    Forwarded {
        /// That host's node.
        node: String,
        /// The user's name there.
        user: String,
        /// What that user may do there.
        role: Role,
        /// The connection.
        connection: Connection,
    },
    /// Somebody who has logged in to a gateway.
    Person {
        /// The name there.
        name: String,
        /// Who asks for that person.
        gateway: Gateway,
        /// What both may do.
        role: Role,
        /// The gateway's connection.
        connection: Connection,
    },
    /// A process on this host.
    Unix {
        /// Its user.
        uid: u32,
        /// Its primary group.
        gid: u32,
        /// Its process, where the kernel tells.
        pid: Option<i32>,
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
            Self::Tls { role, .. }
            | Self::Forwarded { role, .. }
            | Self::Person { role, .. }
            | Self::Unix { role, .. } => *role,
            Self::TlsAnonymous { .. } => Role::None,
        }
    }

    /// The connection that the request came by; `None` for a caller that has not said who it is.
    pub fn connection(&self) -> Option<&Connection> {
        match self {
            Self::Tls { connection, .. }
            | Self::Forwarded { connection, .. }
            | Self::Person { connection, .. }
            | Self::Unix { connection, .. } => Some(connection),
            Self::TlsAnonymous { .. } => None,
        }
    }

    /// Where the caller's connection comes from, if over the network.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tls { address, .. } | Self::TlsAnonymous { address } => Some(*address),
            Self::Forwarded { .. } | Self::Person { .. } | Self::Unix { .. } => None,
        }
    }

    /// Who the caller's certificate stands for.
    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Tls { identity, .. } => Some(identity),
            Self::TlsAnonymous { .. } | Self::Forwarded { .. } | Self::Person { .. } | Self::Unix { .. } => {
                None
            }
        }
    }
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tls { identity, address, .. } => write!(f, "{identity} at {address}"),
            Self::TlsAnonymous { address } => write!(f, "caller without a certificate at {address}"),
            Self::Forwarded { node, user, .. } => write!(f, "{user} on {node}"),
            Self::Person { name, gateway, .. } => write!(f, "{name}, by {gateway}"),
            Self::Unix { uid, .. } => write!(f, "user {uid} on this host"),
        }
    }
}

/// The information about a caller that is available when it connects.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    Certificate { certificate: Certificate, address: SocketAddr },
    Anonymous { address: SocketAddr },
    Unix { uid: u32, gid: u32, pid: Option<i32>, role: Role, is_gateway: bool },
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
    type Future = Either<
        Ready<Result<S::Response, S::Error>>,
        Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>,
    >;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let caller = request.extensions().get::<(Caller, Connection)>();
        let caller = caller.ok_or_else(|| Status::internal("a connection without a caller"));
        let checked = caller.and_then(|caller| {
            let call = caller.1.usage.as_ref().map(|usage| usage.begin()).transpose()?;
            let forwarded = request.headers().get(FORWARDED);
            let peer = check(caller, request.uri().path(), forwarded, &*self.admission)?;
            Ok((peer, call))
        });
        match checked {
            Ok((peer, call)) => {
                request.extensions_mut().insert(peer);
                Either::Right(match call {
                    None => Either::Left(self.inner.call(request)),
                    Some(call) => {
                        let call = Arc::new(call);
                        let answered = self.inner.call(usage::request(request, call.clone()));
                        Either::Right(Box::pin(async {
                            let answered = call.in_turn(answered).await?;
                            Ok(answer(answered, call).await)
                        }))
                    }
                })
            }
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
                Either::Left(ready(Ok(status.into_http())))
            }
        }
    }
}

fn check(
    (caller, connection): &(Caller, Connection),
    path: &str,
    forwarded: Option<&HeaderValue>,
    admission: &dyn Admission,
) -> Result<Peer, Status> {
    let needed =
        roles_for(path).ok_or_else(|| Status::unimplemented(format!("there is no method {path}")))?;
    let peer = admitted(caller, connection, admission)?;
    let peer = match forwarded {
        Some(forwarded) => asking_for(peer, caller, forwarded)?,
        None => peer,
    };
    let role = peer.role();
    if needed.contains(role) {
        return Ok(peer);
    }
    let needs = format!("{} requires the role {needed}", purpose(path).unwrap_or("this"));
    Err(match peer {
        Peer::TlsAnonymous { .. } => {
            Status::unauthenticated(format!("{needs}, and the caller has no certificate"))
        }
        Peer::Tls { .. } => Status::permission_denied(format!("{needs}; this certificate has {role}")),
        Peer::Forwarded { user, .. } => {
            Status::permission_denied(format!("{needs}; {user} has {role} on that host"))
        }
        Peer::Person { name, .. } => Status::permission_denied(format!("{needs}; {name} has {role}")),
        Peer::Unix { uid, .. } => {
            Status::permission_denied(format!("{needs}; user {uid} of this host has {role}"))
        }
    })
}

/// For whom a caller asks that says so: a master candidate, or a gateway.
fn asking_for(peer: Peer, caller: &Caller, forwarded: &HeaderValue) -> Result<Peer, Status> {
    let Some(Forwarded { role, user, node }) = Forwarded::read(forwarded) else {
        return Err(Status::invalid_argument(format!(
            "{FORWARDED} does not identify the user on whose behalf the request is made"
        )));
    };
    let (gateway, own, connection) = match (peer, caller) {
        (Peer::Tls { role: Role::Master, connection, .. }, _) => {
            return Ok(Peer::Forwarded { node, user, role, connection });
        }
        (Peer::Unix { uid, role, connection, .. }, Caller::Unix { is_gateway: true, .. }) => {
            (Gateway::User(uid), role, connection)
        }
        (
            Peer::Tls {
                identity: Identity { kind: IdentityKind::Client { client, is_gateway: true, .. }, .. },
                role,
                connection,
                ..
            },
            _,
        ) => (Gateway::Client(client), role, connection),
        // By itself it might do more than the one it asks for may.
        (Peer::Tls { .. }, _) => {
            let refused = "this certificate may not act on behalf of others: it was signed without --gateway";
            return Err(Status::permission_denied(refused));
        }
        (peer, _) => {
            return Err(Status::permission_denied(format!(
                "{peer} may not act on behalf of others: that requires membership in the group muster-gateway \
                 and a connection to the master's socket"
            )));
        }
    };
    Ok(Peer::Person { name: user, gateway, role: own.min(role), connection })
}

/// What people ask for by the methods that not every client may call.
fn purpose(path: &str) -> Option<&'static str> {
    Some(match path.strip_prefix("/muster.v1.")? {
        "TokenService/CreateToken" => "creating a token",
        "TokenService/ListPending" => "listing join requests",
        "TokenService/RejectPending" => "rejecting a join request",
        "OperationService/Submit" => "submitting an operation",
        "JobService/CancelJob" => "canceling a job",
        "JobService/RetryJob" => "retrying a job",
        "JobService/ArchiveJobs" => "archiving jobs",
        "JobFilterService/PutJobFilter" | "JobFilterService/DeleteJobFilter" => "changing the job filters",
        "JobService/SetQueue" => "changing the job queue",
        "WatcherService/SetWatcher" => "pausing or continuing the watcher",
        "QueryService/InstanceConsole" => "opening an instance's console",
        "QueryService/InstanceScreen" => "opening an instance's screen",
        "QueryService/GetInstanceLog" => "reading an instance's console log",
        "BackupService/Backup" => "backing up the cluster's configuration",
        "BackupService/ExportKeys" => "exporting the cluster's keys",
        "CommandService/RunCommand" => "running a command on nodes",
        "CommandService/CopyFile" => "copying a file to nodes",
        "ImageService/CheckImageName" | "ImageService/UploadImage" => "uploading an image",
        "ImageService/DiscardUpload" => "discarding an upload",
        "MasterService/TakeOver" => "making another host the master",
        "HookSetService/SyncHookSet" => "syncing the hook set",
        "HookRunsService/RunAgain" => "rerunning hooks",
        "HookRunsService/ListHookCases" => "listing recorded hook environments",
        "HookRunsService/Rehearse" => "rehearsing hooks on nodes",
        _ => return None,
    })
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
        Caller::Unix { uid, role: Role::None, .. } => Err(Status::permission_denied(format!(
            "user {uid} has no role on this socket (only root, the daemon's user and, on the master's socket, \
             members of muster-operator and muster-reader have one)"
        ))),
        Caller::Unix { uid, gid, pid, role, is_gateway: _ } => {
            Ok(Peer::Unix { uid, gid, pid, role, connection })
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
        let certificate = Certificate { identity, fingerprint, key, not_after, is_before_raft: false };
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
            assert_eq!(check(&caller(identity, earlier), health, None, &Everybody).unwrap().role(), role);
        }
        assert_eq!(
            check(&caller(client.clone(), later), health, None, &Everybody).unwrap().role(),
            Role::Reader
        );
        // Also while its connection is open.
        let status = check(&caller(client, earlier), health, None, &Everybody).unwrap_err();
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
            let status = check(&caller, path, None, &Everybody).unwrap_err();
            let text = format!("{purpose} requires the role {roles}; this certificate has reader");
            assert_eq!((status.code(), status.message()), (Code::PermissionDenied, text.as_str()));
        }
        let refused = check(&caller, "/muster.v1.JobService/GetJob", None, &Nobody).unwrap_err();
        assert_eq!(refused.message(), "this certificate was rejected: nobody is admitted");
    }

    #[test]
    fn users_without_a_role_may_not_even_enrol_by_the_socket() {
        let connection = Connection::unregistered();
        let user = |role| {
            let caller = Caller::Unix { uid: 1000, gid: 100, pid: Some(2), role, is_gateway: false };
            (caller, connection.clone())
        };
        let enrol = "/muster.v1.EnrolmentService/Enrol";
        let status = check(&user(Role::None), enrol, None, &Nobody).unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied);
        assert!(status.message().starts_with("user 1000 has no role on this socket"), "{}", status.message());

        let status =
            check(&user(Role::Reader), "/muster.v1.OperationService/Submit", None, &Nobody).unwrap_err();
        let text = "submitting an operation requires the role operator; user 1000 of this host has reader";
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, text));
        let peer = check(&user(Role::Reader), "/muster.v1.JobService/GetJob", None, &Nobody).unwrap();
        assert_eq!(peer, Peer::Unix { uid: 1000, gid: 100, pid: Some(2), role: Role::Reader, connection });
    }

    #[test]
    fn a_gateway_asks_for_people_who_may_do_what_both_may() {
        let connection = Connection::unregistered();
        let value = |role| Forwarded { role, user: "alice".to_owned(), node: "web".to_owned() }.to_value();
        let ask = |is_gateway, own, role| {
            let caller = Caller::Unix { uid: 33, gid: 33, pid: None, role: own, is_gateway };
            check(&(caller, connection.clone()), "/muster.v1.JobService/GetJob", Some(&value(role)), &Nobody)
        };
        for (own, role, both) in [
            (Role::Operator, Role::Reader, Role::Reader),
            (Role::Operator, Role::Operator, Role::Operator),
            (Role::Operator, Role::Admin, Role::Operator),
        ] {
            let peer = ask(true, own, role).unwrap();
            let connection = connection.clone();
            let (name, gateway) = ("alice".to_owned(), Gateway::User(33));
            assert_eq!(peer, Peer::Person { name, gateway, role: both, connection });
        }
        let refused = ask(false, Role::Operator, Role::Reader).unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        assert!(refused.message().contains("muster-gateway"), "{}", refused.message());
        // Nobody passes for a daemon.
        assert_eq!(ask(true, Role::Admin, Role::Master).unwrap_err().code(), Code::InvalidArgument);
    }

    #[test]
    fn a_certificate_asks_for_people_only_when_it_is_marked() {
        let alice = Forwarded { role: Role::Admin, user: "alice".to_owned(), node: "web".to_owned() };
        let (later, id) = (OffsetDateTime::now_utc() + time::Duration::hours(1), uuid::Uuid::nil());
        let ask = |identity| {
            let caller = caller(identity, later);
            check(&caller, "/muster.v1.JobService/GetJob", Some(&alice.to_value()), &Everybody)
        };
        let peer = ask(Identity::gateway(id, id, ClientRole::Operator)).unwrap();
        let Peer::Person { name, gateway, role, .. } = peer else { panic!("a person is asked for") };
        assert_eq!((name.as_str(), gateway, role), ("alice", Gateway::Client(id), Role::Operator));
        let refused = ask(Identity::client(id, id, ClientRole::Operator)).unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        assert!(refused.message().ends_with("signed without --gateway"), "{}", refused.message());
    }
}
