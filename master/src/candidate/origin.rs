//! The origin of a client's request: its sender, and for whom that claims to ask. A standby passes both on to the master.

use std::{collections::BTreeSet, net::IpAddr};

use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use muster_core::{
    access::{Caller, CallerKind, Subject},
    certificates::ClientRole,
    names::NodeName,
};
use muster_host::web::secret_hash;
use muster_proto::transport::{CLIENT_ADDRESS, FORWARDED, Forwarded, IdentityKind, Peer};
use serde::{Deserialize, Serialize};
use tonic::Status;
use uuid::Uuid;

use super::local_users::{group_name, login_name};

/// A caller's groups must fit into a request's headers, and into a hook variable.
const GROUPS_MAX: usize = 256;

/// The party at the other end of the first connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sender {
    /// A process on a master candidate, with the role of its Unix groups.
    Local {
        caller: Caller,
        is_gateway: bool,
    },
    Certificate {
        client: Uuid,
        is_admin: bool,
        address: IpAddr,
    },
    Anonymous {
        address: IpAddr,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Claim {
    Itself,
    /// A user of a gateway's users file, for whom there is only the gateway's word.
    User {
        name: String,
        role: ClientRole,
    },
    /// The holder of a token or a session, by the hash of its secret.
    Bearer(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) sender: Sender,
    pub(crate) claim: Claim,
    /// It counts only if the sender is a gateway.
    pub(crate) client_address: Option<IpAddr>,
}

fn unreadable() -> Status {
    Status::invalid_argument(format!(
        "{FORWARDED} does not identify the user on whose behalf the request is made"
    ))
}

impl Claim {
    fn of(headers: &HeaderMap) -> Result<Self, Status> {
        if let Some(value) = headers.get(AUTHORIZATION) {
            let parts = value.to_str().ok().and_then(|text| text.split_once(' '));
            let secret = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
            let wrong =
                || Status::unauthenticated("the metadata authorization is not valid: expected Bearer TOKEN");
            return Ok(Claim::Bearer(secret_hash(secret.ok_or_else(wrong)?.1.trim())));
        }
        let Some(value) = headers.get(FORWARDED) else { return Ok(Claim::Itself) };
        let Forwarded { role, user, .. } =
            Forwarded::read(value).filter(|it| Subject::is_name(&it.user)).ok_or_else(unreadable)?;
        Ok(Claim::User { name: user, role: role.of_client().ok_or_else(unreadable)? })
    }
}

impl Origin {
    /// Reads a request that has passed the gate on the node `local`.
    pub(crate) fn of<B>(request: &http::Request<B>, local: &NodeName) -> Result<Self, Status> {
        let headers = request.headers();
        let sender = match request
            .extensions()
            .get()
            .ok_or_else(|| Status::internal("the request did not pass the gate"))?
        {
            Peer::Unix { uid, role, details, .. } => {
                let groups = BTreeSet::from_iter(details.groups.iter().copied());
                let caller = Caller {
                    groups: groups.into_iter().take(GROUPS_MAX).map(group_name).collect(),
                    role: role.of_client(),
                    address: local.to_string(),
                    login_user: details.login_uid.map(login_name).unwrap_or_default(),
                    ..Caller::new(CallerKind::Local, login_name(*uid))
                };
                Sender::Local { caller, is_gateway: details.is_gateway }
            }
            Peer::TlsAnonymous { address } => Sender::Anonymous { address: address.ip().to_canonical() },
            Peer::Tls { identity, address, role, .. } => match identity.kind {
                IdentityKind::Client { client, .. } => Sender::Certificate {
                    client,
                    is_admin: role.is_admin(),
                    address: address.ip().to_canonical(),
                },
                IdentityKind::Master { .. } => return Self::forwarded(headers),
                IdentityKind::Node { .. } => return Err(Status::permission_denied("a node is not a client")),
            },
        };
        let client_address = headers.get(CLIENT_ADDRESS).and_then(|it| it.to_str().ok()?.parse().ok());
        Ok(Origin { sender, claim: Claim::of(headers)?, client_address })
    }

    /// Writes the headers with which a standby passes the request on.
    ///
    /// The origin is the second value of the header, where a master of 0.4.0 reads it. The first is ignored.
    pub(super) fn forward(&self, headers: &mut HeaderMap) {
        headers.insert(FORWARDED, HeaderValue::from_static("origin"));
        // Without the second value, the master refuses the request.
        if let Ok(json) = serde_json::to_string(self)
            && let Ok(origin) = HeaderValue::try_from(json)
        {
            headers.append(FORWARDED, origin);
        }
    }

    fn forwarded(headers: &HeaderMap) -> Result<Self, Status> {
        let origin = headers.get_all(FORWARDED).iter().nth(1).ok_or_else(unreadable)?;
        serde_json::from_slice(origin.as_bytes()).map_err(|_| unreadable())
    }
}
