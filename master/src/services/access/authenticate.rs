//! Finds the caller of a request and its present rights.

use muster_core::{
    access::{Access, Caller, CallerKind, Principal, Rights, Subject},
    certificates::ClientRole,
    hooks::timestamp,
    model::{Client, Cluster},
};
use muster_host::wall_clock_ms;
use muster_proto::{convert::access as convert, v1};
use tonic::Status;

use crate::{
    candidate::origin::{Claim, Origin, Sender},
    leader::state::LeaderState,
};

/// The sender of a request, by its own credentials.
pub(super) struct Direct {
    pub(super) caller: Caller,
    /// Those of its certificate or its Unix groups, without grants.
    own: Rights,
    pub(super) is_gateway: bool,
}

impl Direct {
    pub(super) fn of(cluster: Option<&Cluster>, sender: &Sender) -> Result<Option<Self>, Status> {
        Ok(match sender {
            Sender::Anonymous { .. } => None,
            Sender::Local { caller, is_gateway } => Some(Direct {
                caller: caller.clone(),
                own: Rights::of(None, caller.role),
                is_gateway: *is_gateway,
            }),
            // For a moment after the cluster's end, the gate still admits the admin who wants to see that job's result.
            Sender::Certificate { client, is_admin: true, .. } if cluster.is_none() => Some(Direct {
                caller: Caller::new(CallerKind::Certificate, format!("client-{client}")),
                own: Rights::of(None, Some(ClientRole::Reader)),
                is_gateway: false,
            }),
            Sender::Certificate { client, address, .. } => {
                let client = cluster.and_then(|it| it.clients.values().find(|it| it.uuid == *client));
                let client = client.ok_or_else(|| {
                    Status::unauthenticated("this certificate was rejected: it has been revoked")
                })?;
                let caller = Caller {
                    address: address.to_string(),
                    ..Caller::new(CallerKind::Certificate, client.name.as_str())
                };
                Some(Direct { caller, own: rights_of_certificate(client), is_gateway: client.is_gateway })
            }
        })
    }

    /// Adds to a caller that it came by way of this sender.
    pub(super) fn passes_on(&self, origin: &Origin, caller: Caller) -> Caller {
        // Root may act as a gateway, but does not when it runs `gnt` with a token.
        let reported = origin.client_address.filter(|_| self.is_gateway);
        if reported.is_none() && caller.kind == CallerKind::Token {
            return Caller {
                address: self.caller.address.clone(),
                login_user: self.caller.login_user.clone(),
                ..caller
            };
        }
        let address =
            reported.map_or_else(|| self.caller.address.clone(), |it| it.to_canonical().to_string());
        Caller { address, gateway: self.caller.subject().to_string(), ..caller }
    }
}

fn rights_of_certificate(client: &Client) -> Rights {
    Rights::of(client.project, Some(client.role))
}

pub(super) fn gateway(direct: Option<&Direct>) -> Result<&Direct, Status> {
    match direct {
        Some(direct) if direct.is_gateway => Ok(direct),
        Some(Direct { caller, .. }) if caller.kind == CallerKind::Local => {
            Err(Status::permission_denied(format!(
                "{} may not act on behalf of others: that requires membership in the group muster-gateway",
                caller.subject()
            )))
        }
        Some(_) => Err(Status::permission_denied(
            "this certificate may not act on behalf of others: it was signed without --gateway",
        )),
        None => Err(Status::unauthenticated("this requires a gateway's certificate")),
    }
}

pub(super) fn authenticate(term: &LeaderState, origin: &Origin) -> Result<Principal, Status> {
    let (cluster, none) = (term.handle.view.cluster(), Access::default());
    let access = cluster.as_ref().map_or(&none, |cluster| &cluster.access);
    let direct = Direct::of(cluster.as_deref(), &origin.sender)?;
    let hash = match &origin.claim {
        Claim::Itself => {
            let Direct { caller, own, .. } =
                direct.ok_or_else(|| Status::unauthenticated("the caller has no certificate or token"))?;
            let rights = access.rights_of(&caller).with(&own);
            return Ok(Principal::new(caller, rights));
        }
        Claim::User { name, role } => {
            return asserted(access, origin, gateway(direct.as_ref())?, name, *role);
        }
        Claim::Bearer(hash) => hash,
    };
    let session = term.sessions.caller(access, hash);
    let has_session = session.is_some();
    let (caller, rights) = match session {
        Some(caller) => gateway(direct.as_ref()).map(|_| (caller.clone(), access.rights_of(&caller)))?,
        None => {
            let bearer = token(access, hash)?;
            term.problems.token_use.note(hash, wall_clock_ms());
            bearer
        }
    };
    let certified = direct.as_ref().filter(|it| it.is_gateway && it.caller.kind == CallerKind::Certificate);
    let ceiling = certified.and_then(|gateway| gateway.own.cluster);
    let caller = match &direct {
        Some(direct) => direct.passes_on(origin, caller),
        None => Caller { address: address(None, origin), ..caller },
    };
    Ok(Principal { ceiling, has_session, ..Principal::new(caller, rights.narrowed(ceiling, None)) })
}

/// Returns where a request comes from, whether or not its claim holds.
pub(super) fn address(cluster: Option<&Cluster>, origin: &Origin) -> String {
    let is_gateway = matches!(Direct::of(cluster, &origin.sender), Ok(Some(Direct { is_gateway: true, .. })));
    match (&origin.client_address.filter(|_| is_gateway), &origin.sender) {
        (Some(address), _) | (None, Sender::Certificate { address, .. } | Sender::Anonymous { address }) => {
            address.to_canonical().to_string()
        }
        (None, Sender::Local { caller, .. }) => caller.address.clone(),
    }
}

/// A user who has proved nothing to the master gets no grants, and at most the gateway's own role.
fn asserted(
    access: &Access,
    origin: &Origin,
    gateway: &Direct,
    name: &str,
    role: ClientRole,
) -> Result<Principal, Status> {
    if access.user(name).is_some() {
        return Err(Status::unauthenticated(format!(
            "{name} is a user of the cluster, whose grants this login would ignore: remove {name} from the users \
             file of this gateway"
        )));
    }
    let caller = gateway.passes_on(origin, Caller::new(CallerKind::Password, name));
    Ok(Principal::new(caller, Rights::of(None, gateway.own.cluster.min(Some(role)))))
}

fn token(access: &Access, hash: &str) -> Result<(Caller, Rights), Status> {
    let token = access.token(hash).ok_or_else(|| {
        Status::unauthenticated("the token or session is unknown, has ended or was revoked")
    })?;
    let refused =
        |why: &str| Status::unauthenticated(format!("the token {}/{} {why}", token.user, token.name));
    if wall_clock_ms() >= token.expires_ms {
        return Err(refused(&format!("expired at {}", timestamp(token.expires_ms))));
    }
    if token.is_suspended() {
        return Err(refused("is suspended: ask an admin for a new one, or to resume it"));
    }
    access.bearer(token).ok_or_else(|| refused("belongs to a disabled user"))
}

/// Returns the rights that a described caller would have, for `gnt-hooks explain --as`.
pub(crate) fn suppose(cluster: &Cluster, wire: v1::Caller) -> Result<Principal, Status> {
    let Subject { kind, name } = convert::subject("as_caller", &format!("{}:{}", wire.kind, wire.name))?;
    let unknown = || Status::not_found(format!("there is no enabled caller {}:{name}", kind.as_str()));
    let v1::Caller { groups, address, mut gateway, login_user, .. } = wire;
    let has_session = matches!(kind, CallerKind::Password | CallerKind::Oidc);
    if has_session && gateway.is_empty() {
        gateway = "local:muster-web".to_owned();
    }
    let (access, mut caller) =
        (&cluster.access, Caller { groups, address, gateway, login_user, ..Caller::new(kind, &name) });
    let own = match kind {
        CallerKind::Token => {
            let token = access.token_named(&name);
            let (Caller { groups, .. }, rights) =
                token.and_then(|it| access.bearer(it)).ok_or_else(unknown)?;
            return Ok(Principal::new(Caller { groups, ..caller }, rights));
        }
        CallerKind::Password => {
            caller.groups.extend(access.user(&name).and_then(|it| it.caller()).ok_or_else(unknown)?.groups);
            Rights::default()
        }
        CallerKind::Certificate => rights_of_certificate(
            cluster.clients.values().find(|it| it.name.as_str() == name).ok_or_else(unknown)?,
        ),
        CallerKind::Local if name != "root" => {
            let is_member = |role: &ClientRole| caller.groups.contains(&format!("muster-{}", role.as_str()));
            Rights::of(None, [ClientRole::Operator, ClientRole::Reader].into_iter().find(is_member))
        }
        CallerKind::Local | CallerKind::System => Rights::of(None, Some(ClientRole::Admin)),
        CallerKind::Oidc => Rights::default(),
    };
    let rights = access.rights_of(&caller).with(&own);
    Ok(Principal { has_session, ..Principal::new(caller, rights) })
}
