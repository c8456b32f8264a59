//! The caller's identity as recorded in a job, and the check of what that caller may submit.

use muster_core::{names::NodeName, ops::Submitter};
use muster_proto::transport::{Gateway, IdentityKind, Peer, Role};
use tonic::Status;
use uuid::Uuid;

use crate::{
    candidate::local_users::{login_name, name_at_gateway},
    driver::view::View,
};

/// The name that a job's record and `GANETI_JOB_USER` have.
pub(crate) fn user(peer: &Peer, view: &View) -> String {
    match peer {
        Peer::Unix { uid, .. } => login_name(*uid),
        Peer::Forwarded { user, .. } => user.clone(),
        Peer::Person { name, gateway: Gateway::User(uid), .. } => name_at_gateway(name, &login_name(*uid)),
        Peer::Person { name, gateway: Gateway::Client(uuid), .. } => {
            name_at_gateway(name, &client_name(*uuid, view))
        }
        Peer::TlsAnonymous { address } => format!("anonymous at {address}"),
        Peer::Tls { identity, .. } => match &identity.kind {
            IdentityKind::Client { client, .. } => client_name(*client, view),
            IdentityKind::Node { .. } | IdentityKind::Master { .. } => identity.to_string(),
        },
    }
}

fn client_name(uuid: Uuid, view: &View) -> String {
    let cluster = view.cluster();
    let mut clients = cluster.iter().flat_map(|cluster| cluster.clients.values());
    let known = clients.find(|client| client.uuid == uuid);
    known.map_or_else(|| format!("client-{uuid}"), |client| client.name.to_string())
}

/// The node on whose host the caller is; this one for those who come by the network.
pub(crate) fn host(peer: &Peer, local: &NodeName) -> NodeName {
    let node = match peer {
        Peer::Forwarded { node, .. } => NodeName::parse(node).ok(),
        Peer::Tls { .. } | Peer::TlsAnonymous { .. } | Peer::Person { .. } | Peer::Unix { .. } => None,
    };
    node.unwrap_or_else(|| local.clone())
}

/// Refuses a caller whose role is too small for an operation.
pub(crate) fn check(peer: &Peer, submitter: Submitter, what: &str) -> Result<(), Status> {
    let admin = peer.role() == Role::Admin;
    let local = matches!(peer, Peer::Unix { .. } | Peer::Forwarded { .. });
    match submitter {
        Submitter::Operator => Ok(()),
        Submitter::Admin if admin => Ok(()),
        Submitter::Admin => Err(Status::permission_denied(format!(
            "{what} requires the role admin; this caller has {}",
            peer.role()
        ))),
        Submitter::Local if admin && local => Ok(()),
        Submitter::Local => Err(Status::permission_denied(format!(
            "{what} must be requested on the host itself, by root or the daemon's user"
        ))),
    }
}
